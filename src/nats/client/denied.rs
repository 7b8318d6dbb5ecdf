//! Remembers what the server has denied. A denied request gets no response: the server reports the
//! denial separately, as a text (docs/internals/architecture.md#connection-and-permissions).
//! `Denied` lets a request fail at once, and not at its deadline.

use std::collections::VecDeque;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The maximum number of denials that are remembered.
const MAX_DENIALS: usize = 64;

/// The last denials of one connection.
#[derive(Debug, Default)]
pub(crate) struct Denied {
    recent: Mutex<RecentDenials>,
    new_denial: Notify,
}

#[derive(Debug, Default)]
struct RecentDenials {
    /// The number of forgotten denials.
    dropped: u64,
    texts: VecDeque<String>,
    /// Denied subscriptions. They are never forgotten: the server has dropped them, and the client
    /// does not know.
    subscriptions: Vec<String>,
}

impl Denied {
    pub(crate) fn note(&self, text: &str) {
        let mut recent = self.recent.lock();
        if recent.texts.len() == MAX_DENIALS {
            recent.texts.pop_front();
            recent.dropped += 1;
        }
        recent.texts.push_back(text.to_owned());
        if text.contains("for Subscription to \"") && recent.subscriptions.len() < MAX_DENIALS {
            recent.subscriptions.push(text.to_owned());
        }
        drop(recent);
        self.new_denial.notify_waiters();
    }

    /// The number of denials so far. A request that is sent now can only be denied by a later one.
    pub(crate) fn count(&self) -> u64 {
        let recent = self.recent.lock();
        recent.dropped + u64::try_from(recent.texts.len()).unwrap_or(u64::MAX)
    }

    /// Whether a subscription below this prefix was denied. The client does not subscribe again,
    /// even when it is permitted later.
    pub(crate) fn has_lost_subscription(&self, prefix: &str) -> bool {
        let below = format!("for Subscription to \"{prefix}.");
        self.recent
            .lock()
            .subscriptions
            .iter()
            .any(|text| text.contains(&below))
    }

    /// Waits until one of these subjects is denied. The first `earlier_denials` denials do not
    /// count. A subject that ends with a dot stands for everything below it.
    pub(crate) async fn wait_for(&self, earlier_denials: u64, subjects: &[&str]) {
        loop {
            let new_denial = self.new_denial.notified();
            tokio::pin!(new_denial);
            // Registered before the check, so that no denial between the two is missed.
            new_denial.as_mut().enable();
            if self.has_since(earlier_denials, subjects) {
                return;
            }
            new_denial.await;
        }
    }

    /// Whether one of these subjects is among the denials after the first `earlier_denials`.
    pub(crate) fn has_since(&self, earlier_denials: u64, subjects: &[&str]) -> bool {
        let recent = self.recent.lock();
        let skipped =
            usize::try_from(earlier_denials.saturating_sub(recent.dropped)).unwrap_or(usize::MAX);
        let mut new_texts = recent.texts.iter().skip(skipped);
        new_texts.any(|text| subjects.iter().any(|subject| names_subject(text, subject)))
    }
}

/// Whether the text of a denial (`… Violation for Publish to "subject"`) names this subject.
fn names_subject(text: &str, subject: &str) -> bool {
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
        let earlier_denials = denied.count();
        assert!(denied.wait_for(0, &["a.w"]).now_or_never().is_some());
        assert!(
            denied
                .wait_for(earlier_denials, &["a.w"])
                .now_or_never()
                .is_none(),
            "that was before"
        );
        denied.note("Permissions Violation for Publish to \"a.w2\"");
        denied.note("Permissions Violation for Subscription to \"_INBOX.x.*\"");
        assert!(
            denied
                .wait_for(earlier_denials, &["a.w"])
                .now_or_never()
                .is_none(),
            "another subject"
        );
        assert!(
            denied
                .wait_for(earlier_denials, &["a.w", "_INBOX.x."])
                .now_or_never()
                .is_some()
        );
        assert!(denied.has_lost_subscription("_INBOX"));
        assert!(!denied.has_lost_subscription("a") && !denied.has_lost_subscription("_INB"));
        for _ in 0..2 * MAX_DENIALS {
            denied.note("Permissions Violation for Publish to \"b\"");
        }
        assert!(
            denied.has_lost_subscription("_INBOX"),
            "never forgotten on this connection"
        );
        assert_eq!(denied.count(), earlier_denials + 2 + 2 * 64);
        assert!(
            denied
                .wait_for(earlier_denials, &["a.w2"])
                .now_or_never()
                .is_none(),
            "long forgotten"
        );
        assert!(
            denied
                .wait_for(denied.count() - 1, &["b"])
                .now_or_never()
                .is_some()
        );
    }
}
