//! Chooses the intervals of a *quiet* pipeline, which has had no message and no failure for two
//! minutes (docs/reference/metrics.md#quiet-pipelines).

use jetsink_base::activity::{QUIET_POLL_INTERVAL, QuietPace};
use jetsink_config::Settings;
use jetsink_delivery::Sink;

/// Returns the intervals, or `None` if the pipeline must never become quiet.
pub(super) fn pace(settings: &Settings, sink: &dyn Sink) -> Option<QuietPace> {
    if settings.consumer.partition.is_some() {
        // A partition must keep counting its pulls to notice other daemons.
        return None;
    }
    let poll = if settings.defaulted.watch_interval {
        QUIET_POLL_INTERVAL
    } else {
        settings.delivery.watch_interval.min(QUIET_POLL_INTERVAL)
    };
    Some(QuietPace {
        poll,
        probe: sink.profile().quiet_probe_interval,
    })
}
