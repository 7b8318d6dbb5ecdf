//! Finds the stream that captures the advisories, and binds the durable there.

use std::sync::Arc;

use jetsink_base::subject::SubjectPattern;
use jetsink_jetstream::api::{ADVISORIES_ACK_WAIT, ADVISORIES_DESCRIPTION};
use serde_json::{Value, json};

use crate::advisories::names::{advisory_durable, advisory_filter, advisory_subjects};
use crate::advisories::reader::{AdvisoryReader, PULL_LIFETIME};
use crate::client::connect::Connection;
use crate::durable::bind::{BindPlan, BoundConsumer, bind};
use crate::durable::fields::to_nanoseconds;
use crate::durable::limits::send_within_limits;
use crate::error::{ApiError, NatsError};
use crate::settings::{BindMode, ConsumerSettings};

/// The configuration of the advisory durable. With `watches`, its description says that it serves a
/// watcher of an application's durable. The server chooses a `max_ack_pending` within its limits,
/// usually 1000.
pub fn advisory_durable_configuration(stream: &str, durable: &str, watches: bool) -> Value {
    let description = if watches {
        "Failures of an application, watched by jetsink"
    } else {
        ADVISORIES_DESCRIPTION
    };
    json!({
        "durable_name": advisory_durable(stream, durable),
        "description": description,
        "filter_subject": advisory_filter(stream, durable),
        "ack_policy": "explicit",
        "deliver_policy": "all",
        "replay_policy": "instant",
        "ack_wait": to_nanoseconds(ADVISORIES_ACK_WAIT),
        "max_deliver": -1,
    })
}

/// Creates the advisory durable, and returns false if it exists. `watches` selects the description
/// of a watcher's durable.
pub async fn create_advisory_durable(
    connection: &Connection,
    advisory_stream: &str,
    stream: &str,
    durable: &str,
    watches: bool,
) -> Result<bool, NatsError> {
    let name = advisory_durable(stream, durable);
    match connection.api.consumer(advisory_stream, &name).await {
        Ok(_) => return Ok(false),
        Err(ApiError::ConsumerNotFound) => {}
        Err(error) => return Err(error.into()),
    }
    let mut config = advisory_durable_configuration(stream, durable, watches);
    match send_within_limits::<Value>(
        &connection.api,
        (advisory_stream, &name),
        &mut config,
        "create",
    )
    .await
    {
        Ok(_) => Ok(true),
        Err(ApiError::ConsumerExists) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

impl AdvisoryReader {
    /// The stream that captures the advisories, if there is one.
    pub(super) async fn find_stream(&self) -> Result<Option<String>, NatsError> {
        if let Some(stream) = &self.settings.stream {
            return Ok(Some(stream.clone()));
        }
        let [exhausted, _] = self.subjects();
        Ok(self
            .bound
            .connection
            .api
            .capturing(&exhausted)
            .await?
            .into_iter()
            .next())
    }

    /// Binds the durable on this stream.
    pub(super) async fn bind(&self, stream: String) -> Result<BoundConsumer, NatsError> {
        let (source, consumer) = (&self.bound.names.stream, &self.bound.names.consumer);
        // The metrics and the readiness of the daemon are about its own durable.
        let connection = self.bound.connection.with_observer(Arc::new(()));
        let settings = ConsumerSettings {
            stream,
            durable: advisory_durable(source, consumer),
            mode: if self.may_create {
                BindMode::CreateIfMissing
            } else {
                BindMode::Bind
            },
            filter_subjects: vec![advisory_filter(source, consumer)],
            max_deliver: Some(-1),
            expires: PULL_LIFETIME,
            ..ConsumerSettings::default()
        };
        let plan = BindPlan {
            bound_before: *self.state.bound_before.lock(),
            wanted_ack_pending: 1000,
            // The known malformed messages, whose delivery ends the connection.
            quarantine: Arc::clone(&self.state.quarantine),
            ..BindPlan::default()
        };
        let mut bound = bind(&connection, &settings, plan).await?;
        let Some(stream) = &bound.stream else {
            return Ok(bound);
        };
        let captured: Vec<_> = stream
            .config
            .subjects
            .iter()
            .filter_map(|pattern| SubjectPattern::parse(pattern).ok())
            .collect();
        let is_missing =
            |subject: &String| !captured.iter().any(|pattern| pattern.matches(subject));
        let [exhausted, terminated] = self.subjects();
        if is_missing(&exhausted) {
            return Err(NatsError::Settings(format!(
                "advisory stream {} does not capture {exhausted}",
                bound.names.stream
            )));
        }
        if is_missing(&terminated) {
            bound.warnings.push(format!(
                "it does not capture {terminated}, so terminated messages get no dead letter"
            ));
        }
        Ok(bound)
    }

    fn subjects(&self) -> [String; 2] {
        advisory_subjects(&self.bound.names.stream, &self.bound.names.consumer)
    }
}
