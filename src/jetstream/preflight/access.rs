//! What a permission lets a user do, and the subject that this takes.

use jetsink_base::closed_set;

use super::plan::Plan;
use crate::api::{REDRIVE_LOCK, spare_name};

/// What a permission is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// A request to the JetStream API.
    Api(Operation, Resource),
    /// The settlements of a durable.
    Ack(Resource),
    /// The same with the longer subject, which has a domain and an account.
    LongAck(Resource),
    /// A request about the consumer that stands in for the durable during a load.
    Spare(Operation),
    /// The publishing of dead letters.
    Letters,
    /// The record of a discarded dead letter.
    Discard,
    /// A subject that the configuration gives, such as that of a sink.
    Configured,
    /// The client's own responses and deliveries.
    Inbox,
}

closed_set! {
    /// An operation of the JetStream API.
    pub enum Operation {
        /// Reads the account's limits.
        AccountInfo = "INFO",
        /// Finds streams.
        StreamNames = "STREAM.NAMES",
        /// Reads a stream's configuration and state.
        StreamInfo = "STREAM.INFO",
        /// Creates a stream.
        StreamCreate = "STREAM.CREATE",
        /// Reads a message from the stream's leader.
        MessageGet = "STREAM.MSG.GET",
        /// Deletes a message.
        MessageDelete = "STREAM.MSG.DELETE",
        /// Reads a message from any replica.
        DirectGet = "DIRECT.GET",
        /// Lists a stream's consumers.
        ConsumerList = "CONSUMER.LIST",
        /// Reads a consumer's configuration and state.
        ConsumerInfo = "CONSUMER.INFO",
        /// Creates or changes a consumer.
        ConsumerCreate = "CONSUMER.CREATE",
        /// Deletes a consumer.
        ConsumerDelete = "CONSUMER.DELETE",
        /// Pulls messages.
        Pull = "CONSUMER.MSG.NEXT",
        /// Rewinds a consumer to its ack floor.
        Reset = "CONSUMER.RESET",
        /// Releases a consumer's pin.
        Unpin = "CONSUMER.UNPIN",
    }
}

/// What an operation concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// The whole account.
    Account,
    /// The stream that the pipeline reads.
    Source,
    /// The pipeline's durable.
    Durable,
    /// The stream of the dead letters.
    LetterStream,
    /// The consumer of that stream that serves as the lock of a redrive.
    RedriveLock,
    /// The stream of the advisories.
    AdvisoryStream,
    /// The durable that reads the advisories.
    AdvisoryDurable,
    /// The stream that records discarded dead letters.
    DiscardStream,
}

impl Access {
    /// The subject, as it is written into the server's configuration. `None` if the configuration
    /// has no such resource, or gives the subject itself.
    pub(super) fn subject(self, plan: &Plan) -> Option<String> {
        let tokens = match self {
            Self::Spare(operation) => {
                let (api, operation, stream) = (&plan.api, operation.as_str(), &plan.stream);
                return Some(format!(
                    "{api}.{operation}.{stream}.{}",
                    spare_name(&plan.durable)
                ));
            }
            Self::Api(operation, resource) => [
                vec![plan.api.as_str(), operation.as_str()],
                resource.names(plan)?,
            ]
            .concat(),
            Self::Ack(durable) => [vec!["$JS.ACK"], durable.names(plan)?, vec![">"]].concat(),
            Self::LongAck(durable) => {
                [vec!["$JS.ACK.*.*"], durable.names(plan)?, vec![">"]].concat()
            }
            Self::Letters => vec![plan.dead_letters.as_ref()?.pattern.as_str()],
            Self::Discard => vec!["$JETSINK.DISCARDS"],
            Self::Configured | Self::Inbox => return None,
        };
        Some(tokens.join("."))
    }
}

impl Resource {
    /// The names of its stream and its consumer, as far as it has them. `None` if the configuration
    /// has no such resource.
    pub fn names(self, plan: &Plan) -> Option<Vec<&str>> {
        let letters = plan.dead_letters.as_ref();
        // `*` stands there where the file does not name the stream.
        let letter_stream = letters.map(|letters| letters.stream.as_deref().unwrap_or("*"));
        let advisories = letters.and_then(|letters| letters.advisories.as_ref());
        Some(match self {
            Self::Account => Vec::new(),
            Self::Source => vec![&plan.stream],
            Self::Durable => vec![&plan.stream, &plan.durable],
            Self::LetterStream => vec![letter_stream?],
            Self::RedriveLock => vec![letter_stream?, REDRIVE_LOCK],
            Self::AdvisoryStream => vec![&advisories?.0],
            Self::AdvisoryDurable => vec![&advisories?.0, &advisories?.1],
            Self::DiscardStream => vec!["JETSINK_DISCARDS"],
        })
    }
}
