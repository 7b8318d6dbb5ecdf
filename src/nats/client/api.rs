//! Requests to the JetStream API.
//!
//! A request has only fields that every supported server knows.

use std::sync::Arc;
use std::time::Duration;

use async_nats::{Client, Message, Request, RequestErrorKind};
use bytes::Bytes;
use jetsink_jetstream::api::{ConsumerInfo, Failure, OWN_API, StreamInfo, StreamNames};
use jetsink_jetstream::connection::ConnectionSettings;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::client::denied::Denied;
use crate::client::link::Link;
use crate::client::placeholder::PlaceholderDetector;
use crate::client::shared_polls::SharedPolls;
use crate::error::ApiError;

/// How long a request is repeated while the response is a placeholder. The last response is then
/// accepted, since a single server can have a cluster name too.
const PLACEHOLDER_TIMEOUT: Duration = Duration::from_secs(1);
const PLACEHOLDER_RETRY_DELAY: Duration = Duration::from_millis(50);
/// One slow response can use up the timeout, so a blank response must also come this many times.
const MIN_BLANK_RESPONSES: u32 = 3;

/// One JetStream API: that of the account, of a domain, or of another account.
#[derive(Clone, Debug)]
pub(crate) struct Api {
    client: Client,
    prefix: String,
    timeout: Duration,
    /// The permission denials of the connection, which let a denied request fail at once.
    denied: Arc<Denied>,
    /// Extends the timeout while a response can be queued behind deliveries.
    link: Arc<Link>,
    /// Recognises the blank `CONSUMER.INFO` response of a replica that has not started yet.
    placeholders: Arc<PlaceholderDetector>,
    pub(super) shared_polls: SharedPolls,
}

/// The part of a response that says whether the request failed.
#[derive(Deserialize)]
struct ErrorResponse {
    error: Option<Failure>,
}

impl Api {
    pub(super) fn new(
        client: Client,
        settings: &ConnectionSettings,
        denied: Arc<Denied>,
        link: Arc<Link>,
    ) -> Self {
        Self {
            client,
            prefix: settings.api.prefix(),
            timeout: settings.request_timeout,
            denied,
            link,
            shared_polls: SharedPolls::default(),
            placeholders: Arc::default(),
        }
    }

    /// The account's own API at the connected server, with a shorter deadline; `None` if this is
    /// that API already.
    pub(crate) fn of_this_server(&self) -> Option<Self> {
        let timeout = self.timeout.min(Duration::from_secs(1));
        (self.prefix != OWN_API).then(|| Self {
            prefix: OWN_API.into(),
            timeout,
            placeholders: Arc::default(),
            shared_polls: SharedPolls::default(),
            ..self.clone()
        })
    }

    /// The subject of an operation.
    pub(crate) fn subject(&self, operation: &str) -> String {
        format!("{}.{operation}", self.prefix)
    }

    /// Asks for a stream.
    pub(crate) async fn stream(&self, name: &str) -> Result<StreamInfo, ApiError> {
        self.call(&format!("STREAM.INFO.{name}"), &Value::Null)
            .await
    }

    /// Asks for a consumer.
    pub(crate) async fn consumer(
        &self,
        stream: &str,
        name: &str,
    ) -> Result<ConsumerInfo, ApiError> {
        self.call(&format!("CONSUMER.INFO.{stream}.{name}"), &Value::Null)
            .await
    }

    /// Asks for the streams that capture a subject, or a subject that the pattern matches.
    pub(crate) async fn capturing(&self, pattern: &str) -> Result<Vec<String>, ApiError> {
        let names: StreamNames = self
            .call("STREAM.NAMES", &json!({ "subject": pattern }))
            .await?;
        Ok(names.streams.unwrap_or_default())
    }

