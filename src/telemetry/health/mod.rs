//! Whether the daemon is ready, and why not; and whether its loop makes progress.

mod causes;
mod retry;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use jetsink_base::activity::Activity;
use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_diagnostics::{Detail, Finding, Lifetime, NotReady, RemedyContext, Warning};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use self::causes::Cause;
use super::partition::Assignment;

/// The most changes that `/status` shows.
const MAX_CHANGES: usize = 30;
/// `/livez` answers 503 when the loop has made no progress for this long.
const LIVENESS_WINDOW: Duration = Duration::from_secs(30);

/// What cannot work without a connection. While there is none, these reasons would be false leads.
const NEED_A_CONNECTION: [NotReady; 5] = [
    NotReady::ConsumerUnbound,
    NotReady::NoQuorum,
    NotReady::DeadLetterUnavailable,
    NotReady::AcksUnconfirmed,
    NotReady::NoProgress,
];

/// The health of the daemon. All parts of the daemon share it. It starts with the reason [`NotReady::Starting`].
#[derive(Clone, Debug)]
pub struct Health {
    shared: Arc<Shared>,
}

/// The details of a reason or of a warning.
#[derive(Clone, Debug)]
pub struct ActiveCondition {
    detail: Detail,
    since: Timestamp,
}

#[derive(Debug)]
struct Shared {
    activity: Activity,
    causes: Mutex<Vec<Cause>>,
    reasons: Mutex<BTreeMap<NotReady, ActiveCondition>>,
    /// The reasons whose beginning is in the log and in `changes`.
    announced: Mutex<BTreeSet<NotReady>>,
    /// Since when the daemon is ready, or not ready.
    since: Mutex<Timestamp>,
    /// What changed, the oldest first.
    changes: Mutex<VecDeque<(Timestamp, String)>>,
    /// The warnings, each with the time until which it stands.
    warnings: Mutex<BTreeMap<Warning, (ActiveCondition, Instant)>>,
    started_at: Instant,
    /// Milliseconds from `started_at` to the last progress of the loop.
    last_progress_ms: AtomicU64,
    /// The loop has ended, so no progress is expected.
    has_ended: AtomicBool,
    remedy_context: Mutex<RemedyContext>,
    /// Why the pipeline has to end.
    fatal: Mutex<Option<String>>,
    /// Set if this is the health of a partition.
    assignment: Mutex<Option<Assignment>>,
    /// The lines of `columns` for the fields that nothing stores.
    missing_columns: Mutex<Vec<String>>,
    /// The same for the fields that are stored only within the whole payload.
    fields_in_payload: Mutex<Vec<String>>,
    /// Why the last try of this pipeline has stopped, if this is the health of another try.
    earlier_stop: Mutex<Option<ActiveCondition>>,
}

impl Health {
    /// The health of a daemon that is starting.
    #[must_use]
    pub fn new() -> Self {
        Self::starting(None)
    }

    fn starting(earlier_stop: Option<ActiveCondition>) -> Self {
        let now = SystemClock.now();
        let starting = ActiveCondition {
            detail: Detail::default(),
            since: now,
        };
        Self {
            shared: Arc::new(Shared {
                activity: Activity::default(),
                reasons: Mutex::new(BTreeMap::from([(NotReady::Starting, starting)])),
                announced: Mutex::default(),
                since: Mutex::new(now),
                changes: Mutex::new(VecDeque::from([(now, "started".to_owned())])),
                warnings: Mutex::default(),
                causes: Mutex::default(),
                started_at: Instant::now(),
                last_progress_ms: AtomicU64::new(0),
                has_ended: AtomicBool::new(false),
                remedy_context: Mutex::default(),
                fatal: Mutex::default(),
                assignment: Mutex::default(),
                missing_columns: Mutex::default(),
                fields_in_payload: Mutex::default(),
                earlier_stop: Mutex::new(earlier_stop),
            }),
        }
    }

    /// Adds a reason, or replaces its detail. The detail says what was found and what to do, without payloads, header values or
    /// secrets. It is logged when the reason is new, and is no consequence of another reason.
    pub fn not_ready(&self, reason: NotReady, detail: impl Into<Detail>) {
        let detail = detail.into();
        if self.add_reason(reason, &detail) {
            let detail = detail.as_str();
            if reason == NotReady::Draining {
                // Whoever has asked for the stop has logged why.
                tracing::debug!(reason = reason.as_str(), detail, "not ready");
            } else {
                tracing::warn!(reason = reason.as_str(), detail, "not ready");
            }
        }
    }

