//! The request that creates or changes a durable. It has three subjects, and a user can be
//! permitted for any one of them.

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::client::api::Api;
use crate::error::ApiError;

/// The API operations, in the order in which they are tried: the current form, the current form
/// with the filter, and the form of servers below 2.9.
pub(crate) fn create_operations(stream: &str, durable: &str, filter: Option<&str>) -> Vec<String> {
    let current = format!("CONSUMER.CREATE.{stream}.{durable}");
    let with_filter = filter
        .filter(|filter| !filter.is_empty())
        .map(|filter| format!("{current}.{filter}"));
    let legacy = format!("CONSUMER.DURABLE.CREATE.{stream}.{durable}");
    [Some(current), with_filter, Some(legacy)]
        .into_iter()
        .flatten()
        .collect()
}

/// Sends the configuration of a durable. `action` is `create` or `update`; servers below 2.10
/// ignore it.
///
/// # Errors
/// The server refuses. If no subject reaches it, the error is that of the first one.
pub(crate) async fn send_configuration<T: DeserializeOwned>(
    api: &Api,
    (stream, durable): (&str, &str),
    config: Value,
    action: &str,
) -> Result<T, ApiError> {
    let operations = create_operations(
        stream,
        durable,
        config.get("filter_subject").and_then(Value::as_str),
    );
    let request = json!({ "stream_name": stream, "config": config, "action": action });
    let mut first_error = None;
    for operation in operations {
        match api.call(&operation, &request).await {
            // An import or a leaf link that leaves a subject out reports no denial. Repeating the
            // request does no harm.
            Err(
                error @ (ApiError::Denied(_) | ApiError::NoResponders(_) | ApiError::TimedOut(_)),
            ) => {
                first_error.get_or_insert(error);
            }
            response => return response,
        }
    }
    Err(first_error.unwrap_or(ApiError::ImpossibleName))
}
