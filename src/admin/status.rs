//! The state of the daemon as `/status` shows it: first a sentence, then what moves, what waits and what changed.

use std::collections::BTreeMap;
use std::time::Duration;

use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_diagnostics::{Finding, NotReady};
use jetsink_telemetry::{Health, Metrics, Role, version};
use serde::{Deserialize, Serialize};

use super::counts::{Rates, Totals};
use super::history::{
    FLOW_WINDOW, History, SAMPLE_INTERVAL, Sample, sample_aged, since_backlog_known,
};
use super::human;
use super::partition_status::PartitionRole;

/// What never changes while the daemon runs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Pipeline {
    /// The stream.
    pub stream: String,
    /// The durable.
    pub durable: String,
    /// Where records go, such as `into table orders`.
    pub destination: String,
    /// Whether the sink records its messages in a ledger. Absent if it does not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_ledger: bool,
}

/// The response of `/status`. Times have the form of RFC 3339.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Status {
    /// Whether the daemon is ready.
    pub ready: bool,
    /// The state in a sentence.
    pub verdict: String,
    /// Since when the daemon is ready, or not ready.
    pub since: String,
    /// Why it is not ready.
    pub(crate) reasons: Vec<Reason>,
    /// What an operator should look at, ready or not.
    pub(crate) warnings: Vec<Reason>,
    /// What the daemon carries, and where.
    pub pipeline: Pipeline,
    /// What moves and what waits.
    pub flow: Flow,
    /// Rejected messages.
    pub dead_letters: DeadLetters,
    /// The stream.
    pub stream: Stream,
    /// What changed, the newest first.
    pub changes: Vec<Change>,
    /// The last hour.
    pub history: Series,
    /// The version of jetsink, with the commit if it is known.
    pub version: String,
    /// When the daemon made this response.
    #[serde(default)]
    pub now: String,
    /// What has passed each stage since the start, and what is there now.
    #[serde(default)]
    pub totals: Totals,
    /// The rates of the last five seconds.
    #[serde(default)]
    pub rates: Rates,
    /// The lines to add to `columns`, for the fields of messages that nothing stores.
    #[serde(default)]
    pub missing_columns: Vec<String>,
    /// The same for the fields that are stored only within the whole payload.
    #[serde(default)]
    pub fields_in_payload: Vec<String>,
    /// The pipeline only watches the durable of an application.
    #[serde(default)]
    pub watches: bool,
    /// What the daemon does for this partition, if it is one.
    #[serde(flatten)]
    pub partition: Option<PartitionRole>,
}

/// Why the daemon is not ready, or a warning.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Reason {
    /// The code, as in `/readyz`.
    pub reason: String,
    /// Since when.
    pub since: String,
    /// What was found.
    pub detail: String,
    /// What an operator can do.
    pub remedy: String,
}

/// What moves and what waits. Rates are about the last half minute.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Flow {
    /// Messages that the sink stores each second.
    pub(crate) stored_per_second: f64,
    /// Messages for this durable that are published each second.
    pub published_per_second: f64,
    /// Messages that are not settled, delivered or not.
    pub(crate) waiting: u64,
    /// The age of the oldest message that waits, in seconds. `None`: nothing waits, or nothing was stored since the start.
    pub(crate) behind_seconds: Option<u64>,
    /// When nothing will wait any more, at this rate, in seconds. `None`: nothing waits, or the number does not fall.
    pub(crate) caught_up_in_seconds: Option<u64>,
    /// When the sink last stored a message.
    pub(crate) last_stored: Option<String>,
}