    /// As [`not_ready`](Self::not_ready), for a cause of which the caller has just warned.
    pub fn not_ready_as_warned(&self, reason: NotReady, detail: impl Into<Detail>) {
        let detail = detail.into();
        if self.add_reason(reason, &detail) {
            tracing::info!(
                reason = reason.as_str(),
                detail = detail.as_str(),
                "not ready"
            );
        }
    }

    /// Returns whether the caller must announce the reason.
    fn add_reason(&self, reason: NotReady, detail: &Detail) -> bool {
        self.activity().wake();
        let now = SystemClock.now();
        let before = {
            let mut reasons = self.lock_reasons();
            if reasons.is_empty() {
                *self.shared.since.lock() = now;
            }
            let since = reasons.get(&reason).map_or(now, |known| known.since);
            let detail = detail.clone();
            reasons.insert(reason, ActiveCondition { detail, since })
        };
        let is_news = !self.is_consequence(reason) && self.shared.announced.lock().insert(reason);
        if is_news {
            self.changed(format!("not ready, {reason}: {detail}"));
        } else if before.is_none_or(|before| before.detail != *detail) {
            tracing::debug!(
                reason = reason.as_str(),
                detail = detail.as_str(),
                "still not ready"
            );
        }
        is_news
    }

    /// Whether another reason explains this one, so that a second warning would say nothing new.
    pub(super) fn is_consequence(&self, reason: NotReady) -> bool {
        (NEED_A_CONNECTION.contains(&reason) && self.has_reason(NotReady::Disconnected))
            || (reason == NotReady::MessagesWaiting && self.stores_nothing())
    }

    /// Whether the sink is down, or nearly every message is rejected.
    pub fn stores_nothing(&self) -> bool {
        self.has_reason(NotReady::SinkDown) || self.has_reason(NotReady::TooManyRejections)
    }

    /// Removes a reason.
    pub fn clear(&self, reason: NotReady) {
        let (was_there, left) = {
            let mut reasons = self.lock_reasons();
            let was_there = reasons.remove(&reason).is_some();
            if was_there && reasons.is_empty() {
                *self.shared.since.lock() = SystemClock.now();
            }
            (was_there, reasons.len())
        };
        if self.shared.announced.lock().remove(&reason) {
            tracing::info!(
                reason = reason.as_str(),
                reasons_left = left,
                "a reason for not being ready has ended"
            );
            self.changed(format!("{reason} has ended"));
        }
        if was_there && left == 0 {
            tracing::info!("ready");
            self.changed("ready".to_owned());
        }
    }

    /// Notes why the pipeline has to end, for a process that goes on without it.
    pub fn note_fatal(&self, detail: String) {
        *self.shared.fatal.lock() = Some(detail);
    }

    /// See [`note_fatal`](Self::note_fatal).
    pub fn fatal(&self) -> Option<String> {
        self.shared.fatal.lock().clone()
    }

    /// Replaces all reasons by [`NotReady::Stopped`]. The log has the error already.
    pub fn stopped(&self, detail: String) {
        self.end_liveness();
        self.continue_earlier_stop();
        self.not_ready_as_warned(NotReady::Stopped, detail);
        self.lock_reasons()
            .retain(|reason, _| *reason == NotReady::Stopped);
        self.end_warning(Warning::ReloadFailed);
        self.end_warning(Warning::RestartNeeded);
    }

    /// Forgets the state of a pipeline that has ended, for a partition that goes on. The history
    /// stays, and so does news of lost messages. `reason` is the only one afterwards.
    pub fn reset(&self, reason: Option<NotReady>) {
        let since = SystemClock.now();
        let detail = Detail::default();
        *self.lock_reasons() = reason
            .map(|reason| (reason, ActiveCondition { detail, since }))
            .into_iter()
            .collect();
        *self.shared.since.lock() = since;
        self.shared.announced.lock().clear();
        *self.shared.fatal.lock() = None;
        self.end_warning(Warning::StreamUnseen);
        self.progress();
    }

