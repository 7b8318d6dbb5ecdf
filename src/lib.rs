//! jetsink moves messages from NATS JetStream into permanent storage without losing one.
//!
//! It pulls batches from a durable consumer and checks each message. It writes the messages that
//! pass into a sink and publishes a dead letter for each of the others. Only then does it
//! acknowledge them.
//!
//! ```text
//! nats ──▶ runner ──▶ stages ──▶ sinks ──────────▶ nats: ack
//!            ▲          │          │ failed
//!            │          │          ▼
//!            └── retry ─┼──── disposition
//!                       ▼          ▼
//!                       dead_letter ─────────────▶ nats: ack or term
//! ```
//!
//! # What to use
//! | for | use |
//! |---|---|
//! | running the daemon inside your program | [`app::run`] |
//! | running it with a sink of your own | [`app::main_with_sink`], with [`app::Sink`] |
//! | loading a configuration | [`config::load`], [`config::parse`] |
//! | judging a message without a server | [`stages::Gate`], with [`delivery::Gate`] |
//!
//! These items and the types that they mention are the whole API. The other crates of the workspace
//! can change at any time; docs/internals/architecture.md maps them.
//!
//! # Example
//! Load a configuration and run two messages through its stages. Neither step needs a server.
//!
//! ```
//! use std::path::Path;
//!
//! use jetsink::base::reason::ReasonCode;
//! use jetsink::config::{self, Environment};
//! use jetsink::delivery::{Gate as _, Verdict};
//! use jetsink::message::envelope::Envelope;
//! use jetsink::stages::Gate;
//!
//! let toml = r#"
//!     nats.servers = ["nats://127.0.0.1:4222"]
//!     consumer = { stream = "ORDERS", durable = "archive" }
//!     size_policy.max_payload_bytes = "64 B"
//!     sink.type = "stdout"
//! "#;
//! let loaded = config::parse(toml, Path::new("jetsink.toml"), &Environment::with([]))?;
//! let gate = Gate::open(loaded.settings.gate)?;
//!
//! let small = Envelope::new("orders.new", r#"{"id":1}"#);
//! assert!(matches!(gate.judge(&small).verdict, Verdict::Permitted));
//!
//! let large = Envelope::new("orders.new", "x".repeat(65));
//! let Verdict::Rejected(rejection) = gate.judge(&large).verdict else {
//!     panic!("65 bytes exceed the limit");
//! };
//! assert_eq!(rejection.reason, ReasonCode::PayloadTooLarge);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

/// Runs the daemon from another program, also with a sink of that program.
pub mod app {
    use std::path::PathBuf;
    use std::process::ExitCode;

    use jetsink_config::Loaded;
    use serde::de::DeserializeOwned;

    pub use jetsink_sinks_custom::{CustomSink as Sink, Message, SinkError};

    /// Runs the daemon until it is told to stop.
    #[must_use]
    pub fn run(file: PathBuf, loaded: Loaded) -> ExitCode {
        crate::name_commit();
        jetsink_daemon::run(file, loaded)
    }

    /// Runs the `jetsink` command in the arguments of this process, with a [`Sink`] of your own for
    /// `sink.type = "custom"`. Call it from `main`, outside a runtime.
    ///
    /// `open` gets the table `[sink.custom]` as your type. jetsink calls it for each pipeline, after a
    /// reload, and after a failed write. If it fails or takes 30 seconds, jetsink tries again, and the messages wait in the
    /// stream. docs/guides/writing-a-sink.md has a whole program.
    #[must_use]
    pub fn main_with_sink<Settings: DeserializeOwned + 'static, S: Sink>(
        open: impl AsyncFn(Settings) -> Result<S, SinkError> + Send + Sync + 'static,
    ) -> ExitCode {
        jetsink_sinks_custom::register(open);
        crate::cli::main()
    }
}

/// Times, and the reasons of rejections.
pub mod base {
    /// Points in time.
    pub mod clock {
        pub use jetsink_base::clock::Timestamp;
    }

    /// The stable codes that say why a message was rejected.
    pub mod reason {
        pub use jetsink_base::reason::{ErrorType, ReasonCode, Stage};
    }
}

#[doc(hidden)]
pub mod cli {
    /// Runs the `jetsink` command in the arguments of this process.
    #[must_use]
    pub fn main() -> std::process::ExitCode {
        crate::name_commit();
        jetsink_cli::main()
    }
}

/// Loads a configuration.
pub mod config {
    pub use jetsink_config::{
        ConfigError, Environment, Loaded, Place, Problem, Settings, load, parse,
    };
}

/// What a gate decides about a message.
pub mod delivery {
    pub use jetsink_delivery::{Effect, Gate, Judgement, Rejection, Verdict};
}

/// One message, in its two forms.
pub mod message {
    /// The message as the server delivered it.
    pub mod envelope {
        pub use jetsink_message::envelope::{
            Body, Envelope, HeaderBlockError, Headers, Identity, Metadata, SharedMetadata,
            SourceNames,
        };
    }

    /// The message with its parsed body.
    pub mod record {
        pub use jetsink_message::record::{Content, Record};
    }
}

/// The checks, the transform and the encryption before the sink.
pub mod stages {
    pub use jetsink_stages::{Gate, GateError, GateSettings};
}

fn name_commit() {
    jetsink_telemetry::set_commit(env!("JETSINK_COMMIT"));
}