/// Rejected messages.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DeadLetters {
    /// Messages rejected in the last hour, by reason.
    pub(crate) last_hour: BTreeMap<String, u64>,
    /// Rejected messages that wait for the dead-letter stream.
    pub waiting: u64,
    /// Messages rejected since the start, by reason.
    #[serde(default)]
    pub(crate) since_start: BTreeMap<String, u64>,
    /// Messages in the dead-letter stream, also those of earlier runs and of other pipelines.
    /// `None`: there is no such stream, or the daemon has not been able to read it.
    #[serde(default)]
    pub in_stream: Option<u64>,
    /// When the daemon last read that number.
    #[serde(default)]
    pub read: Option<String>,
    /// Dead letters that this pipeline has published since the start.
    #[serde(default)]
    pub published: u64,
    /// The stored dead letters of this durable. `None`: unknown, as for `in_stream`.
    #[serde(default)]
    pub depth: Option<u64>,
}

/// The stream, as the daemon last saw it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Stream {
    /// When the daemon last read these numbers.
    pub read: Option<String>,
    /// Messages that it stores.
    pub(crate) messages: u64,
    /// Bytes that it stores.
    pub(crate) bytes: u64,
    /// Its consumers.
    pub consumers: u64,
}

/// A change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Change {
    /// When.
    pub at: String,
    /// What.
    pub what: String,
}

/// The last hour, the oldest first.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Series {
    /// The time between two values.
    pub every_seconds: u64,
    /// Messages that the sink stored.
    pub stored: Vec<u64>,
    /// Messages that were rejected.
    pub rejected: Vec<u64>,
    /// Messages that waited.
    pub waiting: Vec<u64>,
}

impl Status {
    /// Whether the daemon knows how many messages wait.
    #[must_use]
    pub fn knows_waiting(&self) -> bool {
        !self.watches
            && self.role() != Some(Role::Standby)
            && !self.reasons.iter().any(Reason::hides_waiting)
    }

    /// The state now.
    pub(super) fn now(
        metrics: &Metrics,
        health: &Health,
        history: &History,
        pipeline: &Pipeline,
    ) -> Self {
        let samples = history.samples();
        let now = Sample::now(metrics);
        let (mut reasons, mut warnings) = (Vec::new(), Vec::new());
        for (finding, since) in health.findings() {
            match finding.code.reason() {
                Some(_) => reasons.push(Reason::new(finding, since)),
                None => warnings.push(Reason::new(finding, since)),
            }
        }
        // The oldest reason often causes the others. `starting` only waits for them, so it is last.
        reasons.sort_by_key(|one| (one.is_start(), one.since.clone()));
        let recent = history.rate_baseline();
        let flow = Flow::of(&samples, recent.as_ref(), &now, metrics);
        let letters_read = time(metrics.dead_letter_stream_read.value());
        let assignment = health.assignment();
        let stands_by = metrics.standing_by.value() > 0
            || assignment.is_some_and(|assignment| assignment.role == Role::Standby);
        let known_flow = if stands_by {
            Err("This daemon stands by.")
        } else if health.is_watcher() {
            Err("jetsink watches for failed messages.")
        } else {
            Ok(&flow)
        };
        Self {
            ready: reasons.is_empty(),
            verdict: verdict(&reasons, &warnings, health.since(), known_flow),
            since: rfc3339(health.since()),
            reasons,
            warnings,
            pipeline: pipeline.clone(),
            flow,
            dead_letters: DeadLetters {
                last_hour: counts_since(
                    samples.first().map(|sample| &sample.rejected),
                    &now.rejected,
                ),
                waiting: if health.is_watcher() {
                    now.waiting
                } else {
                    non_negative(metrics.parked_messages.value())
                },
                since_start: now.rejected.clone(),
                in_stream: letters_read
                    .is_some()
                    .then(|| non_negative(metrics.dead_letter_stream_messages.value())),
                depth: letters_read
                    .is_some()
                    .then(|| non_negative(metrics.dead_letter_depth.value())),
                read: letters_read,
                published: metrics.dead_letters_published.value(),
            },
            stream: Stream {
                read: time(metrics.stream_read.value()),
                messages: non_negative(metrics.stream_messages.value()),
                bytes: non_negative(metrics.stream_bytes.value()),
                consumers: non_negative(metrics.stream_consumers.value()),
            },
            changes: health
                .changes()
                .into_iter()
                .rev()
                .map(|(at, what)| Change {
                    at: rfc3339(at),
                    what,
                })
                .collect(),
            history: Series::of(&samples),
            version: version().to_owned(),
            now: rfc3339(SystemClock.now()),
            totals: Totals::now(metrics, &now),
            rates: Rates::between(recent.as_ref(), &now),
            missing_columns: health.missing_columns(),
            fields_in_payload: health.fields_in_payload(),
            watches: health.is_watcher(),
            partition: assignment.map(|assignment| PartitionRole {
                role: assignment.role,
                pinned: metrics.pinned.value() > 0,
                home: assignment.home,
                holder: assignment.holder,
            }),
        }
    }
}

