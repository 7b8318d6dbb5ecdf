//! The types with which a sink reports why it did not store a record. jetsink chooses its reaction
//! by the variant of [`Fault`], never by the text of an error.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::time::Duration;

use jetsink_base::reason::ReasonCode;
use jetsink_diagnostics::{Detail, KnownCause};

/// Why one record was not committed. A sink reports only what it knows: an error that it cannot
/// classify is [`Transient`](Self::Transient), and jetsink finds out whether the record or the
/// destination is to blame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The destination names the data of this record as the cause, or the record cannot be encoded.
    Refused(Refusal),
    /// The sink refuses a record of the batch and cannot say which one. jetsink splits the batch in
    /// halves to find it.
    RefusedSomewhere(Refusal),
    /// The cause is unclear: a timeout, a lost connection, or an error code that is on no list.
    Transient {
        /// What happened, for the log; no payload, no header value, no secret.
        detail: Detail,
        /// The delay that the destination asked for. With one, the fault means the same as
        /// [`Throttled`](Self::Throttled).
        retry_after: Option<Duration>,
    },
    /// The destination is busy: a rate limit, a full queue, a lock wait. This never counts against
    /// the record.
    Throttled {
        /// What happened, for the log.
        detail: Detail,
        /// The pause that the destination asked for, if any.
        retry_after: Option<Duration>,
    },
    /// The record refers to something that the destination lacks, such as a parent row.
    /// Like [`Transient`](Self::Transient), but the record waits at
    /// least `delivery.retry.max` for what is missing.
    /// If `delivery.give_up_after` is set, it limits that wait.
    MissingReference {
        /// What is missing, for the log; no payload value.
        detail: Detail,
    },
    /// The write ended early, without a result for the record. This is no failure.
    Deferred,
    /// The place of this record cannot be written, but others can, such as the directory of one
    /// partition. The record waits for it.
    PlaceDown {
        /// The name of the place.
        place: String,
        /// What happened and what to do, for the log and readiness.
        detail: Detail,
    },
    /// The sink fails for all records: bad credentials, a missing table, or a full disk.
    SinkDown {
        /// What happened and what to do, for the log and readiness.
        detail: Detail,
    },
}

impl Fault {
    /// The fault of a write that jetsink has aborted before the sink responded.
    pub fn aborted(reason: &str) -> Self {
        Self::transient(format!("{reason}; its outcome is unknown"))
    }

    /// A transient fault for which the destination asked for no delay.
    #[must_use]
    pub fn transient(detail: impl Into<Detail>) -> Self {
        Self::Transient {
            detail: detail.into(),
            retry_after: None,
        }
    }

    /// A busy destination that asked for no particular pause.
    #[must_use]
    pub fn throttled(detail: impl Into<Detail>) -> Self {
        Self::Throttled {
            detail: detail.into(),
            retry_after: None,
        }
    }

    /// A sink that fails for all records.
    #[must_use]
    pub fn sink_down(detail: impl Into<Detail>) -> Self {
        Self::SinkDown {
            detail: detail.into(),
        }
    }

    /// The text for logs.
    #[must_use]
    pub fn detail(&self) -> &str {
        match self {
            Self::Refused(refusal) | Self::RefusedSomewhere(refusal) => &refusal.detail,
            Self::Transient { detail, .. }
            | Self::Throttled { detail, .. }
            | Self::MissingReference { detail }
            | Self::PlaceDown { detail, .. }
            | Self::SinkDown { detail } => detail,
            Self::Deferred => "the write ended before this record was sent",
        }
    }

    pub const fn cause(&self) -> Option<KnownCause> {
        match self {
            Self::Transient { detail, .. }
            | Self::Throttled { detail, .. }
            | Self::MissingReference { detail }
            | Self::PlaceDown { detail, .. }
            | Self::SinkDown { detail } => detail.cause(),
            Self::Refused(_) | Self::RefusedSomewhere(_) | Self::Deferred => None,
        }
    }

