//! Copies of suspects that wait for their next write. A suspect needs witnesses between its hang-ups, and a quiet stream may have
//! only those of the next batch. So the sink tries the copies between the messages of other writes. A message is refused only
//! in a write of its own.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jetsink_message::envelope::Envelope;
use jetsink_message::record::Record;
use tokio::time::Instant;

use super::suspects::{MessageKey, Suspects};

const MAX_COPIES: usize = 16;
/// A message that has not come back within this time is perhaps settled, or with another daemon.
const LIFETIME: Duration = Duration::from_secs(60);
/// The most stored copies that are remembered. A forgotten one is published twice.
const MAX_STORED: usize = 1024;

pub(super) struct SuspectCopy {
    pub(super) key: MessageKey,
    pub(super) topic: String,
    pub(super) envelope: Envelope,
    made: Instant,
}

#[derive(Default)]
pub(super) struct Copies {
    kept: Vec<Arc<SuspectCopy>>,
    /// The broker has stored the copies of these messages, and no write has reported that yet.
    stored: HashSet<MessageKey>,
}

impl Copies {
    pub(super) fn keep(
        &mut self,
        key: MessageKey,
        topic: &str,
        envelope: &Envelope,
        payload: &Bytes,
    ) {
        if self.kept.len() < MAX_COPIES {
            let copy = SuspectCopy {
                key,
                topic: topic.to_owned(),
                envelope: Envelope {
                    payload: payload.clone(),
                    ..envelope.clone()
                },
                made: Instant::now(),
            };
            self.kept.push(Arc::new(copy));
        }
    }

    /// The copies to try during a write of these messages.
    pub(super) fn select_for_write(
        &mut self,
        messages: &[&Record],
        suspects: &Suspects,
    ) -> Vec<Arc<SuspectCopy>> {
        self.drop_expired();
        self.kept.retain(|copy| {
            let identity = copy.envelope.identity();
            suspects.needs_evidence(copy.key)
                && messages
                    .iter()
                    .all(|message| message.identity() != identity)
        });
        self.kept.clone()
    }

    pub(super) fn drop_expired(&mut self) {
        self.kept.retain(|copy| copy.made.elapsed() < LIFETIME);
    }

    pub(super) fn note_stored(&mut self, message: MessageKey) {
        if self.stored.len() >= MAX_STORED {
            self.stored.clear();
        }
        self.stored.insert(message);
    }

    /// Whether the broker already has this message.
    pub(super) fn take_stored(&mut self, message: MessageKey) -> bool {
        !self.stored.is_empty() && self.stored.remove(&message)
    }
}
