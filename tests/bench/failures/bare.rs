//! Bare loops of the client library. For each message, they make the requests of a watcher or a
//! redrive, but publish a fixed sample of jetsink's output, and check only that each request works.

use async_nats::{Client, HeaderMap, Message};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use jetsink_harness::Stored;
use serde::Deserialize;
use serde::de::IgnoredAny;

/// A redrive has at most this many messages in flight.
const IN_FLIGHT: usize = 256;
/// A watcher pulls this many advisories at once.
const PULL_MESSAGES: usize = 500;
const PULL_ADVISORIES: &str = "$JS.API.CONSUMER.MSG.NEXT.advisories-SRC-w.jetsink-SRC-w";

/// A message that jetsink has published.
pub(crate) struct Sample {
    subject: String,
    headers: HeaderMap,
    payload: Bytes,
}

impl From<Stored> for Sample {
    fn from(stored: Stored) -> Self {
        let mut headers = HeaderMap::new();
        for (name, value) in stored
            .headers
            .lines()
            .filter_map(|line| line.split_once(": "))
        {
            headers.insert(name, value);
        }
        Self {
            subject: stored.subject,
            headers,
            payload: stored.payload.into(),
        }
    }
}

impl Sample {
    async fn publish(&self, client: &Client, id: u64) {
        let mut headers = self.headers.clone();
        headers.insert("Nats-Msg-Id", id.to_string());
        let request =
            client.request_with_headers(self.subject.clone(), headers, self.payload.clone());
        assert_success(&request.await.unwrap());
    }
}

/// For each advisory: reads the original, publishes a letter, and sends the acknowledgements.
pub(crate) async fn watch(client: Client, messages: u64, letter: Sample) {
    let inbox = client.new_inbox();
    let advisories = client.subscribe(inbox.clone()).await.unwrap();
    let pull = async || {
        let batch = PULL_MESSAGES.to_string().into();
        client
            .publish_with_reply(PULL_ADVISORIES, inbox.clone(), batch)
            .await
            .unwrap();
    };
    pull().await;
    let advisories = advisories.take(messages.try_into().unwrap()).enumerate();
    let handle = async |(number, advisory): (usize, Message)| {
        if number.is_multiple_of(PULL_MESSAGES) {
            pull().await;
        }
        make_letter(&client, advisory, &letter).await;
    };
    advisories.for_each_concurrent(IN_FLIGHT, handle).await;
}

async fn make_letter(client: &Client, advisory: Message, letter: &Sample) {
    #[derive(Deserialize)]
    struct Advisory {
        stream_seq: u64,
    }
    let Advisory { stream_seq } = serde_json::from_slice(&advisory.payload).unwrap();
    read(client, "SRC", stream_seq).await;
    letter.publish(client, stream_seq).await;
    // A watcher acknowledges the original twice.
    let original = format!("$JS.ACK.SRC.w.1.{stream_seq}.1.1.0");
    for subject in [
        original.clone().into(),
        original.into(),
        advisory.reply.unwrap(),
    ] {
        client.publish(subject, "+ACK".into()).await.unwrap();
    }
}

/// For each dead letter: reads the letter, publishes a copy, and deletes the letter.
pub(crate) async fn redrive(client: Client, messages: u64, copy: Sample) {
    let send_again = async |sequence: u64| {
        read(&client, "DLQ", sequence).await;
        copy.publish(&client, sequence).await;
        let body = format!(r#"{{"no_erase":true,"seq":{sequence}}}"#);
        let request = client.request("$JS.API.STREAM.MSG.DELETE.DLQ", body.into());
        assert_success(&request.await.unwrap());
    };
    stream::iter(1..=messages)
        .for_each_concurrent(IN_FLIGHT, send_again)
        .await;
}

async fn read(client: &Client, stream: &str, sequence: u64) {
    let subject = format!("$JS.API.STREAM.MSG.GET.{stream}");
    let body = format!(r#"{{"seq":{sequence}}}"#);
    assert_success(&client.request(subject, body.into()).await.unwrap());
}

fn assert_success(response: &Message) {
    #[derive(Deserialize)]
    struct Response {
        error: Option<IgnoredAny>,
    }
    let Response { error } = serde_json::from_slice(&response.payload).unwrap();
    assert!(error.is_none(), "{:?}", response.payload);
}
