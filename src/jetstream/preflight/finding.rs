//! A finding: what was seen, and the remedy.

use std::fmt;

use crate::base::closed_set::closed_set;

closed_set! {
    /// How serious a finding is.
    pub enum Level {
        /// For information: nothing has to be done.
        Info = "info",
        /// The daemon works, but it can lose or repeat messages, or stop.
        Warning = "warning",
        /// The daemon must not run.
        Refusal = "refusal",
    }
}

closed_set! {
    /// What was found: a closed set with stable texts (docs/reference/findings.md).
    pub enum Code {
        /// Retention, limits and what the stream holds.
        StreamState = "stream_state",
        /// The settings of the durable, and its position in the stream.
        DurableState = "durable_state",
        /// Which stream keeps dead letters, and its limits.
        DeadLetterStream = "dead_letter_stream",
        /// jetsink could not read something at the server, so findings can be missing.
        NotSeen = "not_seen",
        /// The destination of the sink does not work now.
        SinkDown = "sink_down",
        /// A permission that the daemon needs, or that tells more, is denied.
        PermissionMissing = "permission_missing",
        /// Something on this machine keeps the daemon from starting.
        CannotStart = "cannot_start",
        /// JetStream is off, or not enabled for the account.
        JetStreamOff = "jetstream_off",
        /// Nobody answers for JetStream.
        JetStreamSilent = "jetstream_silent",
        /// The JetStream API gives one answer to each request.
        AnsweredOnce = "answered_once",
        /// A limit of the account is nearly reached.
        AccountNearlyFull = "account_nearly_full",
        /// What the account uses of its limits.
        AccountState = "account_state",
        /// The stream does not exist.
        StreamMissing = "stream_missing",
        /// The sequences of the stream are too high for the server.
        SequenceTooHigh = "sequence_too_high",
        /// The durable does not exist, and the file does not let it be created.
        DurableMissing = "durable_missing",
        /// A new durable would deliver restored messages whose originals the destination has.
        RestoredMessages = "restored_messages",
        /// The durable does not exist and will be created.
        DurableToBeCreated = "durable_to_be_created",
        /// The durable is not what the file says, and will be changed.
        DurableToBeChanged = "durable_to_be_changed",
        /// The server would refuse the durable that the file asks for, or make another one.
        DurableRefused = "durable_refused",
        /// Acknowledgements would reach a durable of the same names in the account's own JetStream.
        DurableNamesake = "durable_namesake",
        /// The durable differs from the file, or jetsink cannot use it.
        DurableDiffers = "durable_differs",
        /// With this server, stream or durable, `ack_policy = "all"` could lose messages.
        AckAllRefused = "ack_all_refused",
        /// A stream of the MQTT gateway.
        MqttStream = "mqtt_stream",
        /// The stream is a mirror.
        StreamIsMirror = "stream_is_mirror",
        /// The stream takes messages from other streams.
        StreamHasSources = "stream_has_sources",
        /// Subjects are rewritten on their way into the stream.
        SubjectTransform = "subject_transform",
        /// A transform changes subjects that signatures cover.
        SignedSubjectChanged = "signed_subject_changed",
        /// Whether the stream's transform makes the partitions of the configuration.
        PartitionTransform = "partition_transform",
        /// Messages or subjects that belong to no partition.
        OutsidePartitions = "outside_partitions",
        /// The durable of a partition beyond `consumer.partitions.count` has messages left.
        PartitionLeftOver = "partition_left_over",
        /// Interest retention and no consumer: publishes succeed and vanish.
        InterestWithoutConsumer = "interest_without_consumer",
        /// Interest retention, and this durable is the only consumer.
        InterestSoleConsumer = "interest_sole_consumer",
        /// Interest retention and a new durable: what was published before is gone.
        InterestNewDurable = "interest_new_durable",
        /// Interest retention and a subject that no consumer filters: publishes succeed and vanish.
        InterestSubjectUnwanted = "interest_subject_unwanted",
        /// Messages of an interest stream that no consumer will ever deliver.
        InterestExhausted = "interest_exhausted",
        /// Another consumer keeps an interest stream from freeing anything.
        StalledConsumer = "stalled_consumer",
        /// A work-queue stream and a limit on deliveries: a message that exceeds it stays for ever.
        WorkQueueMaxDeliver = "work_queue_max_deliver",
        /// Messages of a work-queue stream that no consumer will ever deliver.
        WorkQueueExhausted = "work_queue_exhausted",
        /// A subject of a work-queue stream that no consumer filters: its messages stay for ever.
        WorkQueueSubjectUnwanted = "work_queue_subject_unwanted",
        /// The durable's filter overlaps with another consumer's on a work-queue stream.
        WorkQueueOverlap = "work_queue_overlap",
        /// The durable would acknowledge schedules, and the stream delete them.
        ScheduleRemoved = "schedule_removed",
        /// A limit is nearly reached, and publishes will be refused.
        LimitNearlyFull = "limit_nearly_full",
        /// A limit can remove messages that were not read.
        UnreadAtRisk = "unread_at_risk",
        /// The stream keeps its messages in memory.
        StreamVolatile = "stream_volatile",
        /// Messages between the first and the last were deleted.
        DeletedGaps = "deleted_gaps",
        /// The stream is sealed.
        StreamSealed = "stream_sealed",
        /// The back-off list replaces the ack wait.
        BackoffReplacesAckWait = "backoff_replaces_ack_wait",
        /// The ack wait is too short for the write path.
        AckWaitTooShort = "ack_wait_too_short",
        /// `max_ack_pending` is below what the batches need.
        MaxAckPendingTooSmall = "max_ack_pending_too_small",
        /// Deliveries that are not settled have reached `max_ack_pending`.
        AckPendingAtLimit = "ack_pending_at_limit",
        /// `max_deliver` is not above `delivery.crash_limit` and `delivery.max_attempts`.
        MaxDeliverTooSmall = "max_deliver_too_small",
        /// `max_deliver` is finite, and no stream captures what the server gives up on.
        MaxDeliverUnwatched = "max_deliver_unwatched",
        /// jetsink cannot read the advisories, so it does not learn which messages exceeded `max_deliver`.
        AdvisoriesUnread = "advisories_unread",
        /// A limit of the durable on pulls.
        PullLimit = "pull_limit",
        /// A batch has no room for the largest message.
        BatchBytesTooSmall = "batch_bytes_too_small",
        /// Messages come as slowly as they were published.
        ReplayOriginal = "replay_original",
        /// The durable keeps its position in memory.
        DurableVolatile = "durable_volatile",
        /// The durable leaves bodies out.
        HeadersOnly = "headers_only",
        /// The server deletes the durable when nobody pulls.
        InactiveThreshold = "inactive_threshold",
        /// A filter that matches no subject of the stream.
        FilterOutsideStream = "filter_outside_stream",
        /// A filter that no stored message matches, on a durable that has delivered nothing.
        FilterUnmatched = "filter_unmatched",
        /// The subject of a rule is outside the stream's subjects or the durable's filters.
        RuleUnreachable = "rule_unreachable",
        /// The transform hides values, but some subjects match none of its rules.
        SubjectUnmasked = "subject_unmasked",
        /// The Protobuf schema has no field for a path.
        PathNotInSchema = "path_not_in_schema",
        /// An expression compares values that can never be equal.
        ComparisonImpossible = "comparison_impossible",
        /// An expression is valid, but probably does not do what it seems to.
        ExpressionDoubtful = "expression_doubtful",
        /// What the rules and paths do with a sample of the stream.
        Sample = "sample",
        /// A rule or path does not fit the sample.
        SampleMismatch = "sample_mismatch",
        /// The rules and paths were not tried, since no message could be read.
        SampleMissing = "sample_missing",
        /// The durable is paused.
        DurablePaused = "durable_paused",
        /// The durable stands after the last message of its stream, so new messages are skipped.
        DurableAhead = "durable_ahead",
        /// The durable has settled messages, and the table, index or topic is new.
        DestinationNew = "destination_new",
        /// The durable has settled messages, and nothing was ever written to the sink's directory.
        DirectoryUnused = "directory_unused",
        /// The stream of the nats sink cannot keep messages, can lose them, or does not capture their subjects.
        SinkStream = "sink_stream",
        /// The table of a database lacks something, or jetsink may not write into it; or a column of Parquet objects has changed its type.
        SinkTable = "sink_table",
        /// The index of a search cluster is missing, can lose writes, or has a mapping that can fill up.
        SinkIndex = "sink_index",
        /// A topic of the kafka sink can lose records, or would refuse them.
        SinkTopic = "sink_topic",
        /// Whether the destination gets each message once, or at least once.
        SinkGuarantee = "sink_guarantee",
        /// A message can come again after the destination has forgotten that it was stored.
        SinkForgetsSoon = "sink_forgets_soon",
        /// The server version has a fault that loses or keeps messages of such a stream wrongly.
        ServerRetentionBug = "server_retention_bug",
        /// Rejected messages have nowhere to go.
        DeadLetterNotConfigured = "dead_letter_not_configured",
        /// No stream captures the subject of dead letters.
        DeadLetterStreamMissing = "dead_letter_stream_missing",
        /// The dead-letter stream would lose dead letters, or the durable would receive them again.
        DeadLetterStreamRefused = "dead_letter_stream_refused",
        /// Dead letters leave out what the source stream does not keep.
        DeadLetterOnlyCopy = "dead_letter_only_copy",
        /// A transform skips messages that the source stream does not keep.
        SkipOnlyCopy = "skip_only_copy",
        /// The dead-letter stream can discard dead letters.
        DeadLetterDiscarded = "dead_letter_discarded",
        /// The dead-letter stream is a work queue.
        DeadLetterWorkQueue = "dead_letter_work_queue",
        /// A restart of its server can lose dead letters that the stream confirmed.
        DeadLetterVolatile = "dead_letter_volatile",
        /// The dead-letter stream has fewer replicas than the stream of the originals.
        DeadLetterReplicas = "dead_letter_replicas",
        /// The dead-letter stream does not take the largest messages.
        DeadLetterTooLarge = "dead_letter_too_large",
        /// A crash can store a dead letter twice.
        DeadLetterDuplicateWindow = "dead_letter_duplicate_window",
        /// The dead-letter stream is nearly full.
        DeadLetterNearlyFull = "dead_letter_nearly_full",
    }
}

