//! All metrics of the daemon. They are registered once, at start.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};

use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_diagnostics::{NotReady, Warning};
#[cfg(target_os = "linux")]
use prometheus::process_collector::ProcessCollector;
use prometheus::proto::{MetricFamily, MetricType};
use prometheus::{IntGauge, IntGaugeVec, Opts, Registry, TextEncoder};

use super::health::Health;
use super::labels::{
    AdvisoryOutcome, BatchEnd, Pause, PublishFailure, PullStatus, Reload, StreamLimit,
};
use super::measures::{
    Counter, CounterBy, DurationHistogram, Gauge, GaugeBy, Label as _, PipelineInfo, SecondsBy,
    SizeHistogram,
};
use super::partition::Role;
use super::version::commit;

/// Why the metrics could not be set up or shown.
#[derive(Debug, thiserror::Error)]
#[error("the metrics cannot be set up or shown")]
pub struct MetricsError(#[from] prometheus::Error);

/// The metrics that belong to the process, beside those that begin with `process_`.
const OF_PROCESS: [&str; 3] = [
    "jetsink_build_info",
    "jetsink_log_lines_left_out_total",
    "jetsink_spans_left_out_total",
];

/// The gauges of a partition for which the daemon only stands by.
const OF_STANDBY: [&str; 3] = ["jetsink_partition_role", "jetsink_pinned", "jetsink_ready"];

/// Declares the metrics. The documentation of a field is also the help text of its metric.
macro_rules! metrics {
    ($(#[doc = $help:literal] $field:ident: $kind:ty = $name:literal,)*) => {
        /// The metrics, shared in an `Arc`.
        #[derive(Debug)]
        pub struct Metrics {
            registry: Registry,
            /// Only a partition has it.
            role: Option<IntGaugeVec>,
            /// The gauges of the durable have the values of the last poll.
            knows_backlog: AtomicBool,
            $(#[doc = $help] pub $field: $kind,)*
        }

        impl Metrics {
            fn register(registry: Registry) -> Result<Self, MetricsError> {
                $(let $field = <$kind>::register(&registry, $name, $help.trim())?;)*
                Ok(Self {
                    $($field,)*
                    registry,
                    role: None,
                    knows_backlog: AtomicBool::new(false),
                })
            }
        }
    };
}

metrics! {
    /// Deliveries received.
    messages_received: Counter = "jetsink_messages_received_total",
    /// Deliveries received of messages that the server had delivered before.
    redeliveries_received: Counter = "jetsink_redeliveries_received_total",
    /// Messages that the sink has stored.
    messages_committed: Counter = "jetsink_messages_committed_total",
    /// Bytes of payload, headers and subject of the messages that the sink has stored.
    bytes_committed: Counter = "jetsink_committed_bytes_total",
    /// Committed messages that the destination has dropped: an MQTT broker without a subscriber, or an ingest pipeline.
    messages_discarded: Counter = "jetsink_messages_discarded_total",
    /// Messages that a transform has skipped: acknowledged and not stored.
    messages_skipped: Counter = "jetsink_messages_skipped_total",
    /// Skipped messages that lack a field of `transform.where`.
    messages_lacking_field: Counter = "jetsink_messages_lacking_field_total",
    /// Protobuf fields that records lack because the schema does not have them.
    unknown_fields: Counter = "jetsink_protobuf_unknown_fields_total",
    /// Messages that were rejected, by stage and reason code.
    messages_rejected: CounterBy<(Stage, ReasonCode)> = "jetsink_messages_rejected_total",
    /// Messages that passed although the policy would reject them (mode warn), by reason code.
    policy_warnings: CounterBy<ReasonCode> = "jetsink_policy_warnings_total",
    /// How often jetsink read its configuration again (SIGHUP), by outcome.
    reloads: CounterBy<Reload> = "jetsink_reloads_total",
    /// How often jetsink read the keys of the authenticity rules again (SIGHUP), by outcome; failed = old keys stay in use.
    key_reloads: CounterBy<Reload> = "jetsink_key_reloads_total",
    /// Dead letters that their stream has confirmed.
    dead_letters_published: Counter = "jetsink_dead_letters_published_total",
    /// Dead letters that their stream had already stored.
    dead_letters_duplicate: Counter = "jetsink_dead_letters_duplicate_total",
    /// Dead letters that their stream reported as duplicates, and that jetsink published again since it could not read them there.
    dead_letters_unproven: Counter = "jetsink_dead_letters_unproven_total",
    /// Messages in the dead-letter stream, including those of other pipelines that share it.
    dead_letter_stream_messages: Gauge = "jetsink_dead_letter_stream_messages",
    /// Stored dead letters of this durable. Above 1,000 on a subject that several durables share, those of all count.
    dead_letter_depth: Gauge = "jetsink_dead_letter_depth",
    /// When jetsink last read the state of the dead-letter stream, in seconds since 1970; 0 = not since the start.
    dead_letter_stream_read: Gauge = "jetsink_dead_letter_stream_read_timestamp_seconds",
    /// Attempts to publish a dead letter that were not confirmed.
    dead_letter_publish_failures: CounterBy<PublishFailure> = "jetsink_dead_letter_publish_failures_total",
    /// Messages that are lost: they exceeded max_deliver or were terminated, and their payloads are gone. Each has a dead letter without a payload.
    messages_lost: Counter = "jetsink_messages_lost_total",
    /// Advisories about messages that exceeded max_deliver or were terminated, by outcome.
    advisories: CounterBy<AdvisoryOutcome> = "jetsink_advisories_total",
    /// 1 while this daemon has the pin of the durable's priority group, else 0.
    pinned: Gauge = "jetsink_pinned",
    /// 1 while this daemon pulls nothing, because another client uses a durable that is not pinned.
    standing_by: Gauge = "jetsink_standing_by",
    /// 1 while the durable of the advisory stream is bound, else 0.
    advisory_stream_bound: Gauge = "jetsink_advisory_stream_bound",
    /// Failures of a watched application that have no dead letter yet.
    advisory_backlog: Gauge = "jetsink_advisory_backlog",
    /// Messages of a work-queue stream that exceeded max_deliver and are still stored. jetsink counts up to 1000.
    exhausted_messages: Gauge = "jetsink_exhausted_messages",
    /// Acknowledgements sent.
    acks_sent: Counter = "jetsink_acks_sent_total",
    /// Terminations sent.
    terms_sent: Counter = "jetsink_terms_sent_total",
    /// Negative acknowledgements sent, to give deliveries back.
    naks_sent: Counter = "jetsink_naks_sent_total",
    /// Settlements that the server did not confirm in time.
    settlements_unconfirmed: Counter = "jetsink_settlements_unconfirmed_total",
    /// Settlements dropped because their durable is gone.
    settlements_gone: Counter = "jetsink_settlements_gone_total",
    /// Terminations that the server did not confirm in time.
    terms_unconfirmed: Counter = "jetsink_terms_unconfirmed_total",
    /// In-progress replies sent, each of which restarts an ack wait.
    leases_extended: Counter = "jetsink_leases_extended_total",
    /// Log lines dropped because nobody read standard error.
    log_lines_left_out: Counter = "jetsink_log_lines_left_out_total",
    /// Spans that did not reach the OpenTelemetry collector.
    spans_left_out: Counter = "jetsink_spans_left_out_total",
    /// Deliveries dropped without a settlement. The server delivers the messages again after the ack wait.
    deliveries_dropped: Counter = "jetsink_deliveries_dropped_total",
    /// Deletion markers of the stream that were acknowledged. They are not data.
    markers_acknowledged: Counter = "jetsink_markers_acknowledged_total",
    /// Deliveries of messages that the daemon had already received and not settled.
    second_deliveries: Counter = "jetsink_second_deliveries_total",
    /// Times that the daemon stopped waiting for unsettled messages, so that the order may be broken.
    catch_ups_abandoned: Counter = "jetsink_catch_ups_abandoned_total",
    /// Failed attempts that were counted against a record.
    attempts_counted: Counter = "jetsink_attempts_counted_total",
    /// Records that were given to the sink again.
    retries: Counter = "jetsink_retries_total",
    /// Messages that the sink has failed to store and that wait for their next try.
    waiting_messages: Gauge = "jetsink_waiting_messages",
    /// How long ago the first failure of the longest-waiting message was; 0 = none waits.
    waiting_age: Gauge = "jetsink_waiting_age_seconds",
    /// Write attempts to which the destination responded with a request to slow down.
    throttled: Counter = "jetsink_throttled_total",
    /// Requests per second that jetsink sends at most, by delivery.rate_limit or because the destination throttles; 0 = no limit.
    request_rate_limit: Gauge = "jetsink_request_rate_limit",
    /// Times the sink was found to be down.
    holds: Counter = "jetsink_holds_total",
    /// 1 while nothing is pulled because the sink is down, else 0.
    hold_active: Gauge = "jetsink_hold_active",
    /// Deliveries received and not settled.
    in_hand_messages: Gauge = "jetsink_in_hand_messages",
    /// Bytes of payload, headers and subject of the deliveries received and not settled.
    in_hand_bytes: Gauge = "jetsink_in_hand_bytes",
    /// Rejected deliveries that wait for the dead-letter stream.
    parked_messages: Gauge = "jetsink_parked_messages",
    /// Bytes of payload, headers and subject of the rejected deliveries that wait.
    parked_bytes: Gauge = "jetsink_parked_bytes",
    /// Rejected deliveries held back by dead_letter.breaker.
    withheld_messages: Gauge = "jetsink_withheld_messages",
    /// 1 while nothing is pulled because too many messages are rejected, else 0.
    breaker_open: Gauge = "jetsink_breaker_open",
    /// Times that too many of the last messages were rejected.
    breaker_trips: Counter = "jetsink_breaker_trips_total",
    /// Messages that one pull may ask for after suspicious redeliveries.
    suspicion_pull_cap: Gauge = "jetsink_suspicion_pull_cap",
    /// Time without pulls, by cause.
    not_pulling: SecondsBy<Pause> = "jetsink_not_pulling_seconds_total",
    /// How long the checks of a batch take.
    check_seconds: DurationHistogram = "jetsink_check_seconds",
    /// How long the sink takes to write a batch.
    write_seconds: DurationHistogram = "jetsink_write_seconds",
    /// How long it takes to acknowledge a batch, until the server has confirmed it.
    ack_seconds: DurationHistogram = "jetsink_ack_seconds",
    /// How long it takes to publish a dead letter, until its stream has confirmed it.
    dead_letter_seconds: DurationHistogram = "jetsink_dead_letter_seconds",
    /// When the sink last stored a message, in seconds since 1970; 0 = not since the start.
    last_commit: Gauge = "jetsink_last_commit_timestamp_seconds",
    /// How long the oldest message of a batch has taken from its stream into the sink.
    message_age: DurationHistogram = "jetsink_message_age_seconds",
    /// When the stream stored the newest message that was stored in the sink or skipped, in seconds since 1970; 0 = none since the start.
    stored_up_to: Gauge = "jetsink_stored_up_to_timestamp_seconds",
    /// Batches, by what closed them.
    batches: CounterBy<BatchEnd> = "jetsink_batches_total",
    /// Records in a batch.
    batch_records: SizeHistogram = "jetsink_batch_records",
    /// Status messages of the server about pulls, by class.
    pull_statuses: CounterBy<PullStatus> = "jetsink_pull_statuses_total",
    /// Pulls given up because the server's idle heartbeat did not come.
    missed_heartbeats: Counter = "jetsink_missed_heartbeats_total",
    /// Permission violations that the server reported.
    permission_violations: Counter = "jetsink_permission_violations_total",
    /// Connections made to a server, the first one included.
    connects: Counter = "jetsink_connects_total",
    /// Connections that ended while deliveries were not settled.
    client_deaths: Counter = "jetsink_client_deaths_total",
    /// Malformed messages found that no client can receive. They are dead-lettered.
    undeliverable_found: Counter = "jetsink_undeliverable_messages_total",
    /// Malformed messages that cannot be read. jetsink keeps the server from delivering them.
    undeliverable_held: Gauge = "jetsink_undeliverable_held_messages",
    /// Messages that the durable has not delivered yet.
    consumer_pending: Gauge = "jetsink_consumer_pending_messages",
    /// Messages that the durable has delivered, to any daemon, and that are not settled.
    consumer_ack_pending: Gauge = "jetsink_consumer_ack_pending_messages",
    /// Messages that the durable has delivered more than once, to any daemon, and that are not settled.
    consumer_redelivered: Gauge = "jetsink_consumer_redelivered_messages",
    /// Stream sequence up to which everything is settled.
    consumer_ack_floor: Gauge = "jetsink_consumer_ack_floor_sequence",
    /// Deliveries that may be unsettled (max_ack_pending); 0 = no limit.
    consumer_ack_pending_limit: Gauge = "jetsink_consumer_ack_pending_limit_messages",
    /// 1 while the durable is paused, so that nothing is delivered, else 0.
    consumer_paused: Gauge = "jetsink_consumer_paused",
    /// How long the ack floor has not moved while messages were not settled.
    consumer_ack_floor_age: Gauge = "jetsink_consumer_ack_floor_age_seconds",
    /// When jetsink last read the state of the stream, in seconds since 1970; 0 = not since the start. The metrics of the stream are from this time.
    stream_read: Gauge = "jetsink_stream_read_timestamp_seconds",
    /// Messages that the stream stores.
    stream_messages: Gauge = "jetsink_stream_messages",
    /// Bytes that the stream stores.
    stream_bytes: Gauge = "jetsink_stream_bytes",
    /// Sequence of the first stored message.
    stream_first_sequence: Gauge = "jetsink_stream_first_sequence",
    /// Sequence of the last published message; its rate is the publish rate.
    stream_last_sequence: Gauge = "jetsink_stream_last_sequence",
    /// Messages deleted between the first and the last.
    stream_deleted: Gauge = "jetsink_stream_deleted_messages",
    /// Consumers of the stream.
    stream_consumers: Gauge = "jetsink_stream_consumers",
    /// Used share of a limit of the stream, of the dead-letter stream or of the account; 0 without a limit.
    stream_limit_fill: GaugeBy<StreamLimit> = "jetsink_stream_limit_fill_ratio",
    /// Messages published to an interest stream that did not store them, since no consumer wanted them.
    stream_vanished: Counter = "jetsink_stream_vanished_messages_total",
    /// Messages deleted after they were delivered and before they were settled.
    stream_deleted_in_flight: Counter = "jetsink_stream_deleted_in_flight_messages_total",
    /// Messages removed before they were delivered.
    stream_removed_unread: Counter = "jetsink_stream_removed_unread_messages_total",
    /// Changes of the leader of the stream or the durable.
    leader_changes: Counter = "jetsink_leader_changes_total",
    /// Failed attempts to read the state of stream and durable.
    watch_failures: Counter = "jetsink_watch_failures_total",
    /// Always 1; the labels name the stream and the durable. They are empty until the pipeline is set up.
    pipeline_info: PipelineInfo = "jetsink_pipeline_info",
    /// 1 for a watcher of an application's durable, 0 for a pipeline with a sink.
    watcher: Gauge = "jetsink_watcher",
    /// 1 while the daemon is ready, else 0.
    ready: Gauge = "jetsink_ready",
    /// 1 for each reason why the daemon is not ready, else 0.
    not_ready: GaugeBy<NotReady> = "jetsink_not_ready",
    /// 1 for each active warning, else 0.
    warning: GaugeBy<Warning> = "jetsink_warning",
}

impl Metrics {
    /// Registers every metric in a registry of its own.
    ///
    /// # Errors
    /// Two metrics have the same name, which is a mistake in this file.
    pub fn new() -> Result<Self, MetricsError> {
        let registry = Registry::new();
        let options = Opts::new(
            "jetsink_build_info",
            "Always 1; the labels describe the build.",
        )
        .const_label("commit", commit())
        .const_label("version", env!("CARGO_PKG_VERSION"));
        let build_info = IntGauge::with_opts(options)?;
        build_info.set(1);
        registry.register(Box::new(build_info))?;
        #[cfg(target_os = "linux")]
        registry.register(Box::new(ProcessCollector::for_self()))?;
        Self::register(registry)
    }

    /// The metrics of one pipeline of a directory. Each has the label `pipeline`.
    pub fn of_pipeline(name: &str) -> Result<Self, MetricsError> {
        let labels = HashMap::from([("pipeline".to_owned(), name.to_owned())]);
        Self::register(Registry::new_custom(None, Some(labels))?)
    }

    /// The metrics of one partition. Each has the label `partition`.
    pub fn of_partition(number: u32) -> Result<Self, MetricsError> {
        let labels = HashMap::from([("partition".to_owned(), number.to_string())]);
        let registry = Registry::new_custom(None, Some(labels))?;
        let help = "1 for the role that this daemon has for the partition.";
        let role = IntGaugeVec::new(Opts::new("jetsink_partition_role", help), &["role"])?;
        registry.register(Box::new(role.clone()))?;
        Ok(Self {
            role: Some(role),
            ..Self::register(registry)?
        })
    }

    /// Notes whether the gauges of the durable are current. Before its first poll they are zero.
    pub fn note_backlog_known(&self, is_known: bool) {
        self.knows_backlog.store(is_known, Ordering::Release);
    }

    pub fn knows_backlog(&self) -> bool {
        self.knows_backlog.load(Ordering::Acquire)
    }

    /// Zeroes the gauges of messages in flight or waiting, after their pipeline has ended.
    pub fn clear_activity(&self) {
        self.note_backlog_known(false);
        for gauge in [
            &self.pinned,
            &self.hold_active,
            &self.breaker_open,
            &self.waiting_messages,
            &self.waiting_age,
            &self.in_hand_messages,
            &self.in_hand_bytes,
            &self.parked_messages,
            &self.parked_bytes,
            &self.withheld_messages,
            &self.consumer_pending,
            &self.consumer_ack_pending,
            &self.consumer_redelivered,
            &self.consumer_ack_floor_age,
        ] {
            gauge.set(0);
        }
    }

    /// The metrics of a pipeline of a directory, or of a partition.
    fn gather(&self, health: &Health) -> Vec<MetricFamily> {
        self.show_health(health);
        let role = health.assignment().map(|assignment| assignment.role);
        if let Some(gauges) = &self.role {
            for one in Role::ALL {
                let gauge = gauges.with_label_values(&[one.as_str()]);
                gauge.set(i64::from(role == Some(one)));
            }
        }
        let mut families = self.registry.gather();
        if role == Some(Role::Standby) {
            // Its other gauges are stale, and its counters are zero unless it was a guest.
            let has_run = self.messages_received.value() > 0;
            families.retain(|family| {
                OF_STANDBY.contains(&family.name())
                    || (has_run && family.get_field_type() == MetricType::COUNTER)
            });
        }
        families
    }

    /// The metrics in the text format of Prometheus, readiness included.
    ///
    /// # Errors
    /// The registry cannot be encoded, which is a mistake in this file.
    pub fn encode(&self, health: &Health) -> Result<String, MetricsError> {
        self.show_health(health);
        Ok(TextEncoder::new().encode_to_string(&self.registry.gather())?)
    }

    /// The metrics of the process from `self`, and all others from the pipelines of a directory.
    pub fn encode_with_pipelines<'a>(
        &self,
        pipelines: impl Iterator<Item = (&'a Self, &'a Health)>,
    ) -> Result<String, MetricsError> {
        let is_of_process = |family: &MetricFamily| {
            family.name().starts_with("process_") || OF_PROCESS.contains(&family.name())
        };
        let of_process = self.registry.gather().into_iter().filter(is_of_process);
        let of_pipelines = pipelines.flat_map(|(metrics, health)| metrics.gather(health));
        // The format wants all series of a metric together.
        let mut families = BTreeMap::new();
        for mut family in of_process.chain(of_pipelines.filter(|family| !is_of_process(family))) {
            match families.entry(family.name().to_owned()) {
                Entry::Vacant(first) => {
                    first.insert(family);
                }
                Entry::Occupied(known) => {
                    known.into_mut().mut_metric().extend(family.take_metric());
                }
            }
        }
        let families: Vec<_> = families.into_values().collect();
        Ok(TextEncoder::new().encode_to_string(&families)?)
    }

    /// Sets the gauges of readiness, and those of all reasons and warnings.
    fn show_health(&self, health: &Health) {
        let standing = health.active_reasons();
        self.ready.set(i32::from(standing.is_empty()));
        for reason in NotReady::all() {
            self.not_ready
                .set(reason, i32::from(standing.contains_key(&reason)));
        }
        let standing = health.warnings();
        for warning in Warning::all() {
            self.warning
                .set(warning, i32::from(standing.contains_key(&warning)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn everything_is_shown_from_the_start_with_its_labels() {
        let metrics = Metrics::new().unwrap();
        let health = Health::new();
        metrics.messages_received.add(3_usize);
        metrics
            .messages_rejected
            .increment((Stage::Size, ReasonCode::PayloadTooLarge));
        metrics
            .messages_rejected
            .increment((Stage::Policy, ReasonCode::PayloadTooLarge));
        metrics.consumer_pending.set(2_000_000_u64);
        metrics.batch_records.observe(500);
        metrics
            .write_seconds
            .observe(std::time::Duration::from_millis(3));
        let text = metrics.encode(&health).unwrap();
        for line in [
            "jetsink_messages_received_total 3",
            "jetsink_messages_rejected_total{reason=\"payload_too_large\",stage=\"size\"} 1",
            "jetsink_messages_rejected_total{reason=\"payload_too_large\",stage=\"policy\"} 1",
            "jetsink_messages_rejected_total{reason=\"suspected_crash\",stage=\"delivery\"} 0",
            "jetsink_dead_letter_publish_failures_total{kind=\"unconfirmed\"} 0",
            "jetsink_pull_statuses_total{class=\"consumer_deleted\"} 0",
            "jetsink_consumer_pending_messages 2000000",
            "jetsink_batch_records_bucket{le=\"500\"} 1",
            "jetsink_batch_records_bucket{le=\"200\"} 0",
            "jetsink_write_seconds_bucket{le=\"0.005\"} 1",
            "jetsink_ready 0",
            "jetsink_not_ready{reason=\"starting\"} 1",
            "jetsink_not_ready{reason=\"draining\"} 0",
        ] {
            assert!(
                text.lines().any(|own| own == line),
                "{line} is missing in\n{text}"
            );
        }
        assert!(text.contains("jetsink_build_info{commit=\""));
        health.clear(NotReady::Starting);
        let text = metrics.encode(&health).unwrap();
        assert!(text.lines().any(|own| own == "jetsink_ready 1"));
        assert!(
            text.lines()
                .any(|own| own == "jetsink_not_ready{reason=\"starting\"} 0")
        );
    }
}