    /// Prepares for the pipeline that a reload starts in place of an ended one. The history stays,
    /// and so do the warnings about events and about the reload.
    pub fn restart(&self) {
        self.reset(Some(NotReady::Starting));
        *self.shared.earlier_stop.lock() = None;
        self.shared.has_ended.store(false, Ordering::Relaxed);
        self.activity().wake();
        self.remedies().is_past_limit = false;
        self.remedies().resize_command = None;
        self.replace_missing_columns(Vec::new());
        self.replace_fields_in_payload(Vec::new());
        self.shared.warnings.lock().retain(|warning, _| {
            warning.code().lifetime() == Lifetime::Event
                || matches!(warning, Warning::ReloadFailed | Warning::RestartNeeded)
        });
    }

    /// Why the pipeline is not ready, on one line. `None` if it is ready.
    pub fn why_not_ready(&self) -> Option<String> {
        let mut reasons = self.reasons();
        if reasons.len() > 1 {
            reasons.retain(|(reason, _)| *reason != NotReady::Starting);
        }
        let texts = reasons
            .iter()
            .map(|(reason, detail)| match detail.as_str() {
                "" => reason.to_string(),
                detail => format!("{reason}: {}", detail.replace(char::is_control, " ")),
            });
        let texts: Vec<_> = texts.collect();
        (!texts.is_empty()).then(|| texts.join("; "))
    }

    /// Whether the pipeline is quiet. Each reason for not being ready wakes it.
    pub fn activity(&self) -> &Activity {
        &self.shared.activity
    }

    pub fn has_reason(&self, reason: NotReady) -> bool {
        self.lock_reasons().contains_key(&reason)
    }

