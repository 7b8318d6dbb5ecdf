//! Keeps the note of clean stops in the durable's metadata.

use jetsink_delivery::{BoxFuture, StopNote, StopNotes};
use jetsink_jetstream::api::{ConsumerInfo, STOP_NOTE_KEY};
use tracing::{debug, info};

use crate::durable::bind::BoundConsumer;
use crate::durable::metadata::{ConsumerNotes, MetadataError};
use crate::settings::ConsumerSettings;

#[derive(Debug)]
pub struct DurableStopNotes {
    bound: BoundConsumer,
    may_write: bool,
}

impl DurableStopNotes {
    pub fn new(bound: &BoundConsumer, settings: &ConsumerSettings) -> Self {
        // An update needs the same permission as the creation, and reads the stream first.
        let may_write =
            settings.may_create() && bound.info.config.is_of_pipeline() && bound.stream.is_some();
        Self {
            bound: bound.clone(),
            may_write,
        }
    }

    /// The entries that add `note` to what `durable` has.
    fn entries(&self, note: StopNote, durable: &ConsumerInfo) -> ConsumerNotes {
        let ack_floor = durable.done_up_to();
        let earlier = stored_note(durable).above(ack_floor).unwrap_or_default();
        let entry = note
            .above(ack_floor)
            .filter(|_| self.bound.guard.is_same(durable))
            .and_then(|note| serde_json::to_string(&note.merged(earlier)).ok())
            .map(|json| (STOP_NOTE_KEY, json));
        ConsumerNotes {
            metadata: Vec::from_iter(entry),
            description: None,
        }
    }
}

impl StopNotes for DurableStopNotes {
    fn latest(&self) -> StopNote {
        stored_note(&self.bound.last_seen())
    }

    fn read(&self) -> BoxFuture<'_, StopNote> {
        Box::pin(async {
            // A response becomes the latest one.
            let _may_fail = self.bound.guard.fetch_info().await;
            self.latest()
        })
    }

    fn write(&self, note: StopNote) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let (connection, names) = (&self.bound.connection, &self.bound.names);
            if !self.may_write || !connection.is_connected() {
                return false;
            }
            let update = connection.annotate((&names.stream, &names.consumer), |durable| {
                self.entries(note, durable)
            });
            match update.await {
                Ok(()) => {}
                Err(MetadataError::Api(error)) if error.is_transient() => return false,
                Err(error @ MetadataError::OldServer) => debug!(%error, "the stop is not noted"),
                Err(error) => info!(
                    %error,
                    "jetsink cannot note this stop in its durable, so it counts towards delivery.crash_limit"
                ),
            }
            true
        })
    }
}

fn stored_note(durable: &ConsumerInfo) -> StopNote {
    let entry = durable.config.metadata.get(STOP_NOTE_KEY);
    entry
        .and_then(|json| serde_json::from_str(json).ok())
        .unwrap_or_default()
}
