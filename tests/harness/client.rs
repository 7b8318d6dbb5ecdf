//! The connection of the tests. It uses JetStream with plain requests, so that a test decides exactly what it sends.

use std::sync::atomic::Ordering;
use std::time::Duration;

use async_nats::{ConnectOptions, HeaderMap, Request};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::StreamExt as _;
use serde_json::{Value, json};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{DEADLINE, Server, ensure, eventually, pace};

/// How many requests are under way at once.
const PIPELINE: usize = 500;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer, because a repeated publish can store its message twice.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(30);
/// The error code of the JetStream API.
const NO_MESSAGE_FOUND: &str = "10037";

/// A connection to a test server.
#[derive(Clone, Debug)]
pub struct Client {
    inner: async_nats::Client,
}

/// One stored message.
#[derive(Clone, Debug)]
pub struct Stored {
    pub sequence: u64,
    pub subject: String,
    /// The header block as stored.
    pub headers: String,
    pub payload: Vec<u8>,
}

impl Stored {
    /// The first value of a header, the name in its exact case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.lines().find_map(|line| {
            let (found, value) = line.split_once(':')?;
            (found == name).then_some(value.trim())
        })
    }

    /// The body as JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.payload).unwrap()
    }
}

impl Client {
    pub async fn connect(server: &Server, options: ConnectOptions) -> Self {
        // The default of five seconds is too short for a handshake on a busy machine.
        Self::connect_to(vec![server.url()], options.connection_timeout(DEADLINE)).await
    }

    /// Connects to any of these servers.
    pub async fn connect_to(urls: Vec<String>, options: ConnectOptions) -> Self {
        let options = options.request_timeout(Some(REQUEST_TIMEOUT));
        Self {
            inner: options.connect(urls).await.unwrap(),
        }
    }

    /// A JetStream API request; the error object of the response becomes the error.
    pub async fn try_api(&self, subject: &str, body: &Value) -> Result<Value, String> {
        let body = if body.is_null() {
            Vec::new()
        } else {
            serde_json::to_vec(body).unwrap()
        };
        let answer = self
            .inner
            .request(format!("$JS.API.{subject}"), body.into())
            .await
            .map_err(|error| format!("{subject}: {error}"))?;
        let answer: Value = serde_json::from_slice(&answer.payload).unwrap();
        if answer["error"].is_null() {
            Ok(answer)
        } else {
            Err(answer["error"].to_string())
        }
    }

    /// A JetStream API request that must succeed in the end: a server that has just started may need a moment.
    pub async fn api(&self, subject: &str, body: &Value) -> Value {
        eventually(subject, async || self.try_api(subject, body).await).await
    }

    /// Waits until the server has dropped all pulls of a durable. Until then a new message can move
    /// the position of the durable, although nobody receives the message.
    pub async fn has_no_open_pull(&self, stream: &str, durable: &str) {
        eventually("no pull is open", async || {
            let info = self.consumer_info(stream, durable).await;
            ensure(info["num_waiting"] == 0, info.to_string())
        })
        .await;
    }

    /// Creates a stream.
    pub async fn create_stream(&self, config: &Value) {
        self.api(
            &format!("STREAM.CREATE.{}", config["name"].as_str().unwrap()),
            config,
        )
        .await;
    }

    /// Changes a stream.
    pub async fn update_stream(&self, config: &Value) {
        self.api(
            &format!("STREAM.UPDATE.{}", config["name"].as_str().unwrap()),
            config,
        )
        .await;
    }

    /// Creates a durable consumer.
    pub async fn create_consumer(&self, stream: &str, config: &Value) {
        let durable = config["durable_name"].as_str().unwrap();
        let body = json!({ "stream_name": stream, "config": config });
        self.api(
            &format!("CONSUMER.DURABLE.CREATE.{stream}.{durable}"),
            &body,
        )
        .await;
    }

    /// `state` and `config` of a stream.
    pub async fn stream_info(&self, stream: &str) -> Value {
        self.api(&format!("STREAM.INFO.{stream}"), &Value::Null)
            .await
    }