    /// What the remedies of this pipeline depend on. The lock is not reentrant.
    pub fn remedies(&self) -> MutexGuard<'_, RemedyContext> {
        self.shared.remedy_context.lock()
    }

    pub fn is_watcher(&self) -> bool {
        self.remedies().is_watcher
    }

    pub fn set_assignment(&self, assignment: Assignment) {
        *self.shared.assignment.lock() = Some(assignment);
    }

    /// `None` if this is not the health of a partition.
    pub fn assignment(&self) -> Option<Assignment> {
        *self.shared.assignment.lock()
    }

    /// Returns the earlier lines.
    pub fn replace_missing_columns(&self, lines: Vec<String>) -> Vec<String> {
        std::mem::replace(&mut self.shared.missing_columns.lock(), lines)
    }

    /// The lines of `columns` for the fields that nothing stores.
    pub fn missing_columns(&self) -> Vec<String> {
        self.shared.missing_columns.lock().clone()
    }

    /// Returns the earlier lines.
    pub fn replace_fields_in_payload(&self, lines: Vec<String>) -> Vec<String> {
        std::mem::replace(&mut self.shared.fields_in_payload.lock(), lines)
    }

    /// The lines of `columns` for the fields that are stored only within the whole payload.
    pub fn fields_in_payload(&self) -> Vec<String> {
        self.shared.fields_in_payload.lock().clone()
    }

    /// Notes that the loop has ended, so that it does not count as standing still.
    pub fn end_liveness(&self) {
        self.shared.has_ended.store(true, Ordering::Relaxed);
    }

    /// Notes a change for `/status`, without payloads, header values or secrets.
    pub fn changed(&self, text: String) {
        let mut changes = self.shared.changes.lock();
        if changes.len() == MAX_CHANGES {
            changes.pop_front();
        }
        changes.push_back((SystemClock.now(), text));
    }

    /// Replaces the reasons that one part of the daemon gave `before` by its reasons `now`. Reasons of other parts stay.
    pub fn replace(&self, before: &[(NotReady, Detail)], now: &[(NotReady, Detail)]) {
        for (reason, detail) in now {
            self.not_ready(*reason, detail.clone());
        }
        for (reason, _) in before
            .iter()
            .filter(|(gone, _)| now.iter().all(|(reason, _)| reason != gone))
        {
            self.clear(*reason);
        }
    }

    /// Whether there is no reason left.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.active_reasons().is_empty()
    }

    /// The reasons and their details, in a fixed order.
    #[must_use]
    pub fn reasons(&self) -> Vec<(NotReady, String)> {
        self.active_reasons()
            .into_iter()
            .map(|(reason, condition)| (reason, condition.detail.to_string()))
            .collect()
    }

    /// The reasons and then the warnings, each with its remedy and its beginning.
    pub fn findings(&self) -> Vec<(Finding, Timestamp)> {
        let reasons = self.active_reasons().into_iter();
        let warnings = self.warnings().into_iter();
        let remedies = self.remedies();
        reasons
            .map(|(reason, active)| (reason.code(), active))
            .chain(warnings.map(|(warning, active)| (warning.code(), active)))
            .map(|(code, active)| (remedies.finding(code, &active.detail), active.since))
            .collect()
    }

    /// The reasons with the time since when each one stands.
    pub(crate) fn active_reasons(&self) -> BTreeMap<NotReady, ActiveCondition> {
        let mut reasons = self.lock_reasons().clone();
        self.show_earlier_stop(&mut reasons);
        if reasons.contains_key(&NotReady::Disconnected) {
            reasons.retain(|reason, _| !NEED_A_CONNECTION.contains(reason));
        }
        if let Some(since) = self.stands_still_since() {
            // A stalled loop cannot report this reason itself.
            let detail = "the main loop has stood still for 30 seconds; restart jetsink".into();
            reasons.insert(NotReady::NoProgress, ActiveCondition { detail, since });
        }
        reasons
    }

    /// Since when the daemon is ready, or not ready.
    pub fn since(&self) -> Timestamp {
        let stands_still = self
            .stands_still_since()
            .filter(|_| self.lock_reasons().is_empty());
        stands_still.unwrap_or_else(|| *self.shared.since.lock())
    }

    /// What changed and when, the oldest first.
    pub fn changes(&self) -> Vec<(Timestamp, String)> {
        self.shared.changes.lock().iter().cloned().collect()
    }

    /// Shows a warning for some time without logging it, for a poll that logs changes itself.
    pub fn warn(&self, warning: Warning, detail: String, lasts: Duration) {
        let since = self
            .warnings()
            .get(&warning)
            .map_or_else(|| SystemClock.now(), |known| known.since);
        let detail = detail.into();
        let until = Instant::now() + lasts;
        self.shared
            .warnings
            .lock()
            .insert(warning, (ActiveCondition { detail, since }, until));
    }

    /// Ends a warning.
    pub fn end_warning(&self, warning: Warning) {
        self.shared.warnings.lock().remove(&warning);
    }

    /// The warnings that stand.
    pub fn warnings(&self) -> BTreeMap<Warning, ActiveCondition> {
        let is_disconnected = self.lock_reasons().contains_key(&NotReady::Disconnected);
        let mut warnings = self.shared.warnings.lock();
        warnings.retain(|_, (_, until)| *until > Instant::now());
        warnings
            .iter()
            .filter(|(warning, _)| !(is_disconnected && **warning == Warning::StreamUnseen))
            .map(|(warning, (condition, _))| (*warning, condition.clone()))
            .collect()
    }

    /// Notes progress of the loop. An idle loop makes progress too.
    pub fn progress(&self) {
        self.shared
            .last_progress_ms
            .store(millis(self.shared.started_at.elapsed()), Ordering::Relaxed);
    }

    /// Whether the loop has made progress within 30 seconds. The start counts as progress.
    #[must_use]
    pub fn is_alive(&self) -> bool {
        self.stands_still_since().is_none()
    }

    fn stands_still_since(&self) -> Option<Timestamp> {
        if self.shared.has_ended.load(Ordering::Relaxed) {
            return None;
        }
        let last = Duration::from_millis(self.shared.last_progress_ms.load(Ordering::Relaxed));
        let still = self.shared.started_at.elapsed().saturating_sub(last);
        let Timestamp(now) = SystemClock.now();
        let nanoseconds = i64::try_from(still.as_nanos()).unwrap_or(i64::MAX);
        (still > LIVENESS_WINDOW).then_some(Timestamp(now.saturating_sub(nanoseconds)))
    }

    fn lock_reasons(&self) -> MutexGuard<'_, BTreeMap<NotReady, ActiveCondition>> {
        // This mutex has no poisoning. That is safe: no statement leaves the map half changed.
        self.shared.reasons.lock()
    }
}

