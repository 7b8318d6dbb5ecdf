//! Tells a redrive which records replace each other in a key-value bucket, and which keys the
//! bucket has never had.

use std::sync::Arc;

use jetsink_delivery::BoxFuture;
use jetsink_disposition::Destination;
use jetsink_jetstream::api::StreamConfig;
use jetsink_message::record::Record;
use jetsink_nats::{ApiError, StreamReader};
use jetsink_sinks_contract::LastWriteWins;

use super::NatsSettings;

pub(super) struct BucketKeys {
    settings: NatsSettings,
    bucket: BucketAccess,
}

enum BucketAccess {
    NotOpened,
    Open(Box<StreamReader>),
    /// The bucket can forget keys, or cannot be read. It is not asked again, so that later letters
    /// do not each wait for a timeout.
    ProvesNothing,
}

impl BucketKeys {
    pub(super) fn new(settings: &NatsSettings) -> Self {
        Self {
            settings: settings.clone(),
            bucket: BucketAccess::NotOpened,
        }
    }

    fn subject_of(&self, record: &Record) -> Option<String> {
        let mut subject = String::new();
        self.settings.subject.fill(record, &mut subject).ok()?;
        Some(subject)
    }

    async fn open(&self) -> BucketAccess {
        let Ok(connection) = self.settings.connect(Arc::default()).await else {
            return BucketAccess::ProvesNothing;
        };
        let name = &self.settings.stream;
        match connection.stream(name).await {
            Ok(stream) if keeps_every_key(&stream.config) => {
                BucketAccess::Open(Box::new(StreamReader::new(&connection, name)))
            }
            Ok(_) | Err(_) => BucketAccess::ProvesNothing,
        }
    }
}

impl LastWriteWins for BucketKeys {
    fn target(&self, record: &Record) -> Option<u64> {
        Destination::named(&self.subject_of(record)?).as_order_key()
    }

    fn follows_from_subject(&self) -> bool {
        self.settings.subject.follows_from_subject()
    }

    fn was_never_written<'a>(&'a mut self, record: &'a Record) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            if matches!(self.bucket, BucketAccess::NotOpened) {
                self.bucket = self.open().await;
            }
            let (BucketAccess::Open(reader), Some(subject)) =
                (&self.bucket, self.subject_of(record))
            else {
                return false;
            };
            // A deleted key keeps a marker, so it counts as written.
            match reader.last(&subject).await {
                Ok(_) => false,
                Err(ApiError::MessageNotFound) => true,
                Err(_) => {
                    self.bucket = BucketAccess::ProvesNothing;
                    false
                }
            }
        })
    }
}

/// Whether the stream keeps the last message of each subject, under that subject.
fn keeps_every_key(config: &StreamConfig) -> bool {
    config.keeps_what_is_settled()
        && config.max_age == 0
        && !config.allow_msg_ttl
        && !config.evicts_when_full()
        && config.own_transform().is_none()
}