    /// Sends a request and reads the response.
    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        operation: &str,
        arguments: &Value,
    ) -> Result<T, ApiError> {
        let response = if operation.starts_with("CONSUMER.INFO.") {
            self.request_consumer_info(operation).await?
        } else {
            self.call_raw(operation, arguments).await?
        };
        self.parse(operation, &response)
    }

    /// Sends a routine request, unless another pipeline has just received the response.
    pub(crate) async fn poll<T: DeserializeOwned>(&self, operation: &str) -> Result<T, ApiError> {
        if let Some(response) = self.shared_polls.recent(operation) {
            return self.parse(operation, &response);
        }
        let requested_at = Instant::now();
        let response = self.call_raw(operation, &Value::Null).await?;
        let parsed = self.parse(operation, &response)?;
        self.shared_polls.share(operation, requested_at, &response);
        Ok(parsed)
    }

    /// As [`stream`](Self::stream), but the state can be a second old.
    pub(crate) async fn poll_stream(&self, name: &str) -> Result<StreamInfo, ApiError> {
        self.poll(&format!("STREAM.INFO.{name}")).await
    }

    fn parse<T: DeserializeOwned>(&self, operation: &str, response: &[u8]) -> Result<T, ApiError> {
        let malformed = |source| ApiError::Malformed {
            subject: self.subject(operation),
            source,
        };
        match serde_json::from_slice(response) {
            Ok(ErrorResponse {
                error: Some(failure),
            }) => Err(failure.into()),
            Ok(ErrorResponse { error: None }) | Err(_) => {
                serde_json::from_slice(response).map_err(malformed)
            }
        }
    }

    /// Repeats `CONSUMER.INFO` until the response is not a placeholder, which would look like a
    /// consumer that has no position and nothing left to do.
    async fn request_consumer_info(&self, operation: &str) -> Result<Bytes, ApiError> {
        let local_server = || (self.prefix == OWN_API).then(|| self.client.server_info());
        let deadline = Instant::now() + PLACEHOLDER_TIMEOUT;
        let mut blank_responses = 0;
        loop {
            let response = self.call_raw(operation, &Value::Null).await?;
            if !self.placeholders.is_placeholder(&response, local_server) {
                return Ok(response);
            }
            blank_responses += 1;
            if blank_responses >= MIN_BLANK_RESPONSES && Instant::now() >= deadline {
                return Ok(response);
            }
            sleep(PLACEHOLDER_RETRY_DELAY).await;
        }
    }

    /// Sends a request and returns the bytes of the response without parsing them.
    pub(crate) async fn call_raw(
        &self,
        operation: &str,
        arguments: &Value,
    ) -> Result<Bytes, ApiError> {
        // Without the box, every task that ever sends a request would reserve room for this future.
        let response = Box::pin(self.request(operation, arguments, None)).await?;
        Ok(response.payload)
    }

    /// Sends a request and returns the whole response. A response with a subject of its own, such
    /// as a delivery, needs an `inbox`.
    pub(crate) async fn request(
        &self,
        operation: &str,
        arguments: &Value,
        inbox: Option<String>,
    ) -> Result<Message, ApiError> {
        let subject = self.subject(operation);
        let payload = if arguments.is_null() {
            Bytes::new()
        } else {
            Bytes::from(arguments.to_string())
        };
        let request = Request {
            inbox,
            ..Request::new().payload(payload).timeout(None)
        };
        let earlier_denials = self.denied.count();
        let response = self.link.timeout(
            self.timeout,
            Box::pin(self.client.send_request(subject.clone(), request)),
        );
        let subjects = [subject.as_str()];
        let response = tokio::select! {
            response = response => Some(response),
            () = self.denied.wait_for(earlier_denials, &subjects) => None,
        };
        let Some(response) = response else {
            return Err(ApiError::Denied(subject));
        };
        match response {
            Some(Ok(response)) => Ok(response),
            None => Err(ApiError::TimedOut(subject)),
            Some(Err(error)) => Err(classify(error.kind(), subject)),
        }
    }
}

/// Classifies the client's error for a request on `subject`.
fn classify(kind: RequestErrorKind, subject: String) -> ApiError {
    match kind {
        RequestErrorKind::NoResponders => ApiError::NoResponders(subject),
        RequestErrorKind::Other => ApiError::Dead,
        RequestErrorKind::InvalidSubject => ApiError::ImpossibleName,
        RequestErrorKind::TimedOut => ApiError::TimedOut(subject),
        // The client enforces the server's limit, so the error has no `err_code`.
        RequestErrorKind::MaxPayloadExceeded => ApiError::Refused(Failure {
            code: BAD_REQUEST,
            err_code: 0,
            description: format!(
                "the payload for {subject} exceeds the server's max_payload; raise that limit"
            ),
        }),
    }
}

/// The `code` of errors that the server repeats for the same request.
const BAD_REQUEST: u64 = 400;

impl From<Failure> for ApiError {
    fn from(failure: Failure) -> Self {
        match failure.err_code {
            // 10149 is the response to an update.
            10014 | 10149 => Self::ConsumerNotFound,
            10148 => Self::ConsumerExists,
            10059 => Self::StreamNotFound,
            10037 => Self::MessageNotFound,
            10039 | 10076 => Self::NoJetStream(failure),
            // These errors can end without a change of the request: the account is full, servers
            // are down, the name is in use at the moment.
            10002 | 10005 | 10013 | 10105 => Self::Server(failure),
            // Replicas without a cluster. The `code` is not 400, but the server repeats this error
            // too.
            10074 => Self::Refused(failure),
            _ if failure.code == BAD_REQUEST => Self::Refused(failure),
            _ => Self::Server(failure),
        }
    }
}

/// A number from the server as `usize`. A number that does not fit becomes the largest one.
pub(crate) fn saturating_usize(count: u64) -> usize {
    usize::try_from(count).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_above_max_payload_is_not_transient() {
        let error = classify(RequestErrorKind::MaxPayloadExceeded, "subject".to_owned());
        assert!(!error.is_transient());
        assert!(error.to_string().contains("max_payload"), "{error}");
    }
}