    /// What the server says about a durable.
    pub async fn consumer_info(&self, stream: &str, durable: &str) -> Value {
        self.api(&format!("CONSUMER.INFO.{stream}.{durable}"), &Value::Null)
            .await
    }

    /// Waits until the durable has settled every message that the stream has confirmed so far.
    pub async fn drained(&self, stream: &str, durable: &str) {
        eventually("the durable is drained", async || {
            let info = self.consumer_info(stream, durable).await;
            if info["num_pending"] != 0 || info["num_ack_pending"] != 0 {
                return Err(info.to_string());
            }
            // A durable counts a message as pending only a moment after the stream confirms it.
            match self.next_undelivered(stream, &info).await? {
                Some(sequence) => Err(format!("message {sequence} is not delivered: {info}")),
                None => Ok(()),
            }
        })
        .await;
    }

    /// The sequence of a stored message that this durable has still to deliver.
    async fn next_undelivered(&self, stream: &str, durable: &Value) -> Result<Option<u64>, String> {
        let config = &durable["config"];
        let filters = match (&config["filter_subjects"], &config["filter_subject"]) {
            (Value::Array(filters), _) => filters.clone(),
            (_, Value::Null) => vec![json!(">")],
            (_, filter) => vec![filter.clone()],
        };
        let next = durable["delivered"]["stream_seq"].as_u64().unwrap() + 1;
        let subject = format!("STREAM.MSG.GET.{stream}");
        for filter in filters {
            let request = json!({ "seq": next, "next_by_subj": filter });
            match self.try_api(&subject, &request).await {
                Ok(found) => return Ok(found["message"]["seq"].as_u64()),
                Err(error) if error.contains(NO_MESSAGE_FOUND) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Waits until the stream has stored this sequence, for publishers that get no confirmation.
    pub async fn has_stored(&self, stream: &str, sequence: u64) {
        eventually("the stream has stored the messages", async || {
            let state = &self.stream_info(stream).await["state"];
            ensure(
                state["last_seq"].as_u64() >= Some(sequence),
                state.to_string(),
            )
        })
        .await;
    }

    /// Publishes a message and awaits the stream's confirmation. Returns the sequence.
    pub async fn publish(&self, subject: &str, payload: impl Into<Vec<u8>>) -> u64 {
        self.publish_with(subject, HeaderMap::new(), payload).await
    }

    pub async fn publish_with(
        &self,
        subject: &str,
        headers: HeaderMap,
        payload: impl Into<Vec<u8>>,
    ) -> u64 {
        let payload = payload.into();
        eventually("the stream confirms a publish", async || {
            let mut request = Request::new()
                .payload(payload.clone().into())
                .timeout(Some(PUBLISH_TIMEOUT));
            if !headers.is_empty() {
                request = request.headers(headers.clone());
            }
            let statistics = self.inner.statistics();
            let connects = statistics.connects.load(Ordering::Relaxed);
            let mut response = Box::pin(self.inner.send_request(subject.to_owned(), request));
            let sent = loop {
                if let Ok(sent) = timeout(REQUEST_TIMEOUT, &mut response).await {
                    break sent;
                }
                if statistics.connects.load(Ordering::Relaxed) != connects {
                    return Err("the connection was lost".to_owned());
                }
            };
            let answer = sent.map_err(|error| error.to_string())?;
            let answer: Value =
                serde_json::from_slice(&answer.payload).map_err(|error| error.to_string())?;
            answer["seq"].as_u64().ok_or_else(|| answer.to_string())
        })
        .await
    }

    /// Publishes messages in this order, and awaits every confirmation. Returns the sequences.
    pub async fn publish_many(&self, subject: &str, payloads: Vec<Vec<u8>>) -> Vec<u64> {
        // This request proves that the connection works. A connection that has just died would lose the messages.
        self.api("INFO", &Value::Null).await;
        let inbox = self.inner.new_inbox();
        let mut answers = self.inner.subscribe(inbox.clone()).await.unwrap();
        let mut sequences = Vec::with_capacity(payloads.len());
        for chunk in payloads.chunks(PIPELINE) {
            for payload in chunk {
                let payload = payload.clone().into();
                self.inner
                    .publish_with_reply(subject.to_owned(), inbox.clone(), payload)
                    .await
                    .unwrap();
            }
            for _ in chunk {
                let answer = timeout(DEADLINE, answers.next())
                    .await
                    .expect("no confirmation in time")
                    .unwrap();
                let answer: Value = serde_json::from_slice(&answer.payload).unwrap();
                sequences.push(
                    answer["seq"]
                        .as_u64()
                        .unwrap_or_else(|| panic!("not stored: {answer}")),
                );
            }
        }
        sequences
    }

    /// Publishes steadily to `src.a` until `stop` is cancelled. Returns the number of messages.
    pub async fn publish_until(&self, stop: &CancellationToken) -> u64 {
        let mut count = 0;
        while !stop.is_cancelled() {
            // The rate falls, so that a slow machine does not get a larger backlog as well.
            pace(Duration::from_millis(1 + count / 100)).await;
            let body = format!("{{\"number\":{count},\"pad\":\"{}\"}}", "p".repeat(200));
            self.publish("src.a", body).await;
            count += 1;
        }
        count
    }

    /// Deletes messages of a stream, many requests under way at once.
    pub async fn delete_many(&self, stream: &str, sequences: &[u64]) {
        let inbox = self.inner.new_inbox();
        let mut answers = self.inner.subscribe(inbox.clone()).await.unwrap();
        for chunk in sequences.chunks(PIPELINE) {
            for sequence in chunk {
                let body = json!({ "seq": sequence, "no_erase": true }).to_string();
                let subject = format!("$JS.API.STREAM.MSG.DELETE.{stream}");
                self.inner
                    .publish_with_reply(subject, inbox.clone(), body.into())
                    .await
                    .unwrap();
            }
            for _ in chunk {
                let answer = timeout(DEADLINE, answers.next())
                    .await
                    .expect("no answer in time")
                    .unwrap();
                let answer: Value = serde_json::from_slice(&answer.payload).unwrap();
                assert_eq!(answer["success"], true, "{answer}");
            }
        }
    }

    /// One stored message; `None` if it is not there.
    pub async fn message(&self, stream: &str, sequence: u64) -> Option<Stored> {
        self.get_message(stream, json!({ "seq": sequence })).await
    }

    /// The newest stored message of a subject.
    pub async fn last_message(&self, stream: &str, subject: &str) -> Option<Stored> {
        self.get_message(stream, json!({ "last_by_subj": subject }))
            .await
    }

    async fn get_message(&self, stream: &str, request: Value) -> Option<Stored> {
        let subject = format!("STREAM.MSG.GET.{stream}");
        // A request that times out says nothing about the message.
        let answer = eventually(&subject, async || {
            match self.try_api(&subject, &request).await {
                Ok(answer) => Ok(Some(answer)),
                Err(error) if error.contains("err_code") => Ok(None),
                Err(error) => Err(error),
            }
        })
        .await?;
        let message = &answer["message"];
        let decode = |field: &Value| STANDARD.decode(field.as_str().unwrap_or_default()).unwrap();
        Some(Stored {
            sequence: message["seq"].as_u64().unwrap(),
            subject: message["subject"].as_str().unwrap().to_owned(),
            headers: String::from_utf8_lossy(&decode(&message["hdrs"])).into_owned(),
            payload: decode(&message["data"]),
        })
    }

    /// Every stored message.
    pub async fn messages(&self, stream: &str) -> Vec<Stored> {
        let info = self.stream_info(stream).await;
        let (first, last) = (
            info["state"]["first_seq"].as_u64(),
            info["state"]["last_seq"].as_u64(),
        );
        let mut stored = Vec::new();
        for sequence in first.unwrap()..=last.unwrap() {
            stored.extend(self.message(stream, sequence).await);
        }
        stored
    }

    /// The async-nats client, for everything that this type does not offer.
    pub const fn core(&self) -> &async_nats::Client {
        &self.inner
    }
}