impl Reason {
    pub(super) fn is_start(&self) -> bool {
        self.reason == NotReady::Starting.as_str()
    }

    /// Whether the daemon cannot read how many messages wait.
    fn hides_waiting(&self) -> bool {
        let blind = [
            NotReady::Starting,
            NotReady::Disconnected,
            NotReady::ConsumerUnbound,
            NotReady::ConsumerGone,
            NotReady::Stopped,
        ];
        blind.iter().any(|reason| self.reason == reason.as_str())
    }

    fn new(finding: Finding, since: Timestamp) -> Self {
        Self {
            reason: finding.code.to_string(),
            since: rfc3339(since),
            detail: finding.seen,
            remedy: finding.remedy,
        }
    }
}

impl Flow {
    /// `recent` is a few seconds old. Shortly after a start, no older sample knows the backlog.
    fn of(samples: &[Sample], recent: Option<&Sample>, now: &Sample, metrics: &Metrics) -> Self {
        let before = sample_aged(samples, FLOW_WINDOW).unwrap_or(now);
        // A backlog that has just become known was not published just now.
        let with_backlog = sample_aged(since_backlog_known(samples), FLOW_WINDOW)
            .into_iter()
            .chain(recent.filter(|sample| sample.published.is_some()))
            .min_by_key(|sample| sample.at)
            .unwrap_or(now);
        let per_second = |before: &Sample, count: fn(&Sample) -> u64| {
            let seconds = now.at.duration_since(before.at).as_secs_f64().max(1.0);
            (count(now) as f64 - count(before) as f64) / seconds
        };
        let in_tenths = |rate: f64| (rate.max(0.0) * 10.0).round() / 10.0;
        let settled = per_second(before, |sample| {
            sample.stored + sample.skipped + sample.all_rejected()
        });
        let backlog_growth = per_second(with_backlog, |sample| sample.waiting);
        let published = per_second(with_backlog, |sample| sample.published.unwrap_or(0));
        let until_done = Duration::try_from_secs_f64(now.waiting as f64 / -backlog_growth).ok();
        let until_done = until_done.filter(|_| settled > 0.0 && now.waiting > 0);
        let Timestamp(present) = SystemClock.now();
        let behind = non_negative(present / 1_000_000_000 - metrics.stored_up_to.value());
        Self {
            stored_per_second: in_tenths(per_second(before, |sample| sample.stored)),
            published_per_second: in_tenths(published),
            waiting: now.waiting,
            behind_seconds: (now.waiting > 0 && metrics.stored_up_to.value() > 0).then_some(behind),
            caught_up_in_seconds: until_done.map(|left| left.as_secs()),
            last_stored: time(metrics.last_commit.value()),
        }
    }
}

impl Series {
    fn of(samples: &[Sample]) -> Self {
        let pairs = || samples.iter().zip(samples.iter().skip(1));
        Self {
            every_seconds: SAMPLE_INTERVAL.as_secs(),
            stored: pairs()
                .map(|(before, now)| now.stored.saturating_sub(before.stored))
                .collect(),
            rejected: pairs()
                .map(|(before, now)| now.all_rejected().saturating_sub(before.all_rejected()))
                .collect(),
            waiting: pairs().map(|(_, now)| now.waiting).collect(),
        }
    }
}

