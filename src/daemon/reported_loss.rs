//! Notes in the durable that a backfill has reported a loss, so that the next run does not fail for
//! the same gap. The server moves a durable past a gap only when it delivers a later message.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::error::chain;
use jetsink_config::Settings;
use jetsink_jetstream::api::{ConsumerInfo, REPORTED_LOSS_KEY, StreamInfo};
use jetsink_jetstream::watch::delivered_or_reported;
use jetsink_nats::{Connection, ConsumerNotes, MetadataError, NatsError, apply_context};
use jetsink_pipeline::Backfill;
use tokio::time::timeout;
use tracing::warn;

const TIMEOUT: Duration = Duration::from_secs(5);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
enum NoteError {
    #[error(transparent)]
    Connect(#[from] NatsError),
    #[error(transparent)]
    Update(#[from] MetadataError),
    #[error("the server does not respond")]
    TimedOut,
}

/// Call it when the pipeline of `backfill` has stopped.
pub(super) async fn note(backfill: &Backfill, settings: &Settings) {
    let lost = backfill.report().map_or(0, |report| report.lost);
    if lost == 0 {
        return;
    }
    let noted = timeout(TIMEOUT, Box::pin(update_durable(settings, lost))).await;
    if let Err(error) = noted.unwrap_or(Err(NoteError::TimedOut)) {
        warn!(
            error = chain(&error),
            "jetsink cannot note the loss in the durable, so later runs can report it again, until one has stored a newer message"
        );
    }
}

async fn update_durable(settings: &Settings, lost: u64) -> Result<(), NoteError> {
    let mut login = settings.connection.clone();
    if let Some(context) = &settings.context {
        apply_context(context, &mut login)?;
    }
    let connection = Connection::open(&login, Arc::new(())).await?;
    let names = (&*settings.consumer.stream, &*settings.consumer.durable);
    let result = update(&connection, names, lost).await;
    connection.close(CLOSE_TIMEOUT).await;
    result
}

async fn update(connection: &Connection, names: (&str, &str), lost: u64) -> Result<(), NoteError> {
    let (stream, durable) = names;
    let source = connection.stream(stream).await;
    let source = source.map_err(MetadataError::from)?;
    let reader = connection.durable_info(stream, durable).await;
    let reader = reader.map_err(MetadataError::from)?;
    // A durable that has passed the gap needs no note, and its server need not support one.
    if let Some(end) = end_of_gap(&source, &reader, lost) {
        let notes = ConsumerNotes {
            metadata: vec![(REPORTED_LOSS_KEY, end.to_string())],
            description: None,
        };
        connection.annotate(names, |_| notes).await?;
    }
    Ok(())
}

/// The last of the `lost` sequences, if the durable is still before them. What the stream has
/// removed since they were counted is left for the next run to report.
fn end_of_gap(stream: &StreamInfo, durable: &ConsumerInfo, lost: u64) -> Option<u64> {
    let position = delivered_or_reported(durable);
    let last_removed = stream.state.first_seq.saturating_sub(1);
    (position < last_removed).then(|| last_removed.min(position.saturating_add(lost)))
}
