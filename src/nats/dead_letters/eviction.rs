//! Keeps dead letters out of a stream in which they could evict older ones.

use std::time::Duration;

use jetsink_delivery::DeadLetterError;
use jetsink_jetstream::api::StreamInfo;
use jetsink_jetstream::preflight::{Footprint, Headroom};
use serde_json::json;
use tokio::sync::{Mutex, RwLock, RwLockReadGuard};
use tokio::time::Instant;

use crate::client::connect::Connection;
use crate::error::ApiError;

/// After this time, a reading may lack too many letters of other publishers.
const MAX_READING_AGE: Duration = Duration::from_millis(250);

/// Admits the dead letters of one publisher to a stream that evicts.
#[derive(Debug, Default)]
pub(super) struct EvictionGuard {
    reading: Mutex<Option<(Headroom, Instant)>>,
    /// Each publish shares this lock. A reading waits for them, so it counts each letter once.
    publishes: RwLock<()>,
}

impl EvictionGuard {
    /// Returns a permit, which the caller holds until its publish has ended. `read` is only awaited
    /// if the last reading is outdated.
    ///
    /// # Errors
    /// The letter could evict another, or the stream cannot be read.
    pub(super) async fn admit(
        &self,
        subject: &str,
        letter: Footprint,
        read: impl Future<Output = Result<Headroom, ApiError>>,
    ) -> Result<RwLockReadGuard<'_, ()>, DeadLetterError> {
        let mut reading = self.reading.lock().await;
        let current = reading
            .take()
            .filter(|(headroom, at)| !headroom.is_spent() && at.elapsed() < MAX_READING_AGE);
        let current = if let Some(current) = current {
            current
        } else {
            let _no_publishes = self.publishes.write().await;
            let headroom = read
                .await
                .map_err(|error| DeadLetterError::Unavailable(error.to_string()))?;
            (headroom, Instant::now())
        };
        let (headroom, _) = reading.insert(current);
        headroom
            .admit(subject, letter)
            .map_err(|error| DeadLetterError::Refused(error.to_string()))?;
        Ok(self.publishes.read().await)
    }
}

impl Connection {
    /// Reads how much room a stream has for dead letters whose subjects match `pattern`.
    pub async fn headroom(&self, stream: &str, pattern: &str) -> Result<Headroom, ApiError> {
        let mut info = self.api.stream(stream).await?;
        if info.config.evicts_per_subject() {
            let is_renamed = info.config.subject_transform.is_some();
            let request = json!({ "subjects_filter": if is_renamed { ">" } else { pattern } });
            let operation = format!("STREAM.INFO.{stream}");
            info = self.api.call::<StreamInfo>(&operation, &request).await?;
        }
        Ok(Headroom::of(&info))
    }
}
