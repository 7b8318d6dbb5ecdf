//! Tells from its durable whether a pipeline is running.

use std::time::Duration;

use futures_util::future::join_all;
use jetsink_config::Settings;
use jetsink_nats::{ApiError, Connection, advisory_subjects, find_capturing_stream};
use jetsink_pipeline::plan;
use tokio::time::{sleep, timeout};

use super::{CONCURRENCY, REQUEST_TIMEOUT};

/// The time between two samples, which is far longer than the gap between two pulls.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(700);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PipelineState {
    /// Its durable does not exist yet.
    New,
    Stopped,
    Running,
    Unknown,
}

impl PipelineState {
    /// The states of these pipelines of the connection's account, in their order.
    pub(super) async fn of_each(connection: &Connection, pipelines: &[&Settings]) -> Vec<Self> {
        let mut states = Self::sample(connection, pipelines).await;
        if states.contains(&Self::Stopped) {
            sleep(SAMPLE_INTERVAL).await;
            let later = Self::sample(connection, pipelines).await;
            for (state, later) in states.iter_mut().zip(later) {
                *state = state.followed_by(later);
            }
        }
        states
    }

    /// Between two pulls, a running pipeline looks stopped. So only a later sample can confirm that.
    const fn followed_by(self, later: Self) -> Self {
        match self {
            Self::Stopped => later,
            Self::New | Self::Running | Self::Unknown => self,
        }
    }

    async fn sample(connection: &Connection, pipelines: &[&Settings]) -> Vec<Self> {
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
    pub(super) const fn needs_connections(self) -> bool {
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

#[cfg(test)]
mod tests {
    use super::PipelineState::{Running, Stopped, Unknown};

    #[test]
    fn a_pipeline_is_stopped_only_if_both_samples_say_so() {
        assert_eq!(Stopped.followed_by(Stopped), Stopped);
        assert_eq!(Stopped.followed_by(Running), Running);
        assert_eq!(Running.followed_by(Stopped), Running);
        assert_eq!(Stopped.followed_by(Unknown), Unknown);
    }
}
