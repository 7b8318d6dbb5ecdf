//! The rows of the table, and the bare loop with which each is compared.

use crate::bare::Loop;
use crate::nats_bench;

/// The default `delivery.batch_size` of the file sink.
const BATCH: usize = 1250;
const SMALL_BATCH: usize = 500;

/// The program that writes the messages, with its settings. [`Self::title`] describes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contestant {
    Bare(Loop),
    NatsBench,
    Full,
    Payload,
    Confirmed,
    Schema,
    Filter,
    FilterMaskSet,
    Encrypted,
    SmallBatches,
    Signed,
    /// An Ed25519 signature, the size limits and a policy.
    AllChecks,
    Cumulative,
    ProtobufRaw,
    Protobuf,
    /// Only for counts of instructions. `cargo bench -F _full-tests --bench sinks` has its rate.
    TypedColumns,
}

impl Contestant {
    /// Each bare loop, and then the rows that are compared with it.
    pub(crate) const ALL: &'static [Self] = &[
        Self::Bare(Loop::Plain),
        Self::NatsBench,
        Self::Full,
        Self::Payload,
        Self::Confirmed,
        Self::Schema,
        Self::Filter,
        Self::FilterMaskSet,
        Self::Encrypted,
        Self::Bare(Loop::SmallBatches),
        Self::SmallBatches,
        Self::Bare(Loop::Signed),
        Self::Signed,
        Self::Bare(Loop::Verifying),
        Self::AllChecks,
        Self::Bare(Loop::Cumulative),
        Self::Cumulative,
        Self::Bare(Loop::Protobuf),
        Self::ProtobufRaw,
        Self::Protobuf,
    ];

    /// The name for `--only`.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Bare(Loop::Plain) => "bare",
            Self::Bare(Loop::SmallBatches) => "bare-small-batches",
            Self::Bare(Loop::Signed) => "bare-signed",
            Self::Bare(Loop::Verifying) => "bare-verifying",
            Self::Bare(Loop::Cumulative) => "bare-cumulative",
            Self::Bare(Loop::Protobuf) => "bare-protobuf",
            Self::NatsBench => "nats-bench",
            Self::Full => "full",
            Self::Payload => "payload",
            Self::Confirmed => "confirmed",
            Self::Schema => "schema",
            Self::Filter => "filter",
            Self::FilterMaskSet => "filter-mask-set",
            Self::Encrypted => "encrypted",
            Self::SmallBatches => "small-batches",
            Self::Signed => "signed",
            Self::AllChecks => "all-checks",
            Self::Cumulative => "cumulative",
            Self::ProtobufRaw => "protobuf-raw",
            Self::Protobuf => "protobuf",
            Self::TypedColumns => "typed-columns",
        }
    }

    /// The name of the row.
    pub(crate) const fn title(self) -> &'static str {
        match self {
            Self::Bare(Loop::Plain) => "*bare loop: JSON, batches of 1,250*",
            Self::Bare(Loop::SmallBatches) => "*bare loop: batches of 500*",
            Self::Bare(Loop::Signed) => "*bare loop: signed messages, not verified*",
            Self::Bare(Loop::Verifying) => "*bare loop: verifies Ed25519 signatures on all cores*",
            Self::Bare(Loop::Cumulative) => "*bare loop: one acknowledgement per batch*",
            Self::Bare(Loop::Protobuf) => "*bare loop: Protobuf messages*",
            Self::NatsBench => "`nats bench js consume`, which stores nothing",
            Self::Full => "**jetsink with its defaults**",
            Self::Payload => "jetsink, payloads only",
            Self::Confirmed => "jetsink, every acknowledgement confirmed",
            Self::Schema => "jetsink with a JSON Schema",
            Self::Filter => "jetsink with a filter on three fields",
            Self::FilterMaskSet => "jetsink with a filter, one field masked and one added",
            Self::Encrypted => "jetsink, encrypted for a public key",
            Self::SmallBatches => "jetsink, batches of 500",
            Self::Signed => "jetsink, HMAC signatures verified",
            Self::AllChecks => "**jetsink with Ed25519, size and policy checks**",
            Self::Cumulative => "jetsink with `ack_policy = \"all\"`",
            Self::ProtobufRaw => "jetsink, Protobuf stored as it came",
            Self::Protobuf => "jetsink, Protobuf decoded to JSON",
            Self::TypedColumns => "jetsink, ten typed columns into PostgreSQL",
        }
    }

    /// The bare loop with the same messages, batch size and ack policy.
    pub(crate) const fn baseline(self) -> Loop {
        match self {
            Self::Bare(kind) => kind,
            Self::SmallBatches => Loop::SmallBatches,
            Self::Signed => Loop::Signed,
            Self::AllChecks => Loop::Verifying,
            Self::Cumulative => Loop::Cumulative,
            Self::ProtobufRaw | Self::Protobuf => Loop::Protobuf,
            Self::NatsBench
            | Self::Full
            | Self::Payload
            | Self::Confirmed
            | Self::Schema
            | Self::Filter
            | Self::FilterMaskSet
            | Self::Encrypted
            | Self::TypedColumns => Loop::Plain,
        }
    }

    pub(crate) fn batch_size(self) -> usize {
        if self.baseline() == Loop::SmallBatches {
            SMALL_BATCH
        } else {
            BATCH
        }
    }

    pub(crate) fn ack_policy(self) -> &'static str {
        if self.baseline() == Loop::Cumulative {
            "all"
        } else {
            "explicit"
        }
    }

    pub(crate) fn stream(self) -> &'static str {
        match self.baseline() {
            _ if self == Self::TypedColumns => "TYPED",
            Loop::Signed => "SIGNED",
            Loop::Verifying => "ED25519",
            Loop::Protobuf => "PROTOBUF",
            Loop::Plain | Loop::SmallBatches | Loop::Cumulative => "BENCH",
        }
    }

    pub(crate) fn durable(self) -> &'static str {
        if self == Self::NatsBench {
            nats_bench::DURABLE
        } else {
            self.name()
        }
    }
}
