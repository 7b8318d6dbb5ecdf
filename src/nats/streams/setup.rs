//! Lists, creates and updates streams.

use jetsink_jetstream::api::{StreamInfo, StreamNames};
use serde_json::{Value, json};

use crate::client::connect::Connection;
use crate::error::{ApiError, NatsError};

/// The configuration of a stream; `None` if the stream does not exist.
///
/// # Errors
/// The request fails.
pub async fn stream_configuration(
    connection: &Connection,
    stream: &str,
) -> Result<Option<Value>, NatsError> {
    match connection
        .api
        .call::<Value>(&format!("STREAM.INFO.{stream}"), &Value::Null)
        .await
    {
        Ok(info) => Ok(config_of(info)),
        Err(ApiError::StreamNotFound) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// The subjects that match a filter and have messages; `None` if there are more than `limit`, which
/// must not exceed the server's page of 100,000 subjects.
pub async fn stream_subjects(
    connection: &Connection,
    stream: &str,
    filter: &str,
    limit: usize,
) -> Result<Option<Vec<String>>, NatsError> {
    let operation = format!("STREAM.INFO.{stream}");
    // A long list could close a leaf link. A page beyond its end has only the total.
    let beyond_end = json!({ "subjects_filter": filter, "offset": i32::MAX });
    let counted: StreamInfo = connection.api.call(&operation, &beyond_end).await?;
    if counted.total > limit {
        return Ok(None);
    }
    let request = json!({ "subjects_filter": filter });
    let listed: StreamInfo = connection.api.call(&operation, &request).await?;
    let subjects = listed.state.subjects.unwrap_or_default();
    Ok(Some(subjects.into_keys().collect()))
}

/// Creates a stream, and returns its configuration as the server has it.
///
/// # Errors
/// The server refuses, for instance since another stream captures one of the subjects.
pub async fn create_stream(
    connection: &Connection,
    stream: &str,
    config: &Value,
) -> Result<Option<Value>, NatsError> {
    let operation = format!("STREAM.CREATE.{stream}");
    Ok(config_of(connection.api.call(&operation, config).await?))
}

/// Replaces the configuration of a stream, and returns it as the server has it.
pub async fn update_stream(
    connection: &Connection,
    stream: &str,
    config: &Value,
) -> Result<Option<Value>, NatsError> {
    let operation = format!("STREAM.UPDATE.{stream}");
    Ok(config_of(connection.api.call(&operation, config).await?))
}

fn config_of(mut info: Value) -> Option<Value> {
    info.get_mut("config").map(Value::take)
}

/// The names of all streams of the account.
pub async fn stream_names(connection: &Connection) -> Result<Vec<String>, NatsError> {
    let mut names = Vec::new();
    loop {
        let request = json!({ "offset": names.len() });
        let page: StreamNames = connection.api.call("STREAM.NAMES", &request).await?;
        // Some servers repeat the last page for an offset at the end.
        match page
            .streams
            .filter(|page| page.first().is_some_and(|first| !names.contains(first)))
        {
            Some(page) => names.extend(page),
            None => return Ok(names),
        }
    }
}