/// One finding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// What it is.
    pub code: Code,
    /// How bad it is.
    pub level: Level,
    /// What was seen, with its figures.
    pub seen: String,
    /// What to do; empty where nothing is to be done.
    pub remedy: String,
}

impl Finding {
    /// For information: nothing has to be done.
    pub fn info(code: Code, seen: impl Into<String>) -> Self {
        Self {
            code,
            level: Level::Info,
            seen: seen.into(),
            remedy: String::new(),
        }
    }

    /// The daemon works, but it can lose or repeat messages, or stop.
    pub fn warning(code: Code, seen: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            code,
            level: Level::Warning,
            seen: seen.into(),
            remedy: remedy.into(),
        }
    }

    /// The daemon must not run.
    pub fn refusal(code: Code, seen: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            code,
            level: Level::Refusal,
            seen: seen.into(),
            remedy: remedy.into(),
        }
    }

    /// Whether the daemon refuses to start. It does so where a person must change something. Where servers may return or a
    /// permission may be granted, it waits and is not ready.
    #[must_use]
    pub const fn ends_the_daemon(&self) -> bool {
        matches!(self.level, Level::Refusal)
            && !matches!(self.code, Code::JetStreamSilent | Code::PermissionMissing)
    }

    /// The text and the remedy, in one line.
    #[must_use]
    pub fn text(&self) -> String {
        let joined = if self.remedy.is_empty() {
            self.seen.clone()
        } else {
            format!("{}; {}", self.seen, self.remedy)
        };
        joined.replace('\n', "; ")
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} {}: {}",
            self.level.as_str(),
            self.code.as_str(),
            self.text()
        )
    }
}
