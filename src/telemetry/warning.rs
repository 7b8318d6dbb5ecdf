//! What an operator should look at although the daemon is ready.

use std::time::Duration;

use crate::base::closed_set::closed_set;

closed_set! {
    /// A warning. The texts are lines of `/readyz?verbose` and labels of `jetsink_warning`, so they never change once released. The first one
    /// that stands is in the first sentence of `/status`.
    pub enum Warning {
        /// An interest stream discards published messages, since no consumer wants them.
        PublishesVanish = "publishes_vanish",
        /// The server gave up on messages, and their bodies are gone.
        MessagesLost = "messages_lost",
        /// The durable is or was ahead of its stream, so the server has skipped new messages.
        NewMessagesSkipped = "new_messages_skipped",
        /// The stream removed messages before they were delivered.
        RemovedUnread = "removed_unread",
        /// The stream removed messages after they were delivered, before they were settled.
        DeletedInFlight = "deleted_in_flight",
        /// The stream has other partitions than `consumer.partitions.count` says.
        PartitionsDiffer = "partitions_differ",
        /// The table, index or topic is new, and the durable has already settled messages.
        DestinationNew = "destination_new",
        /// The sink does not write first deliveries, because it remembers them.
        SinkSkipsMessages = "sink_skips_messages",
        /// The contents of the destination need the attention of a person.
        SinkNeedsAttention = "sink_needs_attention",
        /// A `keep` skips every message that it sees.
        EverythingSkipped = "everything_skipped",
        /// A rule or a field path has never matched, or has stopped matching.
        RuleUnmatched = "rule_unmatched",
        /// A limit of the stream or of its account is nearly reached.
        LimitFill = "limit_fill",
        /// A limit of the dead-letter stream is nearly reached.
        DeadLettersFill = "dead_letters_fill",
        /// A work queue keeps messages that exceeded `max_deliver`.
        MessagesExhausted = "messages_exhausted",
        /// The stream keeps its first message, although this durable has settled it.
        FirstSequenceStands = "first_sequence_stands",
        /// Many messages are rejected.
        ManyRejected = "many_rejected",
        /// More messages arrive than the sink stores.
        FallsBehind = "falls_behind",
        /// Somebody paused the durable.
        DurablePaused = "durable_paused",
        /// Somebody reset the durable.
        DurableReset = "durable_reset",
        /// The state of stream and durable cannot be read.
        StreamUnseen = "stream_unseen",
        /// The file of a running pipeline of a folder is wrong. The pipeline would not start again.
        ReloadFailed = "reload_failed",
        /// The reloaded file has changes that only a restart applies.
        RestartNeeded = "restart_needed",
    }
}

/// How long something that happened once is news.
pub(crate) const NEWS: Duration = Duration::from_secs(3600);

impl Warning {
    /// What an operator can do. docs/guides/troubleshooting.md has the same words and more.
    #[must_use]
    pub const fn remedy(self) -> &'static str {
        match self {
            Self::PublishesVanish => {
                "Create the missing consumer, or change the filter of the durable."
            }
            Self::MessagesLost => {
                "List the lost messages with jetsink dlq ls --reason message_lost, and set max_deliver = -1 on the durable."
            }
            Self::RemovedUnread | Self::DeletedInFlight => {
                "Look for the removed messages in the sink. If they are missing, raise the limits of the stream."
            }
            Self::NewMessagesSkipped => {
                "Create the durable again, with a start time before the stream lost its messages."
            }
            Self::PartitionsDiffer => {
                "Restore the earlier transform and count until no message is pending, then change both together."
            }
            Self::DestinationNew => {
                "If the destination needs the earlier messages, use a new durable."
            }
            Self::SinkSkipsMessages => {
                "If the destination no longer has these messages, use a durable of another name."
            }
            Self::SinkNeedsAttention => "Follow the remedy in the warning's text.",
            Self::EverythingSkipped => {
                "Run jetsink check --connect. If the condition is wrong, correct it and read the stream with a new durable."
            }
            Self::RuleUnmatched => {
                "Run jetsink check --connect, which names similar fields. Then correct the subject or the path."
            }
            Self::RestartNeeded => "Restart jetsink, or undo the change and send SIGHUP.",
            Self::LimitFill => "Raise the limit, or find out why the messages stay.",
            Self::DeadLettersFill => {
                "Discard the dead letters that nobody needs, or raise the limit."
            }
            Self::MessagesExhausted => {
                "Set dead_letter.remove_exhausted, or delete these messages from the stream."
            }
            Self::FirstSequenceStands => {
                "Find the consumer that has not settled the first message: nats consumer report STREAM."
            }
            Self::ManyRejected => "Run jetsink dlq stats, then correct the producer or the checks.",
            Self::FallsBehind => "Find out what is slow: the sink, the checks or max_ack_pending.",
            Self::DurablePaused => {
                "Run nats consumer resume STREAM DURABLE when the pause has served its purpose."
            }
            Self::DurableReset => {
                "Do nothing if the reset was intended. A sink that deduplicates recognizes repeated messages."
            }
            Self::StreamUnseen => {
                "Check that the server responds, and that the NATS user has the permissions that jetsink permissions -c FILE prints."
            }
            Self::ReloadFailed => {
                "Correct the file and send SIGHUP. Until then the pipeline runs as before, but would not start again."
            }
        }
    }

    /// How long the warning stands after the last look that found it. Looks repeat after `every`.
    #[must_use]
    pub const fn lasts(self, every: Duration) -> Duration {
        match self {
            Self::PublishesVanish
            | Self::RemovedUnread
            | Self::DeletedInFlight
            | Self::NewMessagesSkipped
            | Self::PartitionsDiffer
            | Self::DestinationNew
            | Self::SinkSkipsMessages
            | Self::SinkNeedsAttention
            | Self::DurableReset
            | Self::StreamUnseen
            | Self::EverythingSkipped
            | Self::RuleUnmatched
            | Self::RestartNeeded
            | Self::ReloadFailed => NEWS,
            Self::MessagesLost
            | Self::LimitFill
            | Self::DeadLettersFill
            | Self::MessagesExhausted
            | Self::FirstSequenceStands
            | Self::ManyRejected
            | Self::FallsBehind
            | Self::DurablePaused => every.saturating_mul(3),
        }
    }
}
