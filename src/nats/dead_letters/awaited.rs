//! Dead letters for `jetsink run --to`, which also starts before their stream exists, and creates
//! it for the first one.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_delivery::{
    BoxFuture, DeadLetterError, DeadLetterPublisher, PublishReceipt, Rejection,
};
use jetsink_message::envelope::Envelope;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::publish::{NatsPublisher, NoDeadLetters};
use crate::error::NatsError;

const SEARCH_INTERVAL: Duration = Duration::from_secs(5);
/// The letters of a burst share one failed creation.
const CREATION_INTERVAL: Duration = Duration::from_secs(10);

/// Creates the dead-letter stream. The error is a text for the operator.
pub type StreamCreator = Box<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

/// Fails each publish, like [`NoDeadLetters`], until a usable stream captures the subject.
pub struct AwaitedPublisher {
    publisher: Arc<NatsPublisher>,
    /// `None` if somebody else must create the stream.
    creator: Option<StreamCreator>,
    has_stream: AtomicBool,
    has_failed: AtomicBool,
    /// When the creation last failed. The lock lets one letter at a time try it.
    failed_at: Mutex<Option<Instant>>,
}

impl AwaitedPublisher {
    pub fn new(publisher: Arc<NatsPublisher>, creator: Option<StreamCreator>) -> Self {
        Self {
            publisher,
            creator,
            has_stream: AtomicBool::new(false),
            has_failed: AtomicBool::new(false),
            failed_at: Mutex::default(),
        }
    }

    /// Waits for the stream, and then watches it. Runs until it is dropped.
    pub async fn watch(self: Arc<Self>) {
        while !self.has_stream() && self.find_stream().await.is_err() {
            sleep(SEARCH_INTERVAL).await;
        }
        Arc::clone(&self.publisher).watch().await;
    }

    fn has_stream(&self) -> bool {
        self.has_stream.load(Ordering::Acquire)
    }

    /// Begins to use the stream that captures the subject.
    async fn find_stream(&self) -> Result<(), NatsError> {
        let found = self.publisher.verify().await?;
        let stream = found
            .name
            .ok_or_else(|| NatsError::DeadLetterStream(found.warnings.join("; ")))?;
        if !self.has_stream.swap(true, Ordering::AcqRel) {
            info!(stream, "dead letters go to this stream from now on");
        }
        Ok(())
    }

    /// The publisher for a dead letter that is due now.
    async fn for_letter(&self) -> &dyn DeadLetterPublisher {
        if let Some(creator) = self.creator.as_ref().filter(|_| !self.has_stream()) {
            let mut failed_at = self.failed_at.lock().await;
            let is_due = failed_at.is_none_or(|at| at.elapsed() >= CREATION_INTERVAL);
            if is_due
                && !self.has_stream()
                && let Err(error) = Box::pin(self.create_stream(creator)).await
            {
                *failed_at = Some(Instant::now());
                if !self.has_failed.swap(true, Ordering::AcqRel) {
                    warn!(
                        error,
                        "jetsink cannot create the dead-letter stream, so rejected messages stay on their stream"
                    );
                }
            }
        }
        if self.has_stream() {
            &*self.publisher
        } else {
            &NoDeadLetters
        }
    }

    async fn create_stream(&self, creator: &StreamCreator) -> Result<(), String> {
        // The start refuses this only if the dead-letter stream exists.
        if !self.publisher.preserves_messages() && !self.publisher.settings.record.allow_body_loss {
            return Err(
                "dead letters would lack the only copy of their payloads; set dead_letter.include_payload = true, or \
                 dead_letter.allow_body_loss = true if payloads may be lost"
                    .to_owned(),
            );
        }
        let created = creator().await;
        // Another job can have been faster, so only the result counts.
        let found = self.find_stream().await;
        found.map_err(|error| created.err().unwrap_or_else(|| error.to_string()))
    }
}

impl DeadLetterPublisher for AwaitedPublisher {
    fn publish<'a>(
        &'a self,
        envelope: &'a Envelope,
        rejection: &'a Rejection,
        had_unclear_try: bool,
        failed_at: Timestamp,
    ) -> BoxFuture<'a, Result<PublishReceipt, DeadLetterError>> {
        Box::pin(async move {
            let publisher = self.for_letter().await;
            publisher
                .publish(envelope, rejection, had_unclear_try, failed_at)
                .await
        })
    }

    fn preserves_messages(&self) -> bool {
        // Otherwise jetsink would give up on no message, and so never create the stream.
        let expects_stream = self.creator.is_some() && !self.has_failed.load(Ordering::Acquire);
        (self.has_stream() || expects_stream) && self.publisher.preserves_messages()
    }
}

impl fmt::Debug for AwaitedPublisher {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("AwaitedPublisher")
            .field("has_stream", &self.has_stream)
            .finish_non_exhaustive()
    }
}
