//! What the code of a reason or a warning means in a few words, and where in the pipeline it is.

use crate::telemetry::{NotReady, Warning};

/// A stage on the way of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Stream,
    Consumer,
    Checks,
    Sink,
    DeadLetters,
}

/// The meaning of a code.
#[derive(Clone, Copy, Debug)]
pub(super) struct Symptom {
    pub(super) title: &'static str,
    /// `None`: it concerns the whole pipeline.
    pub(super) part: Option<Part>,
}

impl Symptom {
    /// `None` for a code of a newer daemon.
    pub(super) fn of(code: &str) -> Option<Self> {
        let reason = NotReady::ALL.iter().find(|known| known.as_str() == code);
        let warning = Warning::ALL.iter().find(|known| known.as_str() == code);
        let (title, part) = reason
            .map(|reason| of_reason(*reason))
            .or_else(|| warning.map(|warning| of_warning(*warning)))?;
        Some(Self { title, part })
    }
}

const fn of_reason(reason: NotReady) -> (&'static str, Option<Part>) {
    let (title, part) = match reason {
        NotReady::Starting => return ("Starting", None),
        NotReady::Draining => return ("Stopping", None),
        NotReady::Stopped => return ("The pipeline has stopped", None),
        NotReady::NoProgress => return ("No progress", None),
        NotReady::Disconnected => ("No connection to NATS", Part::Stream),
        NotReady::ConsumerUnbound => ("The durable cannot be used", Part::Consumer),
        NotReady::ConsumerGone => ("The stream or the durable is gone", Part::Consumer),
        NotReady::NoQuorum => ("The durable has no quorum", Part::Consumer),
        NotReady::PermissionDenied => ("NATS denies a permission", Part::Consumer),
        NotReady::AcksUnconfirmed => ("Acks are not confirmed", Part::Consumer),
        NotReady::PullRefused => ("NATS refuses the pulls", Part::Consumer),
        NotReady::UndeliverableMessage => ("A message is malformed", Part::Consumer),
        NotReady::CatchingUp => ("Waiting for older messages", Part::Consumer),
        NotReady::DurableAhead => ("The durable is ahead of its stream", Part::Consumer),
        NotReady::TooManyRejections => ("Too many messages are rejected", Part::Checks),
        NotReady::SinkDown => ("The sink is down", Part::Sink),
        NotReady::SinkPlaceDown => ("A part of the sink is down", Part::Sink),
        NotReady::MessagesWaiting => ("Some messages keep failing", Part::Sink),
        NotReady::SinkLocked => ("Another daemon has locked the sink", Part::Sink),
        NotReady::DeadLetterUnavailable => ("Dead letters cannot be stored", Part::DeadLetters),
        NotReady::DeadLetterNotConfigured => ("No dead-letter subject is set", Part::DeadLetters),
    };
    (title, Some(part))
}

const fn of_warning(warning: Warning) -> (&'static str, Option<Part>) {
    let (title, part) = match warning {
        Warning::ReloadFailed => return ("The changed file is not valid", None),
        Warning::RestartNeeded => return ("The changed file needs a restart", None),
        Warning::EverythingSkipped => ("A rule skips every message", Part::Checks),
        Warning::RuleUnmatched => ("A rule or path matches nothing", Part::Checks),
        Warning::PublishesVanish => ("The stream discards publishes", Part::Stream),
        Warning::RemovedUnread => ("The stream removed unread messages", Part::Stream),
        Warning::DeletedInFlight => ("The stream removed messages in flight", Part::Stream),
        Warning::LimitFill => ("The stream is near a limit", Part::Stream),
        Warning::FirstSequenceStands => ("The stream keeps acknowledged messages", Part::Stream),
        Warning::StreamUnseen => ("The stream's state cannot be read", Part::Stream),
        Warning::MessagesLost => ("Messages were lost", Part::Consumer),
        Warning::MessagesExhausted => ("Messages exceeded max_deliver", Part::Consumer),
        Warning::DurablePaused => ("The durable is paused", Part::Consumer),
        Warning::DurableReset => ("The durable was reset", Part::Consumer),
        Warning::NewMessagesSkipped => ("The durable skipped new messages", Part::Consumer),
        Warning::PartitionsDiffer => ("The stream has other partitions", Part::Stream),
        Warning::DestinationNew => ("The destination lacks earlier messages", Part::Sink),
        Warning::SinkSkipsMessages => ("The sink skips remembered messages", Part::Sink),
        Warning::SinkNeedsAttention => ("The destination needs attention", Part::Sink),
        Warning::ManyRejected => ("Many messages are rejected", Part::DeadLetters),
        Warning::FallsBehind => ("The backlog grows", Part::Sink),
        Warning::DeadLettersFill => ("The dead-letter stream is nearly full", Part::DeadLetters),
    };
    (title, Some(part))
}
