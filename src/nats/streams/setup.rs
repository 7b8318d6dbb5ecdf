//! Reads the configuration of a stream, and creates streams. An existing stream is never changed.

use serde_json::Value;

use crate::nats::client::connect::Connection;
use crate::nats::error::{ApiError, NatsError};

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
        Ok(mut info) => Ok(info.get_mut("config").map(Value::take)),
        Err(ApiError::StreamNotFound) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Creates a stream.
///
/// # Errors
/// The server refuses, for instance since another stream captures one of the subjects.
pub async fn create_stream(
    connection: &Connection,
    stream: &str,
    config: &Value,
) -> Result<(), NatsError> {
    connection
        .api
        .call::<Value>(&format!("STREAM.CREATE.{stream}"), config)
        .await?;
    Ok(())
}
