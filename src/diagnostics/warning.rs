//! What an operator should look at although the daemon is ready.

use std::time::Duration;

use super::condition::{Lifetime, conditions};

/// A polled warning ends when this many polls in a row have not found it.
const POLLS_UNTIL_EXPIRY: u32 = 3;

conditions! {
    /// A warning. The texts are lines of `/readyz?verbose` and labels of `jetsink_warning`, so they
    /// never change once released. Of the current warnings, `/status` leads with the first.
    pub enum Warning {
        /// An [interest stream](docs/internals/architecture.md#retention) discards messages that no
        /// consumer wants. Publishers still get a confirmation.
        PublishesVanish = "publishes_vanish" {
            title: "The stream discards publishes",
            part: Stream,
            lifetime: Event,
            remedy: "Create the missing consumer, or change the filter of the durable.",
        },
        /// Messages exceeded `max_deliver` or were terminated, and the stream has removed them.
        MessagesLost = "messages_lost" {
            title: "Messages were lost",
            part: Consumer,
            lifetime: Polled,
            remedy: "List the lost messages with jetsink dlq ls --reason message_lost, and set \
                max_deliver = -1 on the durable.",
        },
        /// The stream removed messages before delivering them, perhaps while no daemon was running.
        /// With a filter, the text says that messages [may be
        /// lost](docs/internals/guarantees.md#alarms-of-loss).
        RemovedUnread = "removed_unread" {
            title: "The stream removed unread messages",
            part: Stream,
            lifetime: Event,
            remedy: "Look for the removed messages in the sink. If they are missing, raise the \
                limits of the stream.",
        },
        /// The stream removed messages that were in flight. The log has their sequences.
        DeletedInFlight = "deleted_in_flight" {
            title: "The stream removed messages in flight",
            part: Stream,
            lifetime: Event,
            remedy: "Look for the removed messages in the sink. If they are missing, raise the \
                limits of the stream.",
        },
        /// The stream's transform no longer makes `consumer.partitions.count` partitions, or the
        /// durable of a higher partition has messages left. No daemon stores the messages outside
        /// its partitions.
        PartitionsDiffer = "partitions_differ" {
            title: "The stream has other partitions",
            part: Stream,
            lifetime: Event,
            remedy: "Restore the earlier transform and count until no message is pending, then \
                change both together.",
        },
        /// jetsink had to create its table or index, or its topic has never had a record, although
        /// the durable has settled messages. The durable does not deliver them again. Names from a
        /// template are not checked.
        DestinationNew = "destination_new" {
            title: "The destination lacks earlier messages",
            part: Sink,
            lifetime: Event,
            remedy: "If the destination needs the earlier messages, use a new durable.",
        },
        /// The [Kafka journal](docs/guides/kafka-sink.md#each-message-once) lists messages that the
        /// durable delivers for the first time, so jetsink acknowledges them without writing. This
        /// is harmless if the topic still has them.
        SinkSkipsMessages = "sink_skips_messages" {
            title: "The sink skips remembered messages",
            part: Sink,
            lifetime: Event,
            remedy: "If the destination no longer has these messages, use a durable of another \
                name.",
        },
        /// The sink stores messages, but its contents may be wrong. For example, the file sink gets
        /// messages again that it [has forgotten](docs/guides/file-sink.md#what-it-promises).
        SinkNeedsAttention = "sink_needs_attention" {
            title: "The destination needs attention",
            part: Sink,
            lifetime: Event,
            remedy: "Follow the remedy in the warning's text.",
        },
        /// The last SIGHUP has applied settings of which `jetsink check` warns.
        ReloadWarned = "reload_warned" {
            title: "The reloaded file has warnings",
            part: Pipeline,
            lifetime: Event,
            remedy: "Follow the remedy in the warning's text, and send SIGHUP again.",
        },
        /// A `keep` has been [false for a long run of
        /// messages](docs/guides/transform.md#while-jetsink-runs). They are acknowledged, and
        /// not stored.
        EverythingSkipped = "everything_skipped" {
            title: "A rule skips every message",
            part: Checks,
            lifetime: Renewed,
            remedy: "Run jetsink check --connect. If the condition is wrong, correct it and read \
                the stream with a new durable.",
        },
        /// The subject of a rule or a field path [has never matched, or has stopped
        /// matching](docs/guides/transform.md#while-jetsink-runs). Values can be stored
        /// unmasked, unencrypted or as NULL.
        RuleUnmatched = "rule_unmatched" {
            title: "A rule or path matches nothing",
            part: Checks,
            lifetime: Renewed,
            remedy: "Run jetsink check --connect, which names similar fields. Then correct the \
                subject or the path.",
        },
        /// The account's storage, or a stream with discard `new`, is 80 % full. Publishes fail at
        /// 100 %.
        LimitFill = "limit_fill" {
            title: "The stream is near a limit",
            part: Stream,
            lifetime: Polled,
            remedy: "Raise the limit, or find out why the messages stay.",
        },
        /// The dead-letter stream is 80 % full.
        DeadLettersFill = "dead_letters_fill" {
            title: "The dead-letter stream is nearly full",
            part: DeadLetters,
            lifetime: Polled,
            remedy: "Raise the limit, or discard the dead letters that nobody needs.",
        },
        /// A work queue holds messages that [exceeded
        /// `max_deliver`](docs/guides/dead-letters.md#messages-that-exceeded-max_deliver).
        MessagesExhausted = "messages_exhausted" {
            title: "Messages exceeded max_deliver",
            part: Consumer,
            lifetime: Polled,
            remedy: "Set dead_letter.remove_exhausted, or delete these messages from the stream.",
        },
        /// A work queue or interest stream still has its first message a minute after this durable
        /// settled it.
        FirstSequenceStands = "first_sequence_stands" {
            title: "The stream keeps acknowledged messages",
            part: Stream,
            lifetime: Polled,
            remedy: "Find the consumer that has not settled the first message: nats consumer \
                report STREAM.",
        },
        /// In the last ten minutes at least ten messages, and more than 1 %, were rejected. The
        /// warning can therefore last ten minutes after the fix.
        ManyRejected = "many_rejected" {
            title: "Many messages are rejected",
            part: DeadLetters,
            lifetime: Polled,
            remedy: "Run jetsink dlq stats, then correct the producer or the checks.",
        },
        /// The backlog is growing and exceeds ten seconds of work.
        FallsBehind = "falls_behind" {
            title: "The backlog grows",
            part: Sink,
            lifetime: Polled,
            remedy: "Find out what is slow: the sink, the checks or max_ack_pending.",
        },
        /// The durable was paused.
        DurablePaused = "durable_paused" {
            title: "The durable is paused",
            part: Consumer,
            lifetime: Polled,
            remedy: "Run nats consumer resume STREAM DURABLE when the pause has served its \
                purpose.",
        },
        /// The durable was moved (`nats consumer reset`), or its store was rolled back.
        DurableReset = "durable_reset" {
            title: "The durable was reset",
            part: Consumer,
            lifetime: Event,
            remedy: "Do nothing if the reset was intended. A sink that deduplicates recognizes \
                repeated messages.",
        },
        /// jetsink cannot read the state of stream and durable. Their metrics are stale, and other
        /// warnings may be missing.
        StreamUnseen = "stream_unseen" {
            title: "The stream's state cannot be read",
            part: Stream,
            lifetime: Event,
            remedy: "Check that the server responds, and that the NATS user has the permissions \
                that jetsink permissions -c FILE prints.",
        },
        /// The last [SIGHUP](docs/guides/production-host.md#a-changed-configuration) has found a file
        /// that is wrong, or that would lose something. The pipeline runs as before.
        ReloadFailed = "reload_failed" {
            title: "The changed file is not valid",
            part: Pipeline,
            lifetime: UntilEnded,
            remedy: "Correct the file and send SIGHUP. Until then the pipeline runs as before, \
                but would not start again.",
        },
        /// At the last SIGHUP the file had changes of `[admin]` or `[logging]`, which [a reload
        /// cannot apply](docs/guides/production-host.md#a-changed-configuration). The warning names
        /// their keys.
        RestartNeeded = "restart_needed" {
            title: "The changed file needs a restart",
            part: Pipeline,
            lifetime: UntilEnded,
            remedy: "Restart jetsink, or undo the change and send SIGHUP.",
        },
        /// The advisory stream of a watcher was full or its advisories expired, before they were read.
        AdvisoriesEvicted = "advisories_evicted" {
            title: "Failures may have no dead letter",
            part: DeadLetters,
            lifetime: Event,
            remedy: "Look for the failed messages in the application's log, and raise the limits \
                of the advisory stream.",
        },
        /// A watched application has failed at least ten messages in the last ten minutes.
        ApplicationFails = "application_fails" {
            title: "The application fails messages",
            part: Consumer,
            lifetime: Polled,
            remedy: "Run jetsink dlq stats, and correct the application.",
        },
        /// A watched durable retries a failed message for ever.
        NoMaxDeliver = "no_max_deliver" {
            title: "The durable has no max_deliver",
            part: Consumer,
            lifetime: Renewed,
            remedy: "Run the command in the warning's text.",
        },
        /// A watched durable, or its stream, does not exist. The watcher still makes the dead letters
        /// of earlier failures.
        DurableAbsent = "durable_absent" {
            title: "The watched durable does not exist",
            part: Consumer,
            lifetime: UntilEnded,
            remedy: "Start the application, or correct the name. If the application is retired, \
                redrive or discard its dead letters, and remove the watcher's file.",
        },
    }
}

impl Warning {
    /// How long the warning lasts after the last poll that found it: a few polls if its lifetime is
    /// `Polled`, and otherwise an hour, like an event.
    #[must_use]
    pub const fn lasts(self, poll_interval: Duration) -> Duration {
        match self.row().lifetime {
            Lifetime::Polled => poll_interval.saturating_mul(POLLS_UNTIL_EXPIRY),
            Lifetime::Event | Lifetime::Renewed | Lifetime::UntilEnded => {
                Lifetime::Event.duration()
            }
        }
    }
}
