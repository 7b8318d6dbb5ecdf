//! The public paths of earlier releases. They keep working, but are hidden from the documentation.
//!
//! Each module here is glob-exported by the module that it is named after. Code in this crate uses
//! the current paths; `tests/tidy/imports.rs` checks that.

pub(crate) mod root {
    #[cfg(feature = "testing")]
    pub use crate::base::failpoint;
    pub use crate::base::value as setting;
    pub use crate::base::{clock, json, reason, secret, subject};
    pub use crate::jetstream::{preflight, watch};
    pub use crate::message::envelope;
    pub use crate::stages as checks;

    /// [`crate::message::record`], where `Record` is still the name of `RecordContent`.
    pub mod record {
        pub use crate::message::record::RecordContent as Record;
        pub use crate::message::record::*;
    }
}

pub(crate) mod jetstream {
    pub use crate::jetstream::api::{
        AccountInfo, AccountLimits, ClusterInfo, ConsumerConfig, ConsumerInfo, ConsumerLimits,
        ConsumerList, Failure, OWN_API, PeerInfo, PubAck, SequenceInfo, StreamConfig, StreamInfo,
        StreamNames, StreamSnapshot as Look, StreamSource, StreamState, Version, WholeConsumer,
        limit, nanoseconds, version,
    };
}

pub(crate) mod preflight {
    pub use crate::diagnostics::{Code, Finding, Level};
    pub use crate::jetstream::api::{
        AccountLimits, ConsumerConfig, ConsumerLimits, StreamConfig, StreamState, WholeConsumer,
        nanoseconds, version,
    };
    pub use crate::jetstream::preflight::{DestinationHistory as Past, FetchResult as Seen};
}

pub(crate) mod nats {
    pub use crate::base::error::chain;
    pub use crate::telemetry::AdvisoryOutcome;
}

pub(crate) mod sinks {
    pub use crate::message::record::{PayloadMode, RecordContent as Record};
    #[cfg(feature = "_table")]
    pub use crate::sinks::kit::table;
    #[cfg(feature = "_tls")]
    pub use crate::sinks::kit::tls;
}

pub(crate) mod telemetry {
    pub use crate::admin;
    pub use crate::admin::{Change, DeadLetters, Flow, Pipeline, Reason, Series, Status, Stream};
    pub use crate::diagnostics::{NotReady, Warning};
}

pub(crate) mod disposition {
    pub use crate::compat::decide::{Disposition, Failure, Witness, decide};
}

pub(crate) mod api {
    pub use crate::jetstream::api::StreamSnapshot as Look;
}

pub(crate) mod value {
    pub use crate::base::value::{ConfigDuration as Span, InvalidValue as Wrong};
}

pub(crate) mod duration {
    pub use crate::base::value::ConfigDuration as Span;
}

pub(crate) mod watch {
    pub use crate::jetstream::api::StreamSnapshot as Look;
}