impl Default for Health {
    fn default() -> Self {
        Self::new()
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn ready_means_no_reason_is_left() {
        let health = Health::new();
        assert_eq!(health.reasons(), [(NotReady::Starting, String::new())]);
        health.not_ready(NotReady::SinkDown, "disk full");
        health.not_ready(NotReady::SinkDown, "disk full, 3 tries");
        health.clear(NotReady::Starting);
        assert!(!health.is_ready());
        assert_eq!(
            health.reasons(),
            [(NotReady::SinkDown, "disk full, 3 tries".to_owned())]
        );
        health.clone().clear(NotReady::SinkDown);
        health.clear(NotReady::SinkDown);
        assert!(health.is_ready());
    }

    #[tokio::test]
    async fn a_lost_connection_is_one_reason_and_what_outlasts_it_is_another() {
        let health = Health::new();
        health.clear(NotReady::Starting);
        health.not_ready(NotReady::Disconnected, "refused");
        health.not_ready(NotReady::ConsumerUnbound, "no response");
        health.warn(Warning::StreamUnseen, "no response".into(), LIVENESS_WINDOW);
        assert_eq!(
            health.reasons(),
            [(NotReady::Disconnected, "refused".to_owned())]
        );
        assert!(health.warnings().is_empty());
        health.clear(NotReady::Disconnected);
        assert_eq!(
            health.reasons(),
            [(NotReady::ConsumerUnbound, "no response".to_owned())]
        );
    }

    #[tokio::test]
    async fn one_part_of_the_daemon_takes_away_its_own_reasons_only() {
        let health = Health::new();
        health.clear(NotReady::Starting);
        health.not_ready(NotReady::DeadLetterUnavailable, "the stream is full");
        let down = [(NotReady::SinkDown, "disk full".into())];
        health.replace(&[], &down);
        assert_eq!(health.reasons().len(), 2);
        health.replace(&down, &[]);
        health.replace(&[], &[]);
        assert_eq!(
            health.reasons(),
            [(
                NotReady::DeadLetterUnavailable,
                "the stream is full".to_owned()
            )]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn liveness_follows_the_loop_and_not_the_reasons() {
        let health = Health::new();
        assert!(health.is_alive() && !health.is_ready());
        tokio::time::advance(Duration::from_secs(31)).await;
        assert!(!health.is_alive());
        health.progress();
        assert!(health.is_alive());
        tokio::time::advance(LIVENESS_WINDOW).await;
        assert!(health.is_alive());
        health.clear(NotReady::Starting);
        assert!(health.is_ready());
        tokio::time::advance(Duration::from_millis(2)).await;
        assert!(!health.is_alive());
        let [(NotReady::NoProgress, detail)] = &health.reasons()[..] else {
            panic!("{:?}", health.reasons())
        };
        assert!(detail.ends_with("restart jetsink"), "{detail}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_warning_stands_until_it_ends_or_is_not_renewed() {
        let health = Health::new();
        let active = || health.warnings().into_keys().collect::<Vec<_>>();
        let warn = |warning| health.warn(warning, "why".into(), Duration::from_secs(30));
        warn(Warning::LimitFill);
        warn(Warning::DurablePaused);
        tokio::time::advance(Duration::from_secs(20)).await;
        warn(Warning::LimitFill);
        health.end_warning(Warning::DurablePaused);
        assert_eq!(active(), [Warning::LimitFill]);
        tokio::time::advance(Duration::from_secs(20)).await;
        assert_eq!(active(), [Warning::LimitFill]);
        tokio::time::advance(Duration::from_secs(20)).await;
        assert_eq!(active(), []);
    }

    #[test]
    fn reasons_are_listed_once_in_their_own_order() {
        assert!(NotReady::ALL.is_sorted());
        let mut texts: Vec<_> = NotReady::ALL.iter().map(|reason| reason.as_str()).collect();
        assert!(texts.iter().all(|text| {
            text.bytes()
                .all(|byte| byte.is_ascii_lowercase() || byte == b'_')
        }));
        texts.sort_unstable();
        texts.dedup();
        assert_eq!(texts.len(), NotReady::ALL.len());
    }
}
