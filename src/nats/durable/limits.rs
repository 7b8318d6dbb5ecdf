//! Handles the limits that server, account and stream set for a durable. A default value is lowered
//! to fit them; a configured value causes an error that names its key.
//!
//! No request returns the limits of the server. So a dry run sends the configuration with an
//! invalid field, which the server checks after its limits. The server always refuses that request,
//! and the error shows whether something else is wrong.

use std::time::Duration;

use jetsink_jetstream::api::Failure;
use jetsink_jetstream::preflight::OVERLAP_REMEDY;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use tokio::time::timeout;

use crate::client::api::Api;
use crate::durable::create::send_configuration;
use crate::durable::fields::new_configuration;
use crate::error::ApiError;
use crate::settings::ConsumerSettings;

/// The error for a `max_ack_pending` above a limit. Its description ends with the limit.
const ACK_PENDING_EXCEEDED: u64 = 10121;
/// Server, account and stream each have a limit, and an error names only one.
const ACK_PENDING_LIMITS: usize = 3;
/// The timeout of a dry run. An import that leaves the subject out gives no response.
const DRY_RUN_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends the configuration of a new durable, and lowers its `max_ack_pending` to what is allowed.
///
/// # Errors
/// As [`send_configuration`].
pub(crate) async fn send_within_limits<T: DeserializeOwned>(
    api: &Api,
    names: (&str, &str),
    config: &mut Value,
    action: &str,
) -> Result<T, ApiError> {
    for _ in 0..ACK_PENDING_LIMITS {
        match send_configuration(api, names, config.clone(), action).await {
            Err(ApiError::Refused(failure)) if failure.err_code == ACK_PENDING_EXCEEDED => {
                // With 0 the server chooses a value that fits.
                let limit = failure
                    .description
                    .rsplit(' ')
                    .next()
                    .and_then(|word| word.parse().ok());
                set(config, "max_ack_pending", json!(limit.unwrap_or(0_u64)));
            }
            response => return response,
        }
    }
    send_configuration(api, names, config.clone(), action).await
}

/// Sends the configuration of the durable that the file describes, if it does not exist.
///
/// # Errors
/// As [`send_configuration`]. A refusal names the keys concerned.
pub(super) async fn send_new<T: DeserializeOwned>(
    api: &Api,
    settings: &ConsumerSettings,
    config: &mut Value,
    action: &str,
) -> Result<T, ApiError> {
    let names = (settings.stream.as_str(), settings.durable.as_str());
    let response = match settings.max_ack_pending {
        None => send_within_limits(api, names, config, action).await,
        Some(_) => send_configuration(api, names, config.clone(), action).await,
    };
    response.map_err(name_keys)
}

/// What the server would do with a durable that does not exist yet.
pub(crate) struct DryRun {
    /// The `max_ack_pending` that it gets where the file does not set one.
    pub(crate) ack_pending: usize,
    /// Why the server would refuse it, if that is known.
    pub(crate) refusal: Option<String>,
}

/// Tries the creation of the durable, and creates nothing.
pub(crate) async fn try_creation(
    api: &Api,
    settings: &ConsumerSettings,
    wanted_ack_pending: usize,
) -> DryRun {
    let mut config = with_invalid_field(new_configuration(settings, wanted_ack_pending));
    // The wrong action is a second safeguard, on servers that know actions.
    let response = timeout(
        DRY_RUN_TIMEOUT,
        send_new(api, settings, &mut config, "update"),
    )
    .await;
    let sent = config
        .get("max_ack_pending")
        .and_then(Value::as_u64)
        .and_then(|sent| sent.try_into().ok());
    DryRun {
        ack_pending: sent.unwrap_or(wanted_ack_pending),
        refusal: response.ok().and_then(refusal),
    }
}

/// Why the server would refuse this configuration, if that is known. Changes nothing. `exists`:
/// whether the durable exists.
pub(crate) async fn try_configuration(
    api: &Api,
    names: (&str, &str),
    config: Map<String, Value>,
    exists: bool,
) -> Option<String> {
    let wrong_action = if exists { "create" } else { "update" };
    let request = send_configuration(api, names, with_invalid_field(config), wrong_action);
    refusal(
        timeout(DRY_RUN_TIMEOUT, request)
            .await
            .ok()?
            .map_err(name_keys),
    )
}

/// Adds the keys concerned to a refusal of the server.
pub(super) fn name_keys(mut error: ApiError) -> ApiError {
    if let ApiError::Refused(failure) = &mut error
        && let Some(keys) = keys_of(failure)
    {
        failure.description = format!("{keys}: {}", failure.description);
        // The check before cannot see a durable that another pipeline creates at the same time.
        if matches!(failure.err_code, 10099 | 10100) {
            failure.description += &format!("; {OVERLAP_REMEDY}");
        }
    }
    error
}

/// The keys whose values cause this error.
const fn keys_of(failure: &Failure) -> Option<&'static str> {
    Some(match failure.err_code {
        ACK_PENDING_EXCEEDED => "consumer.max_ack_pending",
        10074 | 10126 | 10134 => "consumer.replicas",
        10093 | 10099 | 10100 | 10138 => "consumer.filter_subjects",
        10094 | 10101 => "consumer.deliver_policy",
        10098 => "consumer.ack_policy",
        10102 => "consumer.durable",
        10116 => "consumer.backoff and consumer.max_deliver",
        10135 => "consumer.metadata",
        _ => return None,
    })
}

/// The configuration with a sampling frequency that is no number. Every server refuses that
/// (10095).
fn with_invalid_field(config: Map<String, Value>) -> Value {
    let mut config = Value::Object(config);
    set(&mut config, "sample_freq", json!("dry run of jetsink"));
    config
}

/// The refusal of a dry run, if a key of the file is its cause.
fn refusal(response: Result<Value, ApiError>) -> Option<String> {
    let Err(ApiError::Refused(failure)) = response else {
        return None;
    };
    keys_of(&failure).map(|_| failure.to_string())
}

fn set(config: &mut Value, field: &str, value: Value) {
    if let Some(config) = config.as_object_mut() {
        config.insert(field.into(), value);
    }
}
