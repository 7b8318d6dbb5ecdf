//! The warnings of a watcher about its surroundings. A watcher takes no snapshots of its stream,
//! whose state and losses concern the watched application.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::activity::QuietSleep;
use jetsink_config::Settings;
use jetsink_diagnostics::Warning;
use jetsink_jetstream::watch::account_fill;
use jetsink_nats::BoundConsumer;
use jetsink_telemetry::{Health, Metrics, StreamLimit};

const ACCOUNT_POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Warns while the watched durable does not exist.
pub(super) fn report_presence(bound: &BoundConsumer, settings: &Settings, health: &Health) {
    if !bound.is_absent() {
        return health.end_warning(Warning::DurableAbsent);
    }
    let consumer = &settings.consumer;
    let text = format!(
        "durable {} of stream {} does not exist; its earlier failures still get dead letters",
        consumer.durable, consumer.stream
    );
    health.end_warning(Warning::NoMaxDeliver);
    health.raise(Warning::DurableAbsent, "", &text);
}

/// Warns before dead letters fill the account, which would stop all its producers. Runs until it is
/// dropped.
pub(super) async fn watch_account(bound: BoundConsumer, metrics: Arc<Metrics>, health: Health) {
    // Dead letters are stored in files, with as many replicas as their source has.
    let replicas = bound
        .stream
        .as_ref()
        .map_or(1, |stream| stream.config.num_replicas);
    loop {
        if let Some(account) = bound.account().await {
            let (percent, warning) = account_fill(&account, replicas);
            metrics
                .stream_limit_fill
                .set_hundredths(StreamLimit::AccountBytes, percent);
            match warning {
                Some(text) => _ = health.raise(Warning::LimitFill, "", &text),
                None => health.end_warning(Warning::LimitFill),
            }
        }
        health
            .activity()
            .sleep(ACCOUNT_POLL_INTERVAL, QuietSleep::PollInterval)
            .await;
    }
}
