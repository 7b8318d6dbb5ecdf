//! The first seconds of a new durable. The oldest message of a stream at its limit is always about
//! to go, so a few go before the first pulls reach them. Nobody can prevent that, so it is no alarm.

use std::time::Duration;

use jetsink_diagnostics::Warning;

use super::lost::{delivers_all, is_at_limit, position};
use super::{Notice, Report, StreamSnapshot};

const GRACE_PERIOD: Duration = Duration::from_secs(10);
/// A snapshot that comes this long after the period cannot tell what was removed within it.
const MAX_DELAY: Duration = Duration::from_secs(5);
/// The stream may remove one in this many of its messages.
const ONE_IN: u64 = 10;
const EXCUSED: [Warning; 2] = [Warning::RemovedUnread, Warning::DeletedInFlight];

/// How many more messages the stream may remove without an alarm, and until when.
#[derive(Debug)]
pub(super) struct Grace {
    allowance: u64,
    pub(super) end: Duration,
}

impl Grace {
    /// `None` unless the durable has never delivered. `is_created_now`: jetsink has just created it.
    pub(super) fn begin(first: &StreamSnapshot, is_created_now: bool) -> Option<Self> {
        let durable = &first.durable;
        // With the ack policy `all`, each start resets the durable and its count of deliveries.
        let is_count_complete = is_created_now || !durable.config.settles_together();
        (durable.delivered.consumer_seq == 0 && is_count_complete).then(|| Self {
            allowance: first.stream.state.messages / ONE_IN,
            end: first.at + GRACE_PERIOD,
        })
    }

    /// Turns the report's warnings of removed messages into plain lines of the log, if the grace
    /// covers them. Returns what is left of the grace.
    pub(super) fn apply(
        mut self,
        before: &StreamSnapshot,
        latest: &StreamSnapshot,
        report: &mut Report,
    ) -> Option<Self> {
        let mut warnings = report.warnings.iter();
        if warnings.any(|(warning, _)| EXCUSED.contains(warning)) {
            let has_reached_limit = is_at_limit(&before.stream) || is_at_limit(&latest.stream);
            if !has_reached_limit || latest.at > self.end + MAX_DELAY {
                return None;
            }
            let removed = most_removed(before, latest, report);
            self.allowance = self.allowance.checked_sub(removed)?;
            excuse(report);
        }
        (latest.at < self.end).then_some(self)
    }
}

/// With a filter the count can be too low, so every sequence that the stream has removed ahead of
/// the durable's earlier position counts.
fn most_removed(before: &StreamSnapshot, latest: &StreamSnapshot, report: &Report) -> u64 {
    let possible = if delivers_all(latest) {
        0
    } else {
        let first = latest.stream.state.first_seq;
        first.saturating_sub(position(before) + 1)
    };
    report.removed_unread.max(possible) + report.deleted_in_flight
}

fn excuse(report: &mut Report) {
    report
        .warnings
        .retain(|(warning, _)| !EXCUSED.contains(warning));
    for notice in &mut report.notices {
        if EXCUSED
            .iter()
            .any(|warning| warning.as_str() == notice.code)
        {
            let text = format!(
                "no alarm, since the durable is new and the stream is at its limit: {}",
                notice.text
            );
            *notice = Notice::fact("removed_at_start", text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::watch::Watch;

    /// A full stream of 1,000 messages, and a durable that has not delivered any.
    fn full() -> StreamSnapshot {
        let mut first = StreamSnapshot::default();
        first.stream.config.retention = "limits".into();
        first.stream.config.max_msgs = 1000;
        first.stream.state.messages = 1000;
        first.stream.state.first_seq = 1;
        first.stream.state.last_seq = 1000;
        first.durable.num_pending = 1000;
        first
    }

    fn started(first: &StreamSnapshot, is_created_now: bool) -> Watch {
        let mut watch = Watch::default();
        watch.take_first(first.clone(), 0);
        watch.begin_grace(is_created_now);
        watch
    }

    /// The report at this second, after new messages have pushed `count` old ones out.
    fn remove(watch: &mut Watch, count: u64, second: u64) -> Report {
        let mut latest = watch.last().unwrap().clone();
        latest.stream.state.first_seq += count;
        latest.stream.state.last_seq += count;
        latest.at = Duration::from_secs(second);
        watch.take(latest)
    }

    fn is_alarm(report: &Report) -> bool {
        let mut warnings = report.warnings.iter();
        warnings.any(|(warning, _)| *warning == Warning::RemovedUnread)
    }

    #[test]
    fn the_first_removals_are_logged_and_counted_without_an_alarm() {
        let report = remove(&mut started(&full(), false), 7, 10);
        assert_eq!(report.removed_unread, 7);
        assert_eq!(report.warnings, []);
        let [notice] = &report.notices[..] else {
            panic!("{report:?}")
        };
        assert_eq!((notice.code, notice.warns), ("removed_at_start", false));
    }

    #[test]
    fn the_grace_ends_with_a_tenth_of_the_stream_or_after_ten_seconds() {
        // Each step is a number of removed messages, the time, and whether an alarm is expected.
        let cases: [&[(u64, u64, bool)]; 4] = [
            &[(60, 1, false), (40, 2, false), (1, 3, true)],
            &[(101, 1, true), (1, 2, true)],
            &[(0, 1, false), (1, 10, false), (1, 11, true)],
            &[(1, 60, true)],
        ];
        for filter in ["", "a"] {
            for steps in cases {
                let mut first = full();
                first.durable.config.filter_subject = filter.into();
                let mut watch = started(&first, false);
                for &(count, second, is_expected) in steps {
                    let report = remove(&mut watch, count, second);
                    assert_eq!(is_alarm(&report), is_expected, "{filter:?} {steps:?}");
                }
            }
        }
    }

    #[test]
    fn only_a_new_durable_on_a_stream_at_its_limit_has_a_grace() {
        type Change = fn(&mut StreamSnapshot);
        let ack_all: Change = |first| first.durable.config.ack_policy = "all".into();
        let cases: [(Change, bool, bool); 4] = [
            (|first| first.stream.config.max_msgs = 2000, true, true),
            (
                |first| first.durable.delivered.consumer_seq = 1,
                false,
                true,
            ),
            (ack_all, false, true),
            (ack_all, true, false),
        ];
        for (change, is_created_now, is_expected) in cases {
            let mut first = full();
            change(&mut first);
            let report = remove(&mut started(&first, is_created_now), 1, 1);
            assert_eq!(is_alarm(&report), is_expected, "{first:?}");
        }
    }

    #[test]
    fn messages_of_the_first_batch_may_go_while_they_are_in_flight() {
        let mut watch = started(&full(), true);
        let mut delivering = full();
        delivering.durable.delivered.consumer_seq = 3;
        delivering.durable.delivered.stream_seq = 3;
        delivering.durable.num_ack_pending = 3;
        delivering.durable.num_pending = 997;
        watch.take(delivering);
        let report = remove(&mut watch, 3, 10);
        assert_eq!(report.deleted_in_flight, 3);
        assert_eq!(report.warnings, []);
    }
}
