//! The alarm for an interest stream whose durable was deleted, if the daemon cannot replace it.
//!
//! Such a stream keeps nothing for the pipeline, so each publish is lost until the durable exists
//! again. Any other stream keeps its messages, and a person must choose where a new durable starts.

use std::time::Duration;

use jetsink_config::Settings;
use jetsink_diagnostics::Warning;
use jetsink_nats::{ApiError, Connection};
use jetsink_telemetry::Health;
use tokio::time::timeout;

/// Tells this cause of `publishes_vanish` from the others.
const CAUSE: &str = "deleted durable";
/// The runner can be waiting for the check, and the next failed bind repeats it.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct LostInterest<'a> {
    settings: &'a Settings,
    health: &'a Health,
    is_raised: bool,
}

impl<'a> LostInterest<'a> {
    pub(super) const fn new(settings: &'a Settings, health: &'a Health) -> Self {
        Self {
            settings,
            health,
            is_raised: false,
        }
    }

    /// Raises, renews or ends the alarm. While it lasts, returns what is wrong.
    pub(super) async fn check(&mut self, connection: &Connection) -> Option<String> {
        if !self.is_lost(connection).await.unwrap_or(self.is_raised) {
            self.end();
            return None;
        }
        let consumer = &self.settings.consumer;
        let problem = format!(
            "durable {} was deleted, so publishes vanish now: interest stream {} keeps no message \
             for this pipeline",
            consumer.durable, consumer.stream
        );
        let remedy = self.settings.durable_creation_advice();
        let text = format!("{problem}. To end the loss, {remedy}");
        self.health.raise(Warning::PublishesVanish, CAUSE, &text);
        self.is_raised = true;
        Some(problem)
    }

    pub(super) fn end(&mut self) {
        if std::mem::take(&mut self.is_raised) {
            self.health
                .retain_causes(Warning::PublishesVanish, |cause| cause != CAUSE);
        }
    }

    /// Whether the durable is lost, and the next binding will try to replace it.
    pub(super) async fn is_replaceable(&self, connection: &Connection) -> bool {
        self.settings.consumer.replaces_deleted() && self.is_lost(connection).await == Some(true)
    }

    /// Whether the stream has interest retention and lacks the durable. `None` if the server does
    /// not say.
    async fn is_lost(&self, connection: &Connection) -> Option<bool> {
        let consumer = &self.settings.consumer;
        if consumer.watches() {
            return Some(false);
        }
        let read = async {
            match connection
                .durable_info(&consumer.stream, &consumer.durable)
                .await
            {
                Err(ApiError::ConsumerNotFound) => {
                    let stream = connection.stream(&consumer.stream).await.ok()?;
                    Some(stream.config.retention == "interest")
                }
                Ok(_) | Err(ApiError::StreamNotFound) => Some(false),
                Err(_) => None,
            }
        };
        timeout(CHECK_TIMEOUT, Box::pin(read)).await.ok()?
    }
}
