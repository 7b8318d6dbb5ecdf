//! Tells from its durable whether a pipeline is running.

use futures_util::future::join_all;
use tokio::time::timeout;

use super::{CONCURRENCY, REQUEST_TIMEOUT};
use crate::config::Settings;
use crate::nats::{ApiError, Connection, advisory_subjects, find_capturing_stream};
use crate::pipeline::plan;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PipelineState {
    /// Its durable does not exist yet.
    New,
    Stopped,
    Running,
    Unknown,
}

impl PipelineState {
    /// The states of these pipelines of the connection's account, in their order.
    pub(crate) async fn of_each(connection: &Connection, pipelines: &[&Settings]) -> Vec<Self> {
        let mut states = Vec::new();
        for some in pipelines.chunks(CONCURRENCY) {
            let requests = join_all(some.iter().map(|settings| Self::of(connection, settings)));
            let Ok(responses) = timeout(REQUEST_TIMEOUT, requests).await else {
                break;
            };
            states.extend(responses);
        }
        states.resize(pipelines.len(), Self::Unknown);
        states
    }

    /// A pipeline that may be running does not count, because a false warning fails a script.
    pub(crate) const fn needs_connections(self) -> bool {
        matches!(self, Self::New | Self::Stopped)
    }

    async fn of(connection: &Connection, settings: &Settings) -> Self {
        let consumer = &settings.consumer;
        if !consumer.watches() {
            return Self::of_durable(connection, &consumer.stream, &consumer.durable).await;
        }
        // A watcher pulls only advisories.
        let letters = plan(settings).dead_letters;
        let Some((stream, durable)) = letters.and_then(|letters| letters.advisories) else {
            return Self::Unknown;
        };
        if stream != "*" {
            return Self::of_durable(connection, &stream, &durable).await;
        }
        let [subject, _] = advisory_subjects(&consumer.stream, &consumer.durable);
        match find_capturing_stream(connection, &subject).await {
            Ok(Some(stream)) => Self::of_durable(connection, &stream, &durable).await,
            Ok(None) => Self::New,
            Err(_) => Self::Unknown,
        }
    }

    async fn of_durable(connection: &Connection, stream: &str, durable: &str) -> Self {
        match connection.durable_info(stream, durable).await {
            // A pipeline whose memory is full has no open pull.
            Ok(info) if info.num_waiting > 0 || info.num_ack_pending > 0 => Self::Running,
            Ok(_) => Self::Stopped,
            Err(ApiError::ConsumerNotFound | ApiError::StreamNotFound) => Self::New,
            Err(_) => Self::Unknown,
        }
    }
}
