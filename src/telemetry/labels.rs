//! The labels of metrics. Their values come from closed sets, so the number of series is bounded.

use jetsink_base::closed_set;
use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_diagnostics::{NotReady, Warning};

use super::measures::Label;

closed_set! {
    /// Why a dead letter is not confirmed.
    pub enum PublishFailure {
        /// The configuration names no dead-letter subject.
        NotConfigured = "not_configured",
        /// No stream captures the subject, or there is no connection.
        Unavailable = "unavailable",
        /// The stream refused the dead letter.
        Refused = "refused",
        /// No response came in time.
        Unconfirmed = "unconfirmed",
        /// The dead letter is larger than the server or the stream allows.
        TooLarge = "too_large",
        /// The message is a dead letter that has come back several times.
        ComesBack = "comes_back",
    }
}

closed_set! {
    /// What a status message of the server says about a pull.
    pub enum PullStatus {
        /// 100: idle heartbeat.
        IdleHeartbeat = "idle_heartbeat",
        /// 400: bad request.
        BadRequest = "bad_request",
        /// 404: no messages.
        NoMessages = "no_messages",
        /// 408: the pull has expired.
        Expired = "expired",
        /// 409: the bytes of the pull are used up.
        BatchCompleted = "batch_completed",
        /// 409: the consumer or its stream is deleted.
        ConsumerDeleted = "consumer_deleted",
        /// 409: the consumer is a push consumer.
        PushBased = "push_based",
        /// 409: the next message is larger than the bytes that the pull asks for.
        MessageTooLarge = "message_too_large",
        /// 409: too many pulls wait.
        TooManyWaiting = "too_many_waiting",
        /// 409: the pull asks for more than the consumer allows.
        LimitExceeded = "limit_exceeded",
        /// 409: the consumer has a new leader.
        LeadershipChange = "leadership_change",
        /// 409: the server shuts down.
        ServerShutdown = "server_shutdown",
        /// 423: another client has the pin.
        PinMismatch = "pin_mismatch",
        /// 503: nothing answers for the consumer.
        NoResponders = "no_responders",
        /// Any other status.
        Other = "other",
    }
}

closed_set! {
    /// What became of an advisory.
    pub enum AdvisoryOutcome {
        /// The loop has the message and will publish its dead letter.
        HandedOver = "handed_over",
        /// The message is gone. The loop will record the loss.
        Lost = "lost",
        /// This daemon has settled the message.
        Settled = "settled",
        /// The advisory is about an earlier durable of the same name. The present durable delivers the message again.
        Superseded = "superseded",
        /// The state of the durable contradicts the advisory.
        NotBelieved = "not_believed",
        /// The text is not an advisory.
        Malformed = "malformed",
        /// The advisory is of another kind, or about another durable.
        Ignored = "ignored",
        /// jetsink cannot judge the advisory now. The server will deliver it again.
        Postponed = "postponed",
        /// The stream has replaced the unsettled value of a key with a newer one.
        KeysOverwritten = "keys_overwritten",
    }
}

closed_set! {
    /// The result of reading the configuration again.
    pub enum Reload {
        /// The new checks are in use.
        Succeeded = "succeeded",
        /// The old checks stay in use.
        Failed = "failed",
    }
}

closed_set! {
    /// A limit of a stream or of the account.
    pub enum StreamLimit {
        /// `max_msgs`.
        Messages = "messages",
        /// `max_bytes`.
        Bytes = "bytes",
        /// `max_msgs` of the dead-letter stream.
        DeadLetterMessages = "dead_letter_messages",
        /// `max_bytes` of the dead-letter stream.
        DeadLetterBytes = "dead_letter_bytes",
        /// The storage of the account, in files or in memory as the stream.
        AccountBytes = "account_bytes",
    }
}

closed_set! {
    /// Why nothing is pulled.
    pub enum Pause {
        /// The sink is down, or jetsink probes it before it pulls.
        ProbingSink = "sink_down",
        /// jetsink stops.
        Stopping = "stopping",
        /// The server does not confirm acknowledgements.
        AcksUnconfirmed = "acks_unconfirmed",
        /// Rejected messages hold permits, because the parking limit is reached.
        ParkingFull = "parking_full",
        /// The binding ends as soon as its open pulls have ended.
        BindingEnds = "binding_ends",
        /// Too many messages were rejected, and no trial runs.
        TooManyRejections = "too_many_rejections",
        /// A message that perhaps crashes jetsink waits to be written alone.
        Suspect = "suspect",
        /// One subject has used its share of the permits.
        LaneFull = "subject_full",
        /// jetsink has as many messages as it may: the sink is slower than the stream.
        InHandFull = "sink_busy",
    }
}

