//! How far the timers of a pipeline slow down while it is quiet
//! (docs/guides/monitoring.md#quiet-pipelines).

use std::time::Duration;

use crate::base::activity::{QUIET_POLL_INTERVAL, QuietPace};
use crate::config::Settings;

/// The owner of an endpoint may pay for each request.
const HTTP_PROBE_INTERVAL: Duration = Duration::from_secs(300);

/// `None` for a partition, which must keep counting its pulls to notice other daemons.
pub(super) fn pace(settings: &Settings, sink_name: &str) -> Option<QuietPace> {
    let poll = if settings.defaulted.watch_interval {
        QUIET_POLL_INTERVAL
    } else {
        settings.delivery.watch_interval.min(QUIET_POLL_INTERVAL)
    };
    let probe = if sink_name == "http" {
        HTTP_PROBE_INTERVAL
    } else {
        QUIET_POLL_INTERVAL
    };
    settings
        .consumer
        .partition
        .is_none()
        .then_some(QuietPace { poll, probe })
}
