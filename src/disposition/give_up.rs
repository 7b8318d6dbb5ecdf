//! Turns `delivery.give_up_after` into a wait limit for each kind of failure
//! (docs/internals/guarantees.md#giving-up).
//!
//! The limits are for *partial outages*, in which some messages fail while the sink stores others.
//! When its limit has passed, jetsink *gives up* on a message and writes a dead letter.

use std::borrow::Cow;
use std::time::Duration;

use jetsink_base::value::{Form, duration};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Deserializer};

/// The limit for the kinds of failure that have a limit even if `delivery.give_up_after` is not
/// set.
pub const DEFAULT_LIMIT: Duration = Duration::from_secs(600);
/// If more consecutive messages than this are refused or lack their parent row, jetsink assumes a
/// common cause, and the messages share one wait.
pub const MAX_IN_A_ROW: usize = 16;

/// The value of `delivery.give_up_after`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GiveUpAfter {
    /// Messages wait without limit.
    Never,
    /// Messages wait for this time.
    Limit(Duration),
}

/// The properties of a sink that decide how jetsink treats the failure of only some messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartialOutages {
    /// A template gives messages different destinations: URLs, topics, tables or directories.
    pub has_template: bool,
    /// Programs behind the destination can be down for some kinds of messages, so a message that
    /// keeps failing while others are stored can still be good.
    pub looks_like_bad_messages: bool,
    /// Readers rely on every message of a key, in order, which a dead letter and its redrive would
    /// break. So a failing destination has no default limit.
    pub needs_whole_history: bool,
    /// The sink's keys are only subjects, so messages with different keys can concern the same value.
    pub has_subjects_as_keys: bool,
    /// A SQL statement has `must_match`, so a message fails while the row to change is missing.
    /// With `delivery.strict`, the message blocks a later message that may create the row, so the
    /// wait needs a limit.
    pub requires_matches: bool,
    /// Each request is a batch for one of several destinations.
    pub batches_by_destination: bool,
}

/// How long a message waits after each kind of failure. `None`: without limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitLimits {
    /// The limit for a message that keeps failing with an unclear error, too often for chance,
    /// while other messages are stored.
    pub(crate) at_fault: Option<Duration>,
    /// The limit if all messages of a destination fail with an unclear error.
    pub(crate) unclear: Option<Duration>,
    /// The limit if a message or its destination keeps being throttled, or reported as down.
    pub busy: Option<Duration>,
    /// The limit if the sink refuses nearly every message.
    pub refused: Option<Duration>,
    /// The limit for rows whose parent rows are missing.
    pub missing_parent: Option<Duration>,
    /// The reason, if any, why the limits other than `at_fault` ignore `delivery.give_up_after`.
    pub exemption: Option<Exemption>,
}

/// Why jetsink does not give up on a destination, or on a sink that refuses nearly everything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exemption {
    /// `delivery.strict` is set.
    Strict,
    /// There is no dead-letter stream, or that stream can lack the only copy of the
    /// payload.
    WouldLosePayload,
}

impl GiveUpAfter {
    /// Returns the limit of this `setting`, or `default` if it is not set. `None`: there is no limit.
    pub const fn limit_or(setting: Option<Self>, default: Duration) -> Option<Duration> {
        match setting {
            None => Some(default),
            Some(Self::Never) => None,
            Some(Self::Limit(limit)) => Some(limit),
        }
    }
}

impl PartialOutages {
    /// Describes a sink with `has_template` as given, and none of the other properties.
    #[must_use]
    pub fn of_template(has_template: bool) -> Self {
        Self {
            has_template,
            ..Self::default()
        }
    }
}

impl WaitLimits {
    /// Derives the limits from `setting`, the value of `delivery.give_up_after`.
    pub fn new(
        setting: Option<GiveUpAfter>,
        sink: PartialOutages,
        exemption: Option<Exemption>,
    ) -> Self {
        let configured_or_default = GiveUpAfter::limit_or(setting, DEFAULT_LIMIT);
        let configured = setting.and(configured_or_default);
        let at_fault = if sink.looks_like_bad_messages {
            configured_or_default
        } else {
            Some(Duration::ZERO)
        };
        let unclear = if sink.needs_whole_history {
            configured
        } else {
            configured_or_default
        };
        let (unclear, busy) = if exemption.is_none() {
            (unclear, configured)
        } else {
            (None, None)
        };
        Self {
            at_fault,
            unclear,
            busy,
            refused: unclear,
            missing_parent: busy,
            exemption,
        }
    }

    /// Returns the name of the setting that limits the wait for a parent row, for messages to
    /// users. With `delivery.strict` and `must_match`, the runner sets that limit to
    /// `delivery.retry.max`.
    pub const fn missing_parent_setting(&self) -> &'static str {
        match self.exemption {
            Some(Exemption::Strict) => "delivery.retry.max",
            Some(Exemption::WouldLosePayload) | None => "delivery.give_up_after",
        }
    }
}

impl<'de> Deserialize<'de> for GiveUpAfter {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        if text == duration::NEVER {
            return Ok(Self::Never);
        }
        duration::parse(&text)
            .map(Self::Limit)
            .map_err(serde::de::Error::custom)
    }
}

impl JsonSchema for GiveUpAfter {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "GiveUpAfter".into()
    }

    fn json_schema(_generator: &mut SchemaGenerator) -> Schema {
        Form::DurationOrNever.schema()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_failure_has_its_limit() {
        let table = PartialOutages::default();
        let http = PartialOutages {
            looks_like_bad_messages: true,
            ..table
        };
        let keyed = PartialOutages {
            needs_whole_history: true,
            ..table
        };
        let set = Some(GiveUpAfter::Limit(Duration::from_secs(20)));
        let never = Some(GiveUpAfter::Never);
        let strict = Some(Exemption::Strict);
        let only_copy = Some(Exemption::WouldLosePayload);
        for (setting, sink, exemption, seconds) in [
            (None, table, None, [Some(0), Some(600), None]),
            (None, http, None, [Some(600), Some(600), None]),
            (None, keyed, None, [Some(0), None, None]),
            (set, table, None, [Some(0), Some(20), Some(20)]),
            (set, http, None, [Some(20), Some(20), Some(20)]),
            (set, keyed, None, [Some(0), Some(20), Some(20)]),
            (never, table, None, [Some(0), None, None]),
            (never, http, None, [None, None, None]),
            (set, table, strict, [Some(0), None, None]),
            (set, http, only_copy, [Some(20), None, None]),
        ] {
            let limits = WaitLimits::new(setting, sink, exemption);
            assert_eq!(limits.refused, limits.unclear);
            assert_eq!(limits.missing_parent, limits.busy);
            let found = [limits.at_fault, limits.unclear, limits.busy];
            assert_eq!(
                found.map(|limit| limit.map(|limit| limit.as_secs())),
                seconds,
                "{setting:?} {sink:?} {exemption:?}"
            );
        }
    }
}
