//! Remembers what the server has denied. A denied request gets no response: the server reports the denial separately, as a text
//! (docs/internals/architecture.md#connection-and-permissions). `Denied` lets a request fail at once, and not at its deadline.

use std::collections::VecDeque;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The most denials that are remembered.
const KEPT: usize = 64;

/// The last denials of one connection.
#[derive(Debug, Default)]
pub(in crate::nats) struct Denied {
    lately: Mutex<RecentDenials>,
    more: Notify,
}

#[derive(Debug, Default)]
struct RecentDenials {
    /// The number of forgotten denials.
    dropped: u64,
    texts: VecDeque<String>,
    /// Denied subscriptions. They are never forgotten: the server has dropped them, and the client does not know.
    subscriptions: Vec<String>,
}

impl Denied {
    /// Notes a denial.
    pub(in crate::nats) fn note(&self, text: &str) {
        let mut lately = self.lately.lock();
        if lately.texts.len() == KEPT {
            lately.texts.pop_front();
            lately.dropped += 1;
        }
        lately.texts.push_back(text.to_owned());
        if text.contains("for Subscription to \"") && lately.subscriptions.len() < KEPT {
            lately.subscriptions.push(text.to_owned());
        }
        drop(lately);
        self.more.notify_waiters();
    }

    /// The number of denials so far. A request that is sent now can only be denied by a later one.
    pub(in crate::nats) fn count(&self) -> u64 {
        let lately = self.lately.lock();
        lately.dropped + u64::try_from(lately.texts.len()).unwrap_or(u64::MAX)
    }

    /// Whether a subscription below this prefix was denied. The client does not subscribe again, even when it is permitted later.
    pub(in crate::nats) fn has_lost_subscription(&self, prefix: &str) -> bool {
        let below = format!("for Subscription to \"{prefix}.");
        self.lately
            .lock()
            .subscriptions
            .iter()
            .any(|text| text.contains(&below))
    }

    /// Waits until one of these subjects is denied. The first `seen` denials do not count. A subject that ends with a dot stands
    /// for everything below it.
    pub(in crate::nats) async fn since(&self, seen: u64, subjects: &[&str]) {
        loop {
            let more = self.more.notified();
            tokio::pin!(more);
            // Registered before the check, so that no denial between the two is missed.
            more.as_mut().enable();
            if self.has_since(seen, subjects) {
                return;
            }
            more.await;
        }
    }

    /// Whether one of these subjects is among the denials after the first `seen`.
    pub(in crate::nats) fn has_since(&self, seen: u64, subjects: &[&str]) -> bool {
        let lately = self.lately.lock();
        let skipped = usize::try_from(seen.saturating_sub(lately.dropped)).unwrap_or(usize::MAX);
        let mut news = lately.texts.iter().skip(skipped);
        news.any(|text| subjects.iter().any(|subject| names(text, subject)))
    }
}

/// Whether the text of a denial (`… Violation for Publish to "subject"`) names this subject.
fn names(text: &str, subject: &str) -> bool {
    let end = if subject.is_empty() || subject.ends_with('.') {
        ""
    } else {
        "\""
    };
    text.contains(&format!("\"{subject}{end}"))
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn only_later_denials_of_the_very_subject_count() {
        let denied = Denied::default();
        denied.note("Permissions Violation for Publish to \"a.w\"");
        let seen = denied.count();
        assert!(denied.since(0, &["a.w"]).now_or_never().is_some());
        assert!(
            denied.since(seen, &["a.w"]).now_or_never().is_none(),
            "that was before"
        );
        denied.note("Permissions Violation for Publish to \"a.w2\"");
        denied.note("Permissions Violation for Subscription to \"_INBOX.x.*\"");
        assert!(
            denied.since(seen, &["a.w"]).now_or_never().is_none(),
            "another subject"
        );
        assert!(
            denied
                .since(seen, &["a.w", "_INBOX.x."])
                .now_or_never()
                .is_some()
        );
        assert!(denied.has_lost_subscription("_INBOX"));
        assert!(!denied.has_lost_subscription("a") && !denied.has_lost_subscription("_INB"));
        for _ in 0..2 * KEPT {
            denied.note("Permissions Violation for Publish to \"b\"");
        }
        assert!(
            denied.has_lost_subscription("_INBOX"),
            "never forgotten on this connection"
        );
        assert_eq!(denied.count(), seen + 2 + 2 * 64);
        assert!(
            denied.since(seen, &["a.w2"]).now_or_never().is_none(),
            "long forgotten"
        );
        assert!(
            denied
                .since(denied.count() - 1, &["b"])
                .now_or_never()
                .is_some()
        );
    }
}