closed_set! {
    /// Why jetsink closed a batch.
    pub enum BatchEnd {
        /// The batch reached its limit of messages.
        Size = "batch_size",
        /// The batch reached its limit of bytes.
        Bytes = "batch_bytes",
        /// `delivery.linger` ended before the batch was full.
        Linger = "linger",
        /// jetsink stops.
        Stopping = "stopping",
        /// After a failure or a crash jetsink writes small batches.
        Recovery = "recovery",
    }
}

/// Makes closed sets the values of one label.
macro_rules! labels {
    ($($Set:ty = $name:literal,)*) => {$(
        impl Label for $Set {
            const NAMES: &'static [&'static str] = &[$name];

            fn all() -> Vec<Self> {
                Self::ALL.to_vec()
            }

            fn values(self) -> Vec<&'static str> {
                vec![self.as_str()]
            }
        }
    )*};
}

labels! {
    PublishFailure = "kind",
    PullStatus = "class",
    AdvisoryOutcome = "outcome",
    Reload = "outcome",
    StreamLimit = "limit",
    Pause = "cause",
    BatchEnd = "closed_by",
    NotReady = "reason",
    Warning = "warning",
}

/// What a policy that only warns would reject. The series of the usual reasons exist from the start.
impl Label for ReasonCode {
    const NAMES: &'static [&'static str] = &["reason"];

    fn all() -> Vec<Self> {
        Self::ALL
            .iter()
            .copied()
            .filter(|reason| usual_stage(*reason) == Stage::Policy)
            .collect()
    }

    fn values(self) -> Vec<&'static str> {
        vec![self.as_str()]
    }
}

/// A rejection. The series of each reason exists from the start for its usual stage.
impl Label for (Stage, ReasonCode) {
    const NAMES: &'static [&'static str] = &["stage", "reason"];

    fn all() -> Vec<Self> {
        ReasonCode::ALL
            .iter()
            .map(|reason| (usual_stage(*reason), *reason))
            .collect()
    }

    fn values(self) -> Vec<&'static str> {
        vec![self.0.as_str(), self.1.as_str()]
    }
}

/// The usual stage of a reason code. The codes are declared stage by stage, so the last code of each stage is enough to know.
fn usual_stage(reason: ReasonCode) -> Stage {
    let last_of_stage = [
        (
            ReasonCode::SubjectNotCoveredByAuthenticityPolicy,
            Stage::Authenticity,
        ),
        (ReasonCode::NormalizedRecordTooLarge, Stage::Size),
        (ReasonCode::SubjectNotCoveredByPolicy, Stage::Policy),
        (ReasonCode::EncryptionFailed, Stage::Transform),
        (ReasonCode::SinkRefused, Stage::Sink),
    ];
    last_of_stage
        .iter()
        .find(|(last, _)| reason <= *last)
        .map_or(Stage::Delivery, |(_, stage)| *stage)
}

impl PullStatus {
    /// Whether the pull has ended.
    #[must_use]
    pub const fn ends_pull(self) -> bool {
        !matches!(self, Self::IdleHeartbeat)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_distinct<L: Label>() {
        let mut values: Vec<_> = L::all().into_iter().map(Label::values).collect();
        assert!(values.iter().all(|values| values.len() == L::NAMES.len()));
        let count = values.len();
        values.sort_unstable();
        values.dedup();
        assert_eq!(values.len(), count);
    }

    #[test]
    fn labels_are_distinct() {
        assert_distinct::<Reload>();
        assert_distinct::<StreamLimit>();
        assert_distinct::<AdvisoryOutcome>();
        assert_distinct::<ReasonCode>();
        assert_distinct::<PublishFailure>();
        assert_distinct::<PullStatus>();
        assert_distinct::<NotReady>();
        assert_distinct::<Pause>();
        assert_distinct::<BatchEnd>();
        assert_distinct::<Warning>();
        assert_distinct::<(Stage, ReasonCode)>();
    }

    #[test]
    fn a_stage_begins_and_ends_with_these_reasons() {
        for (first, last, stage) in [
            (
                ReasonCode::AlgorithmHeaderMissing,
                ReasonCode::SubjectNotCoveredByAuthenticityPolicy,
                Stage::Authenticity,
            ),
            (
                ReasonCode::PayloadTooLarge,
                ReasonCode::NormalizedRecordTooLarge,
                Stage::Size,
            ),
            (
                ReasonCode::PriorityRequired,
                ReasonCode::SubjectNotCoveredByPolicy,
                Stage::Policy,
            ),
            (
                ReasonCode::DecodeFailed,
                ReasonCode::EncryptionFailed,
                Stage::Transform,
            ),
            (
                ReasonCode::PayloadNotJson,
                ReasonCode::SinkRefused,
                Stage::Sink,
            ),
            (
                ReasonCode::AttemptsExhausted,
                ReasonCode::MessageLost,
                Stage::Delivery,
            ),
        ] {
            assert_eq!(
                [usual_stage(first), usual_stage(last)],
                [stage; 2],
                "{first} to {last}"
            );
        }
    }
}