    /// Returns the fault with the name of the failed step in front of its text.
    pub fn with_prefix(mut self, step: &str) -> Self {
        match &mut self {
            Self::Refused(refusal) | Self::RefusedSomewhere(refusal) => {
                refusal.detail = format!("{step}: {}", refusal.detail);
            }
            Self::Transient { detail, .. }
            | Self::Throttled { detail, .. }
            | Self::MissingReference { detail }
            | Self::PlaceDown { detail, .. }
            | Self::SinkDown { detail } => *detail = detail.reworded(format!("{step}: {detail}")),
            Self::Deferred => {}
        }
        self
    }

    /// The pause that the destination asked for.
    pub const fn retry_after(&self) -> Option<Duration> {
        if let Self::Transient { retry_after, .. } | Self::Throttled { retry_after, .. } = self {
            *retry_after
        } else {
            None
        }
    }

    /// Whether the sink refuses the record, or one of its batch.
    pub const fn is_refusal(&self) -> bool {
        matches!(self, Self::Refused(_) | Self::RefusedSomewhere(_))
    }

    pub const fn is_missing_reference(&self) -> bool {
        matches!(self, Self::MissingReference { .. })
    }

    /// Whether the destination asks jetsink to slow down.
    pub const fn is_throttling(&self) -> bool {
        matches!(
            self,
            Self::Throttled { .. }
                | Self::Transient {
                    retry_after: Some(_),
                    ..
                }
        )
    }

    /// Whether only further tries can show whether the record or the destination is at fault.
    pub const fn is_unclear(&self) -> bool {
        matches!(
            self,
            Self::Transient {
                retry_after: None,
                ..
            } | Self::MissingReference { .. }
        )
    }
}

/// Keeps the cause, for a fault that becomes another kind of failure.
impl From<&Fault> for Detail {
    fn from(fault: &Fault) -> Self {
        Self::new(fault.detail(), fault.cause())
    }
}

/// The reason why a sink will never accept a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The reason code of the dead letter.
    pub reason: ReasonCode,
    /// What was wrong, for the dead letter; no payload value.
    pub detail: String,
}

impl Refusal {
    /// A refusal with the general reason `sink_refused`.
    pub fn by_sink(detail: impl Into<String>) -> Self {
        Self {
            reason: ReasonCode::SinkRefused,
            detail: detail.into(),
        }
    }
}

/// Where in a sink a message goes: its URL, topic or partition. Only messages for the same
/// destination show whether it works. The default stands for a sink with a single destination.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Destination(u64);

impl Destination {
    /// The default, for constant functions.
    pub const UNNAMED: Self = Self(0);

    /// The destination of this name. Only a hash is kept, since the name can contain values of the
    /// message.
    #[must_use]
    pub fn named(name: &str) -> Self {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        Self(hasher.finish().max(1))
    }

    /// Returns the key under which this destination's messages are kept in order, or `None` for the
    /// default destination.
    pub fn as_order_key(self) -> Option<u64> {
        (self != Self::UNNAMED).then_some(self.0)
    }
}

/// The start of a destination's own explanation of a failure. It can quote the payload, so it goes
/// only into dead letters that carry the payload, and never into the log.
#[derive(Clone, PartialEq, Eq)]
pub struct Quote(Box<str>);

impl Quote {
    /// The most bytes that are kept.
    const MAX_BYTES: usize = 300;

    /// The start of this text, on one line. `None` if it is blank.
    #[must_use]
    pub fn new(text: &[u8]) -> Option<Self> {
        let start = String::from_utf8_lossy(text.get(..Self::MAX_BYTES).unwrap_or(text));
        let line = start.split_whitespace().collect::<Vec<_>>().join(" ");
        (!line.is_empty()).then(|| Self(line.into()))
    }

    /// The text, for a dead letter that carries the payload.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Quote {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Quote(..)")
    }
}
