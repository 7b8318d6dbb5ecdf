//! Why the daemon is not ready.

use super::condition::conditions;

conditions! {
    /// Why the daemon is not ready. The texts are lines of `/readyz` and labels of
    /// `jetsink_not_ready`, so they never change once released.
    pub enum NotReady {
        /// Startup has not finished.
        Starting = "starting" {
            title: "Starting",
            part: Pipeline,
            remedy: "Wait. If this takes long, the log says what jetsink waits for.",
        },
        /// jetsink could not verify the durable, or it no longer matches the configuration.
        ConsumerUnbound = "consumer_unbound" {
            title: "The durable cannot be used",
            part: Consumer,
            remedy: "Run jetsink consumer plan to compare the durable with the configuration. If \
                the server does not respond, check its log.",
        },
        /// The stream or the durable was deleted or replaced.
        ConsumerGone = "consumer_gone" {
            title: "The stream or the durable is gone",
            part: Consumer,
            remedy: "Find out who deleted or replaced the stream or the durable. Then create what \
                is missing. If the pipeline is no longer needed, stop jetsink.",
        },
        /// Too few replicas of the durable are running. An election causes this briefly.
        NoQuorum = "no_quorum" {
            title: "The durable has no quorum",
            part: Consumer,
            remedy: "Start the NATS servers that are down, so that a majority of the replicas is \
                running.",
        },
        /// There is no connection to a server.
        Disconnected = "disconnected" {
            title: "No connection to NATS",
            part: Stream,
            remedy: "Check that the NATS servers are running and reachable, and that the \
                addresses and credentials in [nats] are right.",
        },
        /// The server denies a subject that jetsink needs.
        PermissionDenied = "permission_denied" {
            title: "NATS denies a permission",
            part: Consumer,
            remedy: "Grant the denied subject to the NATS user. jetsink permissions -c FILE \
                prints all subjects that the user needs.",
        },
        /// The sink accepts nothing: for example a full disk, a missing table or a wrong password.
        SinkDown = "sink_down" {
            title: "The sink is down",
            part: Sink,
            remedy: "Correct the error that the sink reports. jetsink keeps retrying.",
        },
        /// One destination, such as a directory, subject or topic, cannot be written. Only its
        /// messages wait.
        SinkPlaceDown = "sink_place_down" {
            title: "A part of the sink is down",
            part: Sink,
            remedy: "Correct the error that the sink reports. jetsink keeps retrying.",
        },
        /// Messages have failed for 5 seconds or more, and it is unclear whether they or the
        /// destination are at fault. Others continue, except with `delivery.strict`.
        MessagesWaiting = "messages_waiting" {
            title: "Some messages keep failing",
            part: Sink,
            remedy: "Fix the destination. If the messages are wrong, list them in \
                delivery.dead_letter_sequences and send SIGHUP, or limit the attempts with \
                delivery.retry.limit.",
        },
        /// Another daemon writes to the same directory.
        SinkLocked = "sink_locked" {
            title: "Another daemon has locked the sink",
            part: Sink,
            remedy: "Stop one daemon, or give each daemon its own directory.",
        },
        /// The dead-letter stream does not confirm writes, so rejected messages wait.
        DeadLetterUnavailable = "dead_letter_unavailable" {
            title: "Dead letters cannot be stored",
            part: DeadLetters,
            remedy: "Create a missing stream with jetsink dlq init. Raise the limit of a full \
                stream, or redrive or discard its letters. Otherwise rejected messages \
                fill the memory, and the flow stops.",
        },
        /// A message was rejected and there is no dead-letter stream. The message stays on its
        /// stream.
        DeadLetterNotConfigured = "dead_letter_not_configured" {
            title: "There is no dead-letter stream",
            part: DeadLetters,
            remedy: "Restart jetsink with --dlq-init; a configuration file also needs \
                dead_letter.subject. Otherwise rejected messages fill the memory, and the flow stops.",
        },
        /// [The breaker](docs/internals/guarantees.md#the-breaker) is open. jetsink pulls only an
        /// occasional sample.
        TooManyRejections = "too_many_rejections" {
            title: "Too many messages are rejected",
            part: Checks,
            remedy: "Fix the producer, or fix the policy and restart.",
        },
        /// The server does not confirm acknowledgements.
        AcksUnconfirmed = "acks_unconfirmed" {
            title: "Acks are not confirmed",
            part: Consumer,
            remedy: "Check the leader of the durable, and the permission for $JS.ACK.",
        },
        /// The server refuses pull requests.
        PullRefused = "pull_refused" {
            title: "NATS refuses the pulls",
            part: Consumer,
            remedy: "Check the durable's limits for pulls with nats consumer info, and raise the \
                limit that is exceeded. NATS cannot change max_waiting, so for that limit stop \
                other clients or create a new durable.",
        },
        /// jetsink is searching for a [malformed
        /// message](docs/reference/delivery.md#messages-that-break-the-connection).
        UndeliverableMessage = "undeliverable_message" {
            title: "A message is malformed",
            part: Consumer,
            remedy: "Wait. If this takes long, grant publishing to \
                $JS.API.STREAM.MSG.GET.<stream>.",
        },
        /// Messages are pending but none is delivered, no write has completed for 8 seconds, or the
        /// main loop has stalled.
        NoProgress = "no_progress" {
            title: "No progress",
            part: Pipeline,
            remedy: "If no write completes, look for locks or overload at the destination. If \
                nothing is delivered, look for another client of the durable.",
        },
        /// A graceful shutdown is in progress.
        Draining = "draining" {
            title: "Stopping",
            part: Pipeline,
            remedy: "Wait until jetsink has stopped.",
        },
        /// A pipeline of a [directory](docs/guides/pipelines.md#when-a-pipeline-is-down-or-wrong)
        /// has a wrong file, or has ended, while the others go on. Or a reload has stopped a
        /// pipeline, and neither its new nor its old settings can start.
        Stopped = "stopped" {
            title: "The pipeline has stopped",
            part: Pipeline,
            remedy: "Correct the error that stopped the pipeline, or remove its file if it is no \
                longer needed. Then send SIGHUP.",
        },
        /// Older messages went to another process or were lost on the way. Newer ones [wait for
        /// them](docs/internals/guarantees.md#catching-up), to keep the order.
        CatchingUp = "catching_up" {
            title: "Waiting for older messages",
            part: Consumer,
            remedy: "Wait. The server redelivers the older messages after the ack wait.",
        },
        /// The stream has lost messages that the durable had delivered, so the server would skip
        /// new ones. The pipeline [holds](docs/guides/changes.md#holds).
        DurableAhead = "durable_ahead" {
            title: "The durable is ahead of its stream",
            part: Consumer,
            remedy: "Create the durable again, with a start time before the stream lost its \
                messages.",
        },
        /// A [watcher](docs/guides/watcher.md) cannot read the advisories or the messages that they
        /// name, so failures get no dead letter yet.
        AdvisoriesUnread = "advisories_unread" {
            title: "The advisories cannot be read",
            part: DeadLetters,
            remedy: "Run jetsink dlq init, and grant what jetsink permissions prints.",
        },
        /// The pipeline [holds](docs/guides/changes.md#holds), because going on would lose or expose
        /// data. The text names the repair.
        Held = "held" {
            title: "The pipeline holds its messages",
            part: Pipeline,
            remedy: "Make the repair that the text names. To go on without it, add its token to \
                consumer.accept, and send SIGHUP.",
        },
    }
}

/// The detail of [`NotReady::SinkDown`] once jetsink has given up on a sink that refuses everything.
pub(crate) const PAST_LIMIT_TEXT: &str = "the sink refuses nearly every message, and delivery.give_up_after has passed: \
    refused messages become dead letters at once, until the sink or the producer is repaired";
