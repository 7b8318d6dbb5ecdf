//! Dead letters for `jetsink run --to`, which also starts before their stream exists.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::sleep;
use tracing::info;

use super::publish::{NatsPublisher, NoDeadLetters};
use crate::base::clock::Timestamp;
use crate::delivery::{BoxFuture, DeadLetterError, DeadLetterPublisher, PublishReceipt, Rejection};
use crate::message::envelope::Envelope;

const SEARCH_INTERVAL: Duration = Duration::from_secs(5);

/// Fails each publish, like [`NoDeadLetters`], until a usable stream captures the subject.
#[derive(Debug)]
pub(crate) struct AwaitedPublisher {
    publisher: Arc<NatsPublisher>,
    has_stream: AtomicBool,
}

impl AwaitedPublisher {
    pub(crate) const fn new(publisher: Arc<NatsPublisher>) -> Self {
        Self {
            publisher,
            has_stream: AtomicBool::new(false),
        }
    }

    /// Waits for the stream, and then watches it. Runs until it is dropped.
    pub(crate) async fn watch(self: Arc<Self>) {
        let stream = loop {
            if let Some(name) = self
                .publisher
                .verify()
                .await
                .ok()
                .and_then(|stream| stream.name)
            {
                break name;
            }
            sleep(SEARCH_INTERVAL).await;
        };
        info!(stream, "dead letters go to this stream from now on");
        self.has_stream.store(true, Ordering::Release);
        Arc::clone(&self.publisher).watch().await;
    }

    fn current(&self) -> &dyn DeadLetterPublisher {
        if self.has_stream.load(Ordering::Acquire) {
            &*self.publisher
        } else {
            &NoDeadLetters
        }
    }
}

impl DeadLetterPublisher for AwaitedPublisher {
    fn publish<'a>(
        &'a self,
        envelope: &'a Envelope,
        rejection: &'a Rejection,
        failed_at: Timestamp,
    ) -> BoxFuture<'a, Result<PublishReceipt, DeadLetterError>> {
        self.current().publish(envelope, rejection, failed_at)
    }

    fn publish_after_unclear_try<'a>(
        &'a self,
        envelope: &'a Envelope,
        rejection: &'a Rejection,
        failed_at: Timestamp,
    ) -> BoxFuture<'a, Result<PublishReceipt, DeadLetterError>> {
        self.current()
            .publish_after_unclear_try(envelope, rejection, failed_at)
    }

    fn preserves_messages(&self) -> bool {
        self.current().preserves_messages()
    }
}
