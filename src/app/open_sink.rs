//! Opening the sink: once, before anything is pulled. jetsink waits while the destination is down or another daemon writes there.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::config::Settings;
use crate::delivery::Sink;
use crate::disposition::{Backoff, Rng};
use crate::envelope::SourceNames;
use crate::sinks::{DestinationCheck, OpenError, SinkTable};
use crate::telemetry::{Health, NotReady};

/// Opens the configured sink, with retries and growing delays. `None`: jetsink was stopped meanwhile.
///
/// # Errors
/// Only a person can remove the cause.
pub(crate) async fn open(
    settings: &Settings,
    health: &Health,
    stop: &CancellationToken,
) -> Result<Option<Arc<dyn Sink>>, Box<dyn Error + Send + Sync>> {
    let (sink, source) = (sink_of(settings), source_of(settings));
    let backoff = Backoff {
        max: Duration::from_secs(2),
        ..Backoff::default()
    };
    let mut rng = Rng::random();
    let mut failures = 0u32;
    loop {
        match sink.chosen().open(&source).await {
            Ok(sink) => {
                health.clear(NotReady::SinkLocked);
                health.clear(NotReady::SinkDown);
                return Ok(Some(sink));
            }
            Err(OpenError::Refused(error)) => return Err(error),
            Err(OpenError::Locked(detail)) => health.not_ready(NotReady::SinkLocked, detail),
            Err(OpenError::Down(detail)) => {
                health.clear(NotReady::SinkLocked);
                health.not_ready(NotReady::SinkDown, detail);
            }
        }
        failures = failures.saturating_add(1);
        if failures == 1 {
            warn!(
                "jetsink cannot open the sink yet; the line before says why. It tries again, and pulls nothing until then"
            );
        }
        health.progress();
        tokio::select! {
            () = sleep(backoff.delay(failures, &mut rng)) => {}
            () = stop.cancelled() => return Ok(None),
        }
    }
}

/// What the sink sees at its destination, without opening it.
pub(crate) async fn check_destination(settings: &Settings) -> DestinationCheck {
    sink_of(settings)
        .chosen()
        .check_destination(&source_of(settings))
        .await
}

/// The sink, which knows the connection settings of `[nats]`.
pub(super) fn sink_of(settings: &Settings) -> Box<SinkTable> {
    let mut sink = settings.sink.clone();
    sink.chosen_mut().use_connection(&settings.connection);
    sink
}

fn source_of(settings: &Settings) -> Arc<SourceNames> {
    SourceNames::shared(&settings.consumer.stream, &settings.consumer.durable)
}
