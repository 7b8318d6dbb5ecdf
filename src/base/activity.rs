//! Whether a pipeline is *quiet*: it has had no message and no failure for two minutes. The timers
//! of a quiet pipeline slow down, so that hundreds of pipelines cost little.
//!
//! Only the runner declares a pipeline quiet. Every part of the pipeline can wake it.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

const QUIET_AFTER: Duration = Duration::from_secs(120);
/// The longest time by which a quiet pipeline postpones a poll.
pub const QUIET_POLL_INTERVAL: Duration = Duration::from_secs(60);

/// The intervals of a quiet pipeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuietPace {
    /// The time between two polls of the server.
    pub poll: Duration,
    /// The time between two probes of the sink.
    pub probe: Duration,
}

/// The length of a timer's [sleep](Activity::sleep) while its pipeline stays quiet.
#[derive(Clone, Copy, Debug)]
pub enum QuietSleep {
    /// The timer slows down to [`QuietPace::poll`].
    PollInterval,
    /// The timer waits longer by this margin, so that the regular poll comes first.
    PollIntervalPlus(Duration),
    /// The timer stops.
    UntilWoken,
}

#[derive(Clone, Copy, Debug, Default)]
enum ActivityPhase {
    #[default]
    Active,
    IdleSince(Instant),
    Quiet,
}

#[derive(Debug, Default)]
struct ActivityState {
    phase: ActivityPhase,
    /// `None` if the pipeline must never become quiet.
    pace: Option<QuietPace>,
}

impl ActivityState {
    const fn is_quiet(&self) -> bool {
        matches!(self.phase, ActivityPhase::Quiet)
    }
}

/// The activity of one pipeline. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Activity(Arc<watch::Sender<ActivityState>>);

impl Activity {
    pub fn allow_quiet(&self, pace: QuietPace) {
        self.0.send_modify(|state| state.pace = Some(pace));
    }

    /// Notes that the pipeline has nothing to do.
    pub fn note_idle(&self, now: Instant) {
        self.0.send_if_modified(|state| {
            match state.phase {
                ActivityPhase::Active => state.phase = ActivityPhase::IdleSince(now),
                ActivityPhase::IdleSince(since)
                    if state.pace.is_some() && now >= since + QUIET_AFTER =>
                {
                    state.phase = ActivityPhase::Quiet;
                }
                ActivityPhase::IdleSince(_) | ActivityPhase::Quiet => {}
            }
            // No task waits for the pipeline to become quiet.
            false
        });
    }

    /// Notes a message or a failure, and returns all timers to their usual pace.
    pub fn wake(&self) {
        self.0.send_if_modified(|state| {
            matches!(std::mem::take(&mut state.phase), ActivityPhase::Quiet)
        });
    }

    pub fn is_quiet(&self) -> bool {
        self.0.borrow().is_quiet()
    }

    /// The slower intervals, while the pipeline is quiet.
    pub fn quiet_pace(&self) -> Option<QuietPace> {
        let state = self.0.borrow();
        if state.is_quiet() { state.pace } else { None }
    }

    /// Returns as soon as the pipeline is not quiet.
    pub async fn active(&self) {
        // `self` has the sender, so the channel cannot close.
        drop(self.0.subscribe().wait_for(|state| !state.is_quiet()).await);
    }

    /// Sleeps for at least `usual`. If the pipeline is quiet when the sleep begins, the sleep is
    /// prolonged as `if_quiet` says, but only until the pipeline is woken.
    pub async fn sleep(&self, usual: Duration, if_quiet: QuietSleep) {
        let began = Instant::now();
        if let Some(pace) = self.quiet_pace() {
            let limit = async {
                match if_quiet {
                    QuietSleep::PollInterval => sleep_until(began + pace.poll).await,
                    QuietSleep::PollIntervalPlus(margin) => {
                        sleep_until(began + pace.poll + margin).await
                    }
                    QuietSleep::UntilWoken => std::future::pending().await,
                }
            };
            tokio::select! {
                () = self.active() => {}
                () = limit => {}
            }
        }
        sleep_until(began + usual).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const USUAL: Duration = Duration::from_secs(5);
    const PACE: QuietPace = QuietPace {
        poll: QUIET_POLL_INTERVAL,
        probe: QUIET_POLL_INTERVAL,
    };

    fn idle_for(activity: &Activity, duration: Duration) -> bool {
        let now = Instant::now();
        activity.note_idle(now);
        activity.note_idle(now + duration);
        activity.is_quiet()
    }

    #[tokio::test(start_paused = true)]
    async fn only_two_unbroken_idle_minutes_make_a_pipeline_quiet() {
        let activity = Activity::default();
        assert!(!idle_for(&activity, 9 * QUIET_AFTER), "it is not allowed");
        activity.allow_quiet(PACE);
        for _ in 0..3 {
            activity.wake();
            assert!(!idle_for(&activity, QUIET_AFTER - USUAL));
            tokio::time::advance(QUIET_AFTER - USUAL).await;
        }
        assert!(idle_for(&activity, USUAL));
    }

    #[tokio::test(start_paused = true)]
    async fn a_wake_returns_a_sleeping_timer_to_its_usual_pace() {
        let activity = Activity::default();
        activity.allow_quiet(PACE);
        // The usual interval, the time of the wake, and the expected sleep, in seconds.
        for (usual, woken_at, expected) in [(5, 1, 5), (5, 20, 20), (5, 99, 60), (600, 99, 600)] {
            assert!(idle_for(&activity, QUIET_AFTER));
            let began = Instant::now();
            let sleeping = async {
                activity
                    .sleep(Duration::from_secs(usual), QuietSleep::PollInterval)
                    .await;
                began.elapsed().as_secs()
            };
            let waking = async {
                sleep_until(began + Duration::from_secs(woken_at)).await;
                activity.wake();
            };
            assert_eq!(tokio::join!(sleeping, waking).0, expected);
        }
    }
}
