//! Writes the record. Another tool's durable is never changed, so jetsink's reader of its advisories
//! has the record instead.

use jetsink_config::Settings;
use jetsink_jetstream::api::{ConsumerInfo, RECORD_KEY};
use jetsink_nats::{Connection, ConsumerNotes, MetadataError, filter_entry};
use tracing::{debug, info};

use super::harm::Refusal;
use super::losses;
use super::record::PipelineRecord;
use super::review::find_advisory_reader;

/// Writes what `notes_for` makes of the consumer that holds the record of `durable`.
pub(super) async fn annotate_holder(
    connection: &Connection,
    settings: &Settings,
    durable: &ConsumerInfo,
    notes_for: impl FnOnce(&ConsumerInfo) -> ConsumerNotes + Send,
) -> Result<(), MetadataError> {
    if durable.config.is_of_pipeline() {
        let names = (settings.consumer.stream.as_str(), durable.name.as_str());
        return connection.annotate(names, notes_for).await;
    }
    let reader = Box::pin(find_advisory_reader(connection, settings)).await;
    let (advisories, reader) = reader.ok_or(MetadataError::ForeignConsumer)?;
    connection
        .annotate((&advisories, &reader.name), notes_for)
        .await
}

/// Replaces the record by `current`, unless another daemon has meanwhile recorded more.
pub(super) async fn store_record(
    connection: &Connection,
    settings: &Settings,
    current: &PipelineRecord,
    durable: &ConsumerInfo,
) -> Result<(), MetadataError> {
    let stream = connection.stream(&settings.consumer.stream).await?;
    let reach = crate::reach(settings, Some(&stream), Some(durable));
    let is_new = durable.config.is_of_pipeline() && durable.is_unused();
    let notes_for = |holder: &ConsumerInfo| {
        // The record from a durable's creation binds nobody.
        let is_from_creation = |recorded: &PipelineRecord| {
            is_new && PipelineRecord::read(durable).as_ref() == Some(recorded)
        };
        let recorded = PipelineRecord::read(holder).filter(|record| !is_from_creation(record));
        let successor = match recorded {
            None => current.clone(),
            Some(recorded) => {
                let harms = losses::of_record(&recorded, current, settings, &reach);
                if Refusal::unless_accepted(harms, settings).is_err() {
                    return ConsumerNotes::default();
                }
                current.clone().succeeding(&recorded)
            }
        };
        let mut metadata = vec![(RECORD_KEY, successor.encode())];
        // The filter can change before the first delivery, or with a named durable.
        let filter = settings.gate.transform.filter_hash();
        metadata.extend(filter_entry(&holder.config, filter));
        ConsumerNotes {
            metadata,
            description: None,
        }
    };
    annotate_holder(connection, settings, durable, notes_for).await
}

pub(super) fn note_failure(error: &MetadataError) {
    match error {
        MetadataError::OldServer | MetadataError::ForeignConsumer => {
            debug!(%error, "the durable keeps no record of the pipeline");
        }
        MetadataError::ImposedThreshold | MetadataError::TooLarge | MetadataError::Api(_) => {
            info!(%error, "jetsink cannot record the pipeline in its durable");
        }
    }
}