/// The state in one or two sentences, for an operator who has just got an alert. A standby
/// or a watcher has no `flow`, and passes the sentence to show instead.
fn verdict(
    reasons: &[Reason],
    warnings: &[Reason],
    since: Timestamp,
    flow: Result<&Flow, &str>,
) -> String {
    let Timestamp(now) = SystemClock.now();
    let lasts = human::duration(Duration::from_nanos(non_negative(now - since.0)));
    // Shorter times say nothing.
    let duration_clause = |words: &str, seconds: Option<u64>| {
        let seconds = seconds
            .filter(|seconds| *seconds >= 10)
            .map(Duration::from_secs);
        seconds
            .map(|time| format!("{words} {}", human::duration(time)))
            .unwrap_or_default()
    };
    let waiting = match flow {
        _ if reasons.iter().any(Reason::hides_waiting) => String::new(),
        Err(instead) => instead.to_owned(),
        Ok(Flow { waiting: 0, .. }) => "No message waits.".to_owned(),
        Ok(flow) => {
            let count = flow.waiting;
            let verb = if count == 1 { "waits" } else { "wait" };
            let age = duration_clause(", with an age of up to", flow.behind_seconds);
            let end = duration_clause(
                "; done in about",
                flow.caught_up_in_seconds.filter(|_| reasons.is_empty()),
            );
            format!("{} {verb}{age}{end}.", human::counted(count, "message"))
        }
    };
    let why = |reason: &Reason| {
        let detail = if reason.detail.is_empty() {
            String::new()
        } else {
            format!(": {}", reason.detail)
        };
        format!("{}{detail}", reason.reason)
    };
    match (reasons.first(), warnings.first()) {
        (Some(reason), _) => format!("Not ready for {lasts}, {}. {waiting}", why(reason))
            .trim_end()
            .to_owned(),
        (None, Some(warning)) => format!("Ready for {lasts}, but {}. {waiting}", why(warning)),
        (None, None) => format!("Ready for {lasts}. {waiting}"),
    }
}

/// What was counted since `before`.
fn counts_since(
    before: Option<&BTreeMap<String, u64>>,
    now: &BTreeMap<String, u64>,
) -> BTreeMap<String, u64> {
    let since = |reason: &String, count: u64| {
        count
            - before
                .and_then(|before| before.get(reason))
                .copied()
                .unwrap_or_default()
                .min(count)
    };
    let counts = now
        .iter()
        .map(|(reason, count)| (reason.clone(), since(reason, *count)));
    counts.filter(|(_, count)| *count > 0).collect()
}

pub(super) fn non_negative(value: i64) -> u64 {
    u64::try_from(value).unwrap_or(0)
}

/// A gauge with seconds since 1970, where 0 means never.
fn time(seconds: i64) -> Option<String> {
    (seconds > 0).then(|| rfc3339(Timestamp(seconds.saturating_mul(1_000_000_000))))
}

fn rfc3339(at: Timestamp) -> String {
    at.strftime("%Y-%m-%dT%H:%M:%SZ").unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_publish_rate_counts_from_the_first_sample_that_knows_the_backlog() {
        let metrics = Metrics::new().unwrap();
        let flow = |samples: &[Sample]| Flow::of(samples, None, &Sample::now(&metrics), &metrics);
        let mut samples = vec![Sample::now(&metrics)];
        metrics.consumer_pending.set(300);
        metrics.note_backlog_known(true);
        advance(SAMPLE_INTERVAL).await;
        assert_eq!(flow(&samples).published_per_second, 0.0);

        samples.push(Sample::now(&metrics));
        advance(SAMPLE_INTERVAL).await;
        metrics.messages_received.add(105_u64);
        metrics.redeliveries_received.add(5_u64);
        metrics.consumer_pending.set(200);
        metrics.messages_committed.add(20_u64);
        assert_eq!(flow(&samples).published_per_second, 0.0);
        assert_eq!(flow(&samples).stored_per_second, 1.0);

        metrics.consumer_pending.set(250);
        assert_eq!(flow(&samples).published_per_second, 5.0);
    }
}
