//! The table of all codes. They are in logs, in `/readyz` and in the labels of metrics, so they
//! never change once released.
//!
//! A code that a check can find has its levels after its name, and the check words the remedy.
//! tests/reference generates docs/reference/findings.md from these levels and the doc comments.

use super::condition::codes;

codes! {
    [not_ready]
    /// Startup has not finished.
    Starting = "starting" {
        title: "Starting",
        part: Pipeline,
        remedy: "Wait. If this takes long, the log says what jetsink waits for.",
    }
    /// jetsink could not verify the durable, or it no longer matches the configuration.
    ConsumerUnbound = "consumer_unbound" {
        title: "The durable cannot be used",
        part: Consumer,
        remedy: "Run jetsink consumer plan to compare the durable with the configuration. If \
            the server does not respond, check its log.",
    }
    /// The stream or the durable was deleted or replaced.
    ConsumerGone = "consumer_gone" {
        title: "The stream or the durable is gone",
        part: Consumer,
        remedy: "Find out who deleted or replaced the stream or the durable. Then create what \
            is missing. If the pipeline is no longer needed, stop jetsink.",
    }
    /// Too few replicas of the durable are running. An election causes this briefly.
    NoQuorum = "no_quorum" {
        title: "The durable has no quorum",
        part: Consumer,
        remedy: "Start the NATS servers that are down, so that a majority of the replicas is \
            running.",
    }
    /// There is no connection to a server.
    Disconnected = "disconnected" {
        title: "No connection to NATS",
        part: Stream,
        remedy: "Check that the NATS servers are running and reachable, and that the \
            addresses and credentials in [nats] are right.",
    }
    /// The server denies a subject that jetsink needs.
    PermissionDenied = "permission_denied" {
        title: "NATS denies a permission",
        part: Consumer,
        remedy: "Grant the denied subject to the NATS user. jetsink permissions -c FILE \
            prints all subjects that the user needs.",
    }
    /// The destination is unavailable, and the daemon would retry. The level is info if an HTTP
    /// endpoint's response to HEAD is inconclusive.
    SinkDown = "sink_down", "warning or info" {
        title: "The sink is down",
        part: Sink,
        remedy: "Correct the error that the sink reports. jetsink keeps retrying.",
    }
    /// One destination, such as a directory, subject or topic, cannot be written. Only its
    /// messages wait.
    SinkPlaceDown = "sink_place_down" {
        title: "A part of the sink is down",
        part: Sink,
        remedy: "Correct the error that the sink reports. jetsink keeps retrying.",
    }
    /// Messages have failed for 5 seconds or more, and it is unclear whether they or the
    /// destination are at fault. Others continue, except with `delivery.strict`.
    MessagesWaiting = "messages_waiting" {
        title: "Some messages keep failing",
        part: Sink,
        remedy: "Fix the destination. If the messages are wrong, list them in \
            delivery.dead_letter_sequences and send SIGHUP, or limit the attempts with \
            delivery.retry.limit.",
    }
    /// Another daemon writes to the same directory.
    SinkLocked = "sink_locked" {
        title: "Another daemon has locked the sink",
        part: Sink,
        remedy: "Stop one daemon, or give each daemon its own directory.",
    }
    /// The dead-letter stream does not confirm writes, so rejected messages wait.
    DeadLetterUnavailable = "dead_letter_unavailable" {
        title: "Dead letters cannot be stored",
        part: DeadLetters,
        remedy: "Create a missing stream with jetsink dlq init. Raise the limit of a full \
            stream, or redrive or discard its letters. Otherwise rejected messages \
            fill the memory, and the flow stops.",
    }
    /// Rejected messages stay on the stream. To change that, set up [dead
    /// letters](docs/guides/dead-letters.md).
    DeadLetterNotConfigured = "dead_letter_not_configured", "info" {
        title: "There is no dead-letter stream",
        part: DeadLetters,
        remedy: "Restart jetsink with --dlq-init; a configuration file also needs \
            dead_letter.subject. Otherwise rejected messages fill the memory, and the flow stops.",
    }
    /// The sink refuses nearly every message, or `dead_letter.breaker` is open. Messages [wait for a
    /// repair](docs/internals/guarantees.md#failed-writes), and the detail says until when.
    TooManyRejections = "too_many_rejections" {
        title: "Too many messages are rejected",
        part: Sink,
        remedy: "Fix the destination or the producer, or fix the configuration and reload.",
    }
    /// The server does not confirm acknowledgements.
    AcksUnconfirmed = "acks_unconfirmed" {
        title: "Acks are not confirmed",
        part: Consumer,
        remedy: "Check the leader of the durable, and the permission for $JS.ACK.",
    }
    /// The server refuses pull requests.
    PullRefused = "pull_refused" {
        title: "NATS refuses the pulls",
        part: Consumer,
        remedy: "Check the durable's limits for pulls with nats consumer info, and raise the \
            limit that is exceeded. NATS cannot change max_waiting, so for that limit stop \
            other clients or create a new durable.",
    }
    /// jetsink is searching for a [malformed
    /// message](docs/reference/delivery.md#messages-that-break-the-connection).
    UndeliverableMessage = "undeliverable_message" {
        title: "A message is malformed",
        part: Consumer,
        remedy: "Wait. If this takes long, grant publishing to \
            $JS.API.STREAM.MSG.GET.<stream>.",
    }
    /// Messages are pending but none is delivered, no write has completed for 8 seconds, or the
    /// main loop has stalled.
    NoProgress = "no_progress" {
        title: "No progress",
        part: Pipeline,
        remedy: "If no write completes, look for locks or overload at the destination. If \
            nothing is delivered, look for another client of the durable.",
    }
    /// A graceful shutdown is in progress.
    Draining = "draining" {
        title: "Stopping",
        part: Pipeline,
        remedy: "Wait until jetsink has stopped.",
    }
    /// A pipeline of a [directory](docs/guides/pipelines.md#when-a-pipeline-is-down-or-wrong)
    /// has a wrong file, or has ended, while the others go on. Or a reload has stopped a
    /// pipeline, and neither its new nor its old settings can start.
    Stopped = "stopped" {
        title: "The pipeline has stopped",
        part: Pipeline,
        remedy: "Correct the error that stopped the pipeline, or remove its file if it is no \
            longer needed. Then send SIGHUP.",
    }
    /// Older messages went to another process or were lost on the way. Newer ones [wait for
    /// them](docs/internals/guarantees.md#catching-up), to keep the order.
    CatchingUp = "catching_up" {
        title: "Waiting for older messages",
        part: Consumer,
        remedy: "Wait. The server redelivers the older messages after the ack wait.",
    }
    /// The durable is [ahead of its
    /// stream](docs/guides/troubleshooting.md#the-durable-is-ahead-of-its-stream), so the server
    /// skips new messages. The daemon holds.
    DurableAhead = "durable_ahead", "refusal" {
        title: "The durable is ahead of its stream",
        part: Consumer,
        remedy: "Create the durable again, with a start time before the stream lost its \
            messages.",
    }
    /// The advisory stream or its durable is missing, so messages that exceed `max_deliver` get no
    /// dead letter.
    AdvisoriesUnread = "advisories_unread", "warning; refusal for a watcher" {
        title: "The advisories cannot be read",
        part: DeadLetters,
        remedy: "Run jetsink dlq init, and grant what jetsink permissions prints.",
    }
    /// The pipeline [holds](docs/guides/changes.md#holds), because going on would lose or expose
    /// data. The text names the repair.
    Held = "held" {
        title: "The pipeline holds its messages",
        part: Pipeline,
        remedy: "Make the repair that the text names. If it offers an entry, you can instead add that \
            to consumer.accept, and send SIGHUP.",
    }

    [warnings]
    /// An [interest stream](docs/internals/architecture.md#retention) discards messages that no
    /// consumer wants. Publishers still get a confirmation.
    PublishesVanish = "publishes_vanish" {
        title: "The stream discards publishes",
        part: Stream,
        lifetime: Event,
        remedy: "Create the missing consumer, or change the filter of the durable.",
    }
    /// Messages exceeded `max_deliver` or were terminated, and the stream has removed them.
    MessagesLost = "messages_lost" {
        title: "Messages were lost",
        part: Consumer,
        lifetime: Polled,
        remedy: "List the lost messages with jetsink dlq ls --reason message_lost, and set \
            max_deliver = -1 on the durable.",
    }
    /// The stream removed messages before delivering them, perhaps while no daemon was running.
    /// With a filter, the text says that messages [may be
    /// lost](docs/internals/guarantees.md#alarms-of-loss).
    RemovedUnread = "removed_unread" {
        title: "The stream removed unread messages",
        part: Stream,
        lifetime: Event,
        remedy: "Look for the removed messages in the sink. If they are missing, raise the \
            limits of the stream.",
    }
    /// The stream removed messages that were in flight. The log has their sequences.
    DeletedInFlight = "deleted_in_flight" {
        title: "The stream removed messages in flight",
        part: Stream,
        lifetime: Event,
        remedy: "Look for the removed messages in the sink. If they are missing, raise the \
            limits of the stream.",
    }
    /// The stream's transform no longer makes `consumer.partitions.count` partitions, or the
    /// durable of a higher partition has messages left. No daemon stores the messages outside
    /// its partitions.
    PartitionsDiffer = "partitions_differ" {
        title: "The stream has other partitions",
        part: Stream,
        lifetime: Event,
        remedy: "Restore the earlier transform and count until no message is pending, then \
            change both together.",
    }
    /// The table, index, topic or stream is new, but the durable has already settled messages and
    /// will not deliver them again. The daemon [holds](docs/guides/changes.md#holds) if its table,
    /// index or topic has vanished. Names from a template are not checked.
    DestinationNew = "destination_new", "refusal or warning" {
        title: "The destination lacks earlier messages",
        part: Sink,
        lifetime: Event,
        remedy: "If the destination needs the earlier messages, use jetsink run --load-again, \
            or jetsink restore if the stream has deleted them.",
    }
    /// The [Kafka journal](docs/guides/kafka-sink.md#each-message-once) lists messages that the
    /// durable delivers for the first time, so jetsink acknowledges them without writing. This
    /// is harmless if the topic still has them.
    SinkSkipsMessages = "sink_skips_messages" {
        title: "The sink skips remembered messages",
        part: Sink,
        lifetime: Event,
        remedy: "If the destination no longer has these messages, use a durable of another \
            name.",
    }
    /// The sink stores messages, but its contents may be wrong. For example, the file sink gets
    /// messages again that it [has forgotten](docs/guides/file-sink.md#what-it-promises).
    SinkNeedsAttention = "sink_needs_attention" {
        title: "The destination needs attention",
        part: Sink,
        lifetime: Event,
        remedy: "Follow the remedy in the warning's text.",
    }
    /// The last SIGHUP has applied settings of which `jetsink check` warns.
    ReloadWarned = "reload_warned" {
        title: "The reloaded file has warnings",
        part: Pipeline,
        lifetime: Event,
        remedy: "Follow the remedy in the warning's text, and send SIGHUP again.",
    }
    /// A `keep` has been [false for a long run of
    /// messages](docs/guides/transform.md#while-jetsink-runs). They are acknowledged, and
    /// not stored.
    EverythingSkipped = "everything_skipped" {
        title: "A rule skips every message",
        part: Checks,
        lifetime: Renewed,
        remedy: "Run jetsink check --connect. If the condition is wrong, correct it and read \
            the stream with a new durable.",
    }
    /// The subject of a rule or a field path [has never matched, or has stopped
    /// matching](docs/guides/transform.md#while-jetsink-runs). Values can be stored
    /// unmasked, unencrypted or as NULL.
    RuleUnmatched = "rule_unmatched" {
        title: "A rule or path matches nothing",
        part: Checks,
        lifetime: Renewed,
        remedy: "Run jetsink check --connect, which names similar fields. Then correct the \
            subject or the path.",
    }
    /// The account's storage, or a stream with discard `new`, is 80 % full. Publishes fail at
    /// 100 %.
    LimitFill = "limit_fill" {
        title: "The stream is near a limit",
        part: Stream,
        lifetime: Polled,
        remedy: "Raise the limit, or find out why the messages stay.",
    }
    /// The dead-letter stream is 80 % full.
    DeadLettersFill = "dead_letters_fill" {
        title: "The dead-letter stream is nearly full",
        part: DeadLetters,
        lifetime: Polled,
        remedy: "Raise the limit, or discard the dead letters that nobody needs.",
    }
    /// A work queue holds messages that [exceeded
    /// `max_deliver`](docs/guides/dead-letters.md#messages-that-exceeded-max_deliver).
    MessagesExhausted = "messages_exhausted" {
        title: "Messages exceeded max_deliver",
        part: Consumer,
        lifetime: Polled,
        remedy: "Set dead_letter.remove_exhausted, or delete these messages from the stream.",
    }
    /// A work queue or interest stream still has its first message a minute after this durable
    /// settled it.
    FirstSequenceStands = "first_sequence_stands" {
        title: "The stream keeps acknowledged messages",
        part: Stream,
        lifetime: Polled,
        remedy: "Find the consumer that has not settled the first message: nats consumer \
            report STREAM.",
    }
    /// In the last ten minutes at least ten messages, and more than 1 %, were rejected. The
    /// warning can therefore last ten minutes after the fix.
    ManyRejected = "many_rejected" {
        title: "Many messages are rejected",
        part: DeadLetters,
        lifetime: Polled,
        remedy: "Run jetsink dlq stats, then correct the producer or the checks.",
    }
    /// The backlog is growing and exceeds ten seconds of work.
    FallsBehind = "falls_behind" {
        title: "The backlog grows",
        part: Sink,
        lifetime: Polled,
        remedy: "Find out what is slow: the sink, the checks or max_ack_pending.",
    }
    /// The durable is paused.
    DurablePaused = "durable_paused", "warning" {
        title: "The durable is paused",
        part: Consumer,
        lifetime: Polled,
        remedy: "Run nats consumer resume STREAM DURABLE when the pause has served its \
            purpose.",
    }
    /// The durable was moved (`nats consumer reset`), or its store was rolled back.
    DurableReset = "durable_reset" {
        title: "The durable was reset",
        part: Consumer,
        lifetime: Event,
        remedy: "Do nothing if the reset was intended. A sink that deduplicates recognizes \
            repeated messages.",
    }
    /// jetsink cannot read the state of stream and durable. Their metrics are stale, and other
    /// warnings may be missing.
    StreamUnseen = "stream_unseen" {
        title: "The stream's state cannot be read",
        part: Stream,
        lifetime: Event,
        remedy: "Check that the server responds, and that the NATS user has the permissions \
            that jetsink permissions -c FILE prints.",
    }
    /// The last [SIGHUP](docs/guides/production-host.md#a-changed-configuration) has found a file
    /// that is wrong, or that would lose something. The pipeline runs as before, unless that file hides
    /// or encrypts more: then it holds.
    ReloadFailed = "reload_failed" {
        title: "The changed file is not valid",
        part: Pipeline,
        lifetime: UntilEnded,
        remedy: "Correct the file and send SIGHUP. Until then the pipeline runs as before \
            or holds, and would not start again.",
    }
    /// At the last SIGHUP the file had changes of `[admin]` or `[logging]`, which [a reload
    /// cannot apply](docs/guides/production-host.md#a-changed-configuration). The warning names
    /// their keys.
    RestartNeeded = "restart_needed" {
        title: "The changed file needs a restart",
        part: Pipeline,
        lifetime: UntilEnded,
        remedy: "Restart jetsink, or undo the change and send SIGHUP.",
    }
    /// The advisory stream of a watcher was full or its advisories expired, before they were read.
    AdvisoriesEvicted = "advisories_evicted" {
        title: "Failures may have no dead letter",
        part: DeadLetters,
        lifetime: Event,
        remedy: "Look for the failed messages in the application's log, and raise the limits \
            of the advisory stream.",
    }
    /// A watched application has failed at least ten messages in the last ten minutes.
    ApplicationFails = "application_fails" {
        title: "The application fails messages",
        part: Consumer,
        lifetime: Polled,
        remedy: "Run jetsink dlq stats, and correct the application.",
    }
    /// A watched durable retries a failed message for ever.
    NoMaxDeliver = "no_max_deliver" {
        title: "The durable has no max_deliver",
        part: Consumer,
        lifetime: Renewed,
        remedy: "Run the command in the warning's text.",
    }
    /// A watched durable, or its stream, does not exist. The watcher still makes the dead letters
    /// of earlier failures.
    DurableAbsent = "durable_absent" {
        title: "The watched durable does not exist",
        part: Consumer,
        lifetime: UntilEnded,
        remedy: "Start the application, or correct the name. If the application is retired, \
            redrive or discard its dead letters, and remove the watcher's file.",
    }

    [findings]
    /// The stream's retention, limits, usage, sequences and number of consumers.
    StreamState = "stream_state", "info";
    /// The durable's backlog and position.
    DurableState = "durable_state", "info";
    /// The dead-letter stream and its limits.
    DeadLetterStream = "dead_letter_stream", "info";
    /// A check was impossible, because a permission is missing or a server does not respond. Check
    /// the server, and grant what `jetsink permissions` prints. The level is info for an optional
    /// check, such as that of a Kafka topic's settings.
    NotSeen = "not_seen", "warning or info";
    /// The user may not use a subject that jetsink [needs](docs/guides/connecting.md#permissions).
    PermissionMissing = "permission_missing", "refusal; warning if optional; info for account limits";
    /// A key is unusable on this machine, or the sink cannot start, for example because its
    /// directory or its ledger belongs to another pipeline. Without `--connect`, an unusable key is
    /// only a warning.
    CannotStart = "cannot_start", "refusal";
    /// JetStream is off, on the server or for the account.
    JetStreamOff = "jetstream_off", "refusal";
    /// JetStream does not respond: it is off, its servers are down, or `nats.domain` or
    /// `nats.api_prefix` is wrong.
    JetStreamSilent = "jetstream_silent", "refusal";
    /// The [imported JetStream API](docs/guides/connecting.md#jetstream-of-another-account) allows
    /// only one response per request.
    AnsweredOnce = "answered_once", "refusal";
    /// The account has used 80 % of a limit.
    AccountNearlyFull = "account_nearly_full", "warning";
    /// The account's limits and usage.
    AccountState = "account_state", "info";
    /// `consumer.stream` does not exist.
    StreamMissing = "stream_missing", "refusal; warning for a watcher";
    /// A file-backed stream's sequences reach 2^63. The server confirms such messages and delivers
    /// none.
    SequenceTooHigh = "sequence_too_high", "refusal";
    /// The durable does not exist and jetsink [may not create
    /// it](docs/guides/consumers.md#when-the-daemon-starts), or it [has
    /// vanished](docs/guides/consumers.md#a-durable-that-has-vanished).
    DurableMissing = "durable_missing", "refusal; warning for a watcher, or while the database is down";
    /// A new durable would deliver [restored
    /// messages](docs/guides/restore.md#replacing-a-lost-stream) whose originals the destination
    /// has, or may have.
    RestoredMessages = "restored_messages", "refusal";
    /// The daemon will create the durable.
    DurableToBeCreated = "durable_to_be_created", "info";
    /// The daemon will change the durable at startup (`consumer.apply`).
    DurableToBeChanged = "durable_to_be_changed", "info";
    /// The server would refuse the durable, ignore part of it, or delete it when idle.
    DurableRefused = "durable_refused", "refusal";
    /// Another [domain](docs/guides/connecting.md#domains-and-leaf-nodes) has a stream and a
    /// durable of the same names, and acknowledgements would settle its messages.
    DurableNamesake = "durable_namesake", "refusal";
    /// The durable [differs from the
    /// configuration](docs/guides/consumers.md#changing-the-settings), or jetsink cannot use it: a
    /// push consumer, another ack policy, headers only. `jetsink consumer plan` shows the
    /// differences.
    DurableDiffers = "durable_differs", "refusal";
    /// With this server, stream or durable, [`ack_policy =
    /// "all"`](docs/guides/consumers.md#less-work-for-the-server) could lose messages.
    AckAllRefused = "ack_all_refused", "refusal";
    /// The stream is fed by a stream of the MQTT gateway. Use a [stream of your
    /// own](docs/guides/mqtt.md).
    MqttStream = "mqtt_stream", "refusal";
    /// The stream mirrors another, so its messages have other idempotency keys than in the origin. Read
    /// either the origin or the mirror, not both.
    StreamIsMirror = "stream_is_mirror", "info";
    /// The stream copies other streams. A message that is copied twice becomes two records.
    StreamHasSources = "stream_has_sources", "info";
    /// The stream changes subjects. Checks and records see the new subject.
    SubjectTransform = "subject_transform", "info";
    /// The stream changes subjects that signatures cover, so signed messages are rejected. Remove
    /// the stream's subject transform, or use it only to prepend the number of a
    /// [partition](docs/guides/scaling.md#partitions).
    SignedSubjectChanged = "signed_subject_changed", "warning";
    /// Describes how the stream assigns messages to
    /// [partitions](docs/guides/scaling.md#partitions). The level is refusal if its subject
    /// transform is missing or does not match `consumer.partitions.count`.
    PartitionTransform = "partition_transform", "refusal or info";
    /// Says whether stored messages or subjects [belong to no
    /// partition](docs/guides/scaling.md#messages-outside-the-partitions), and warns if so. Only
    /// `check` reports this, and it reads at most 500,000 subjects.
    OutsidePartitions = "outside_partitions", "warning or info";
    /// After [`count` was lowered](docs/guides/scaling.md#choose-and-change-the-numbers), a
    /// leftover durable has messages that no daemon stores.
    PartitionLeftOver = "partition_left_over", "warning";
    /// The interest stream has no consumer, so it discards published messages.
    InterestWithoutConsumer = "interest_without_consumer", "warning";
    /// The durable is the interest stream's only consumer. Never delete it while there are
    /// producers.
    InterestSoleConsumer = "interest_sole_consumer", "info";
    /// The durable is new, so it has missed the earlier messages of the interest stream.
    InterestNewDurable = "interest_new_durable", "warning";
    /// The interest stream discards the messages that match no consumer's filter.
    InterestSubjectUnwanted = "interest_subject_unwanted", "warning; info if it may be intended";
    /// The interest stream still holds messages that exceeded `max_deliver` and will not be
    /// delivered again.
    InterestExhausted = "interest_exhausted", "warning";
    /// Another consumer does not settle its messages, so the interest stream cannot delete them.
    StalledConsumer = "stalled_consumer", "warning";
    /// Messages that exceed `max_deliver` will stay on the work queue forever.
    WorkQueueMaxDeliver = "work_queue_max_deliver", "warning";
    /// The work queue still holds messages that exceeded `max_deliver` and will not be delivered
    /// again.
    WorkQueueExhausted = "work_queue_exhausted", "warning";
    /// Messages that match no consumer's filter stay on the work queue forever.
    WorkQueueSubjectUnwanted = "work_queue_subject_unwanted", "warning; info if it may be intended";
    /// Another consumer has an overlapping filter, which a [work
    /// queue](docs/guides/pipelines.md#work-queues) does not allow.
    WorkQueueOverlap = "work_queue_overlap", "refusal";
    /// The durable would acknowledge [schedules](docs/guides/consumers.md#streams-with-schedules),
    /// and the stream would delete them before they fire.
    ScheduleRemoved = "schedule_removed", "refusal";
    /// The stream has used 80 % of a limit. When it is full, it refuses publishes.
    LimitNearlyFull = "limit_nearly_full", "warning";
    /// A limit of the stream can delete unread messages. With limits retention, a limit on size is
    /// reported once unread messages fill half of it.
    UnreadAtRisk = "unread_at_risk", "warning";
    /// The stream is in memory. A restart of its servers loses unread messages.
    StreamVolatile = "stream_volatile", "warning";
    /// On a stream with limits retention, messages between the first and the last were deleted.
    DeletedGaps = "deleted_gaps", "info";
    /// The stream is sealed and accepts no messages.
    StreamSealed = "stream_sealed", "warning";
    /// The `backoff` of the durable replaces its ack wait.
    BackoffReplacesAckWait = "backoff_replaces_ack_wait", "warning";
    /// The ack wait is below a second, or a write can outlast it while `delivery.in_progress` is
    /// off.
    AckWaitTooShort = "ack_wait_too_short", "refusal or warning";
    /// The ack wait is below 100 ms, as in a Consumer resource of NACK without `ackWait`. The
    /// daemon pulls nothing and is not ready until you raise the ack wait.
    AckWaitUnusable = "ack_wait_unusable", "refusal";
    /// Full batches and parked messages do not fit into `max_ack_pending`, so jetsink uses fewer or
    /// smaller batches.
    MaxAckPendingTooSmall = "max_ack_pending_too_small", "warning; info if only defaults are affected";
    /// `max_ack_pending` is reached, so the server delivers nothing new.
    AckPendingAtLimit = "ack_pending_at_limit", "warning";
    /// The server may give up on a message before jetsink publishes its dead letter.
    MaxDeliverTooSmall = "max_deliver_too_small", "warning";
    /// The durable has a `max_deliver`, and no stream captures its advisories, so jetsink does not
    /// learn when the server gives up on a message.
    MaxDeliverUnwatched = "max_deliver_unwatched", "warning";
    /// The durable's `max_bytes`, `max_batch`, `max_waiting` or `max_expires` is below what pulls
    /// need. Messages above `max_bytes` become dead letters with the reason `message_too_large`.
    PullLimit = "pull_limit", "refusal or warning; info if only defaults are affected";
    /// The configured `delivery.batch_bytes` is smaller than the server's largest message. Such a
    /// message is pulled alone, which is slower. Before nats-server 2.10.16, jetsink instead sizes
    /// its pulls and its memory for that message.
    BatchBytesTooSmall = "batch_bytes_too_small", "info";
    /// The durable delivers stored messages as slowly as they were published.
    ReplayOriginal = "replay_original", "warning";
    /// The durable keeps its position in memory, and a restart of its servers loses the position.
    DurableVolatile = "durable_volatile", "warning";
    /// The durable delivers no payloads, as `consumer.headers_only` expects.
    HeadersOnly = "headers_only", "info";
    /// The durable has an inactive threshold, so the server deletes the durable when no client
    /// pulls for that long. `jetsink consumer apply` removes the threshold, unless the stream's
    /// `consumer_limits` impose it.
    InactiveThreshold = "inactive_threshold", "warning";
    /// A filter matches none of the stream's subjects.
    FilterOutsideStream = "filter_outside_stream", "warning";
    /// A filter matches no stored message, and the durable has delivered nothing.
    FilterUnmatched = "filter_unmatched", "warning";
    /// The subject of a rule is outside the stream's subjects or the durable's filters. Info for a
    /// rule of a shared file that can be [meant for other
    /// pipelines](docs/guides/transform.md#mistakes-in-the-configuration).
    RuleUnreachable = "rule_unreachable", "warning or info";
    /// A rule hides values, but the pipeline can also receive messages that match no transform rule.
    /// [Add a last rule](docs/reference/refusals.md#subjects-without-a-rule) without `subject` and
    /// `when`. Or a step [takes a value past its mask](docs/guides/transform.md#masks-and-other-steps).
    SubjectUnmasked = "subject_unmasked", "refusal";
    /// A rule encrypts payloads, but the pipeline can also receive subjects that match no encryption
    /// rule. [Add a last rule](docs/reference/refusals.md#subjects-without-a-rule) without `subject`.
    SubjectUnencrypted = "subject_unencrypted", "refusal";
    /// A field path names a field that the Protobuf schema lacks.
    PathNotInSchema = "path_not_in_schema", "warning";
    /// An expression compares a value with a literal of another type, or an enum with a name that
    /// it lacks. Correct the [expression](docs/reference/expressions.md).
    ComparisonImpossible = "comparison_impossible", "warning";
    /// An [expression](docs/reference/expressions.md) divides values of the message without
    /// choosing between integer and floating-point division, or has a format or a replacement in
    /// the syntax of another language.
    ExpressionDoubtful = "expression_doubtful", "warning";
    /// The results of trying the rules and field paths on [recent
    /// messages](docs/guides/transform.md#before-the-start).
    Sample = "sample", "info";
    /// A rule or path matches no recent message, all recent messages are skipped or rejected, or a
    /// mask misses a key that differs only in case. Correct the rule, unless it is for rare
    /// messages.
    SampleMismatch = "sample_mismatch", "info";
    /// No message could be read, so rules and paths were not tried. Publish a message, or grant the
    /// permission to read the stream.
    SampleMissing = "sample_missing", "info";
    /// The pipeline would [lose something](docs/guides/changes.md) that its durable has recorded,
    /// such as a mask, encryption or its destination, or a rule of a shared file.
    PipelineChanged = "pipeline_changed", "refusal";
    /// The durable is new, and would [send or apply messages
    /// again](docs/reference/refusals.md#a-new-durable) that an earlier durable has delivered.
    EffectsRepeated = "effects_repeated", "refusal";
    /// The durable is new, and its directory has segments of the stream without their index, so it
    /// would [store those messages again](docs/guides/file-sink.md#moving-an-archive).
    SegmentsUnindexed = "segments_unindexed", "refusal";
    /// The durable is new, and its bucket or directory has the stream's messages in another format,
    /// or in files in which jetsink [cannot recognize them](docs/guides/object-storage.md#each-message-once).
    ForeignFiles = "foreign_files", "refusal";
    /// The MQTT sink publishes to the gateway of its own server, with topics that [return to the
    /// source stream](docs/guides/mqtt.md#topics).
    GatewayLoop = "gateway_loop", "refusal";
    /// The directory or the database file is unused, and [its
    /// disk](docs/guides/file-sink.md#a-disk-of-its-own) is no longer mounted. The daemon holds.
    DirectoryUnused = "directory_unused", "refusal";
    /// The ledger lacks acknowledged messages, as after a restore of the database. The daemon
    /// [holds](docs/guides/changes.md#holds).
    LedgerBehind = "ledger_behind", "refusal";
    /// The stream of the [nats sink](docs/guides/nats-sink.md) is missing, accepts no messages, can
    /// lose messages, does not capture all subjects, or feeds the copies back into the pipeline.
    SinkStream = "sink_stream", "refusal or warning";
    /// The [table](docs/guides/tables.md) lacks a column, an index or a privilege, or could lose or
    /// merge rows, change values, or miss deletes. The finding has the SQL to run, if any. This
    /// code also covers columns that jetsink will add, a Parquet column whose type has changed, and
    /// an Elasticsearch alias without a write index.
    SinkTable = "sink_table", "refusal, warning or info";
    /// SQL that only some users of a table want: to hide or remove its deleted rows, or to move a
    /// sequence that the messages bypass. The daemon logs it only at the level `debug`.
    OptionalSql = "optional_sql", "info";
    /// PostgreSQL can [round or truncate](docs/reference/ledger.md#numeric-types) a result of a
    /// statement in `sql`. The finding names the parameter, and the casts that settle the result.
    /// The daemon logs it as a warning.
    ParameterType = "parameter_type", "info";
    /// The user of a [database replica](docs/reference/replica.md#triggers-and-foreign-keys) in MySQL lacks the
    /// privilege `TRIGGER`, so jetsink cannot see the copy's triggers. The finding has the `GRANT`.
    TriggersUnseen = "triggers_unseen", "info";
    /// The [index](docs/guides/elasticsearch-sink.md#indices) is missing or unreadable, does not
    /// sync its writes, or has an unsuitable mapping.
    SinkIndex = "sink_index", "warning or info";
    /// The index has jetsink's mapping for full records, so
    /// [plain documents](docs/guides/elasticsearch-sink.md#the-newest-message-of-each-key) cannot be searched
    /// there. With `--key`, `run` and `init` refuse that index.
    IndexOfRecords = "index_of_records", "info";
    /// A topic of the [kafka sink](docs/guides/kafka-sink.md#topics), or its journal, would refuse
    /// records or can lose them.
    SinkTopic = "sink_topic", "refusal, warning or info";
    /// Says whether the [storage bucket](docs/guides/object-storage.md#credentials) or
    /// [Kafka](docs/guides/kafka-sink.md#each-message-once) gets each message once or at least
    /// once. The level is warning if jetsink may not read the bucket; grant the permissions to get
    /// and list objects.
    SinkGuarantee = "sink_guarantee", "warning or info";
    /// A message can be redelivered after the [duplicate
    /// window](docs/guides/nats-sink.md#each-message-once) of the sink's stream has ended, and is
    /// then stored twice.
    SinkForgetsSoon = "sink_forgets_soon", "warning";
    /// The stream's leader has a [retention
    /// bug](docs/internals/architecture.md#versions-that-lose-or-keep-messages-wrongly) that
    /// affects this stream.
    ServerRetentionBug = "server_retention_bug", "warning";
    /// jetsink cannot [watch](docs/guides/watcher.md) the durable: its ack policy is not `explicit`,
    /// or it belongs to a pipeline of jetsink.
    WatchRefused = "watch_refused", "refusal";
    /// A limitation applies to a [watched durable](docs/guides/watcher.md): it has no
    /// `max_deliver`, its stream can delete a terminated message before jetsink copies it, or a
    /// redrive also reaches other consumers.
    WatchLimit = "watch_limit", "warning or info";
    /// A watched stream has durables without a [watcher](docs/guides/watcher.md). To add them, run
    /// `jetsink init --watch '*'` and `jetsink dlq init`.
    DurableUnwatched = "durable_unwatched", "info";
    /// No stream captures the dead-letter subject, or `dead_letter.stream` does not exist.
    DeadLetterStreamMissing = "dead_letter_stream_missing", "refusal";
    /// The dead-letter stream would not confirm or keep dead letters, is not the expected one, or
    /// delivers them back to jetsink.
    DeadLetterStreamRefused = "dead_letter_stream_refused", "refusal";
    /// The stream deletes settled messages, and dead letters omit the payload (a refusal), the
    /// headers, or a signature that a redrive needs. A daemon also warns at the first letter with a
    /// redacted header, if a limit or the settlement will remove the original.
    DeadLetterOnlyCopy = "dead_letter_only_copy", "refusal or warning";
    /// The transform hides values that dead letters would show, and `dead_letter.include_payload`
    /// is not set.
    DeadLetterUnmasked = "dead_letter_unmasked", "refusal";
    /// The transform skips messages with `keep` or `where`, and the stream deletes settled messages
    /// or cannot be read.
    SkipOnlyCopy = "skip_only_copy", "refusal";
    /// A limit of the dead-letter stream would delete old dead letters, so jetsink uses only 80 % of it.
    DeadLetterDiscarded = "dead_letter_discarded", "warning";
    /// The dead-letter stream is a work queue: acknowledging a dead letter deletes it.
    DeadLetterWorkQueue = "dead_letter_work_queue", "warning";
    /// The dead-letter stream is in memory, or flushes asynchronously, so a crash of its server can
    /// lose dead letters. One in memory is refused beside a stream on disk.
    DeadLetterVolatile = "dead_letter_volatile", "refusal or warning";
    /// The dead-letter stream has fewer replicas than the source stream, so a lost disk can lose
    /// dead letters.
    DeadLetterReplicas = "dead_letter_replicas", "warning";
    /// `max_msg_size` of the dead-letter stream is below the server's `max_payload`, so a large
    /// dead letter is split or loses its payload.
    DeadLetterTooLarge = "dead_letter_too_large", "warning";
    /// The duplicate window is below twice the ack wait plus 30 s, so a crash can store a dead
    /// letter twice.
    DeadLetterDuplicateWindow = "dead_letter_duplicate_window", "warning";
    /// The dead-letter stream has used 80 % of a limit. Redrive or discard [dead
    /// letters](docs/guides/dead-letters.md), or raise the limit.
    DeadLetterNearlyFull = "dead_letter_nearly_full", "warning";
    /// The [connections](docs/guides/pipelines.md#connections) that a pipeline directory needs. It is a
    /// warning if none would stay free.
    ConnectionLimit = "connection_limit", "warning or info";
    /// Streams or subjects have no file in a pipeline directory that `jetsink init` has written. To store
    /// them, [run it again](docs/guides/all-at-once.md#a-second-run).
    PipelineMissing = "pipeline_missing", "info";
}
