//! The parts of the configuration that findings and permissions depend on.

use std::time::Duration;

use jetsink_base::value::Defaulted;

/// What the configuration asks for.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// The stream.
    pub stream: String,
    /// The durable.
    pub durable: String,
    /// The partition whose durable it is. The filters then begin with its token.
    pub partition: Option<u32>,
    /// How many partitions there are.
    pub partitions: Option<u32>,
    /// A rule verifies signatures that cover the subject.
    pub verifies_subjects: bool,
    /// The durable may be created.
    pub may_create: bool,
    /// The durable is an application's, and jetsink only watches it.
    pub watches: bool,
    /// jetsink resets the durable to the last acknowledged message (`ack_policy = "all"`).
    pub resets: bool,
    /// jetsink gives up the pin of the durable when it stops (`priority_group`).
    pub unpins: bool,
    /// jetsink does not create the durable if that could deliver messages again that the sink already has.
    pub first_run_only: bool,
    /// The settings that give way to limits of the server and the durable.
    pub defaulted: Defaulted,
    /// Subjects to which the sink publishes.
    pub sink_subjects: Vec<String>,
    /// What the sink's destination tells about earlier runs.
    pub past: DestinationHistory,
    /// The destinations that are new, such as `table orders`.
    pub new_destinations: Vec<String>,
    /// How long the destination recognizes a message that is written again; `None` = for ever, or not at all.
    pub sink_memory: Option<Duration>,
    /// The subjects that the durable has to filter; none where the file does not name them.
    pub filters: Vec<String>,
    /// `max_ack_pending` of a durable that is created, where the file does not set one.
    pub wanted_ack_pending: usize,
    /// The messages in memory while the batches have not grown.
    pub in_hand: usize,
    /// The most rejected messages that wait for the dead-letter stream, in addition.
    pub max_parked: usize,
    /// The messages of such a batch.
    pub batch_size: usize,
    /// The most bytes of a batch.
    pub batch_bytes: usize,
    /// The most batches at a time.
    pub batches: usize,
    /// The messages of a pull for such batches.
    pub pull_messages: usize,
    /// How long a pull stays open.
    pub expires: Duration,
    /// jetsink sends in-progress for messages in memory.
    pub in_progress: bool,
    /// Deadline of one write.
    pub write_timeout: Duration,
    /// The longest delay before the next try of a write.
    pub longest_retry: Duration,
    /// How long a batch that is not full waits.
    pub linger: Duration,
    /// The most attempts to write a record.
    pub max_attempts: u64,
    /// The most deliveries of a message.
    pub crash_limit: u64,
    /// Dead letters; `None` where they are not configured.
    pub dead_letters: Option<LetterPlan>,
    /// A transform can skip messages, and `transform.allow_skip_loss` is off.
    pub skips: bool,
    /// The sink stores the deletion markers of the stream as deletes.
    pub takes_markers: bool,
    /// The prefix of the JetStream API: `$JS.API`, or that of a domain or another account.
    pub api: String,
    /// Prefix of reply subjects.
    pub inbox: String,
}

/// What a sink's destination tells about earlier runs. jetsink creates a missing durable only where that cannot repeat old messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum DestinationHistory {
    /// The sink cannot tell which durable has written there, if any. Examples: a pipe, a webhook, a table with rows.
    #[default]
    Unknown,
    /// No durable has written there yet.
    New,
    /// A durable has already written there. Its stream is known by the time at which it was created.
    FedBy {
        /// When that stream was created, in nanoseconds since 1970.
        stream_created: i64,
    },
}

impl DestinationHistory {
    /// When the stream was created whose records the destination has, if it has any.
    pub const fn fed_by(&self) -> Option<i64> {
        match self {
            Self::FedBy { stream_created } => Some(*stream_created),
            Self::New | Self::Unknown => None,
        }
    }
}

/// Where dead letters go.
#[derive(Clone, Debug, Default)]
pub struct LetterPlan {
    /// Matches every subject of the dead letters.
    pub pattern: String,
    /// All subjects of the dead letters.
    pub subjects: Vec<String>,
    /// The dead-letter stream, if the configuration names one.
    pub stream: Option<String>,
    /// The advisory stream (`*` if the configuration names none) and its durable; `None` where advisories are not read.
    pub advisories: Option<(String, String)>,
    /// What a dead letter leaves out.
    pub left_out: LeftOut,
}

/// What dead letters leave out. It is lost where the source stream deletes settled messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeftOut {
    /// Dead letters leave out the body, and `allow_body_loss` is off.
    pub body: bool,
    /// Dead letters leave out the headers.
    pub headers: bool,
    /// Dead letters redact the signature, although the authenticity check needs the signature.
    pub signature: bool,
}

/// A time in nanoseconds, in words.
pub(super) fn time(nanoseconds: u64) -> String {
    format!("{:?}", Duration::from_nanos(nanoseconds))
}

/// Whether a subject can match both patterns.
pub(crate) fn overlaps(left: &str, right: &str) -> bool {
    use jetsink_base::subject::SubjectPattern;
    match (SubjectPattern::parse(left), SubjectPattern::parse(right)) {
        (Ok(left), Ok(right)) => left.overlaps(&right),
        (Err(_), _) | (_, Err(_)) => false,
    }
}

/// Whether one of the patterns matches every subject that `inner` matches.
pub(crate) fn covered(inner: &str, outer: &[String]) -> bool {
    use jetsink_base::subject::SubjectPattern;
    let Ok(inner) = SubjectPattern::parse(inner) else {
        return true;
    };
    outer
        .iter()
        .filter_map(|outer| SubjectPattern::parse(outer).ok())
        .any(|outer| outer.covers(&inner))
}
