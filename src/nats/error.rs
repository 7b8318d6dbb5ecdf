//! Errors of connections and requests.

use jetsink_base::secret::SecretError;
use jetsink_diagnostics::{Detail, KnownCause};
use jetsink_jetstream::api::Failure;
use jetsink_jetstream::preflight::NO_JETSTREAM_REMEDY;

/// Why connecting, binding or reading failed.
#[derive(Debug, thiserror::Error)]
pub enum NatsError {
    /// A secret cannot be read.
    #[error("cannot read a secret for authentication")]
    Secret(#[from] SecretError),
    /// A server address, a name or a file is wrong.
    #[error("{0}")]
    Settings(String),
    /// No server can be reached, or none accepts the user.
    #[error("cannot connect: {0}")]
    Connect(Detail),
    /// A request failed.
    #[error(transparent)]
    Api(#[from] ApiError),
    /// A stream or a durable does not exist.
    #[error("{0}")]
    Missing(String),
    /// The durable differs from the configuration.
    #[error(
        "durable {durable} of stream {stream} differs from the configuration, and is left as it is; correct the file, or change \
         the durable (jetsink consumer plan shows how):\n{}",
        .differences.join("\n")
    )]
    Drift {
        /// The stream.
        stream: String,
        /// The durable.
        durable: String,
        /// `field: the server has …, the configuration says …`.
        differences: Vec<String>,
    },
    /// The durable has changed since the plan was made, or did not become what was planned.
    #[error("{0}")]
    Changed(String),
    /// Malformed messages stop a durable with `ack_policy = "all"`.
    #[error(
        "stream {stream} has malformed messages at the sequences {sequences:?}. With ack_policy = \"all\" jetsink pulls nothing until \
         they are gone: follow docs/guides/consumers.md#a-malformed-message-stops-the-pipeline"
    )]
    Malformed {
        /// The stream.
        stream: String,
        /// Their stream sequences. The stream can have more malformed messages.
        sequences: Vec<u64>,
    },
    /// The dead-letter stream would lose dead letters.
    #[error("the dead-letter stream cannot be used: {0}")]
    DeadLetterStream(String),
    /// The sequences of a stream no longer stand for the messages that a command began to read.
    #[error(
        "stream {0} was deleted, recreated or rolled back while jetsink read it; run the command again"
    )]
    StreamReplaced(String),
}

impl NatsError {
    /// Why no server accepts the connection, if that is known.
    pub const fn cause(&self) -> Option<KnownCause> {
        if let Self::Connect(detail) = self {
            detail.cause()
        } else {
            None
        }
    }

    /// The error for a stream that does not exist.
    #[must_use]
    pub fn no_stream(name: &str) -> Self {
        Self::Missing(format!(
            "stream {name} does not exist; create it, or correct the name"
        ))
    }

    /// Whether somebody has to change the configuration, here or at the server.
    #[must_use]
    pub const fn is_configuration(&self) -> bool {
        matches!(
            self,
            Self::Secret(_)
                | Self::Settings(_)
                | Self::Drift { .. }
                | Self::DeadLetterStream(_)
                | Self::Api(ApiError::Refused { .. } | ApiError::NoJetStream { .. })
        )
    }
}

/// Why a request to the JetStream API failed.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    /// The stream does not exist (10059).
    #[error("stream not found")]
    StreamNotFound,
    /// The durable does not exist (10014).
    #[error("consumer not found")]
    ConsumerNotFound,
    /// The stream holds no such message (10037).
    #[error("message not found")]
    MessageNotFound,
    /// No stream or consumer can have this name. The request was not sent, since white space in a
    /// subject would break the protocol.
    #[error("no stream or consumer can have this name")]
    ImpossibleName,
    /// Somebody else has created the durable in the meantime (10148).
    #[error("consumer already exists")]
    ConsumerExists,
    /// The server refuses the request, and will refuse it again until something is changed.
    #[error("the server refuses the request: {0}")]
    Refused(Failure),
    /// JetStream is off on the server, or for the account.
    #[error("the server responds with {0}; {NO_JETSTREAM_REMEDY}")]
    NoJetStream(Failure),
    /// Another error of the server. It may be over soon.
    #[error("the server responds with {0}")]
    Server(Failure),
    /// Nothing listens on the subject: JetStream is disabled, or the domain or prefix does not
    /// exist.
    #[error(
        "no responders on {0}: check that JetStream is enabled on the server (nats-server -js) and for this account, and that \
         nats.domain and nats.api_prefix are right"
    )]
    NoResponders(String),
    /// No response came in time. A denied request can look like this too.
    #[error(
        "no response on {0} in time: the server is unreachable or busy, or publishing to this subject is not permitted"
    )]
    TimedOut(String),
    /// The server denies publishing to the subject.
    #[error("publishing to {0} is denied; grant it (jetsink permissions prints what is needed)")]
    Denied(String),
    /// A message is not read, since the response could close a leaf link.
    #[error("{0}")]
    LeafLink(String),
    /// The client is dead.
    #[error("the NATS client has stopped")]
    Dead,
    /// The response cannot be read.
    #[error("the response on {subject} cannot be parsed")]
    Malformed {
        /// The subject asked.
        subject: String,
        /// The cause.
        source: serde_json::Error,
    },
}

impl ApiError {
    /// Whether a restart of the server or an election of a leader explains it.
    pub const fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::TimedOut(_) | Self::NoResponders(_) | Self::Server(_) | Self::NoJetStream(_)
        )
    }
}
