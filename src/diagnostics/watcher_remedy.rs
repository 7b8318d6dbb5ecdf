//! The remedies that differ for a watcher, whose durable belongs to an application.

use super::{NotReady, Warning};

const START_APPLICATION: &str = "Start the application, so that it creates its durable. If it runs, \
    compare the names with nats consumer ls STREAM.";
const REMEDIES: [(&str, &str); 5] = [
    (NotReady::ConsumerUnbound.as_str(), START_APPLICATION),
    (NotReady::ConsumerGone.as_str(), START_APPLICATION),
    (
        NotReady::DeadLetterUnavailable.as_str(),
        "Create a missing stream with jetsink dlq init. Make room in a full one with jetsink dlq \
         redrive or discard, or raise its limit. The application is not held up.",
    ),
    (
        NotReady::NoProgress.as_str(),
        "Check that the NATS server responds. If it does, restart jetsink.",
    ),
    (
        Warning::MessagesLost.as_str(),
        "List them with jetsink dlq ls --reason message_lost. On a work queue or an interest \
         stream, let the application nak its failures, since a term deletes the message. On \
         another stream, raise its limits.",
    ),
];

/// `None` if the usual remedy of this code is right for a watcher too.
pub(crate) fn for_watcher(code: &str) -> Option<&'static str> {
    REMEDIES
        .into_iter()
        .find_map(|(known, remedy)| (known == code).then_some(remedy))
}
