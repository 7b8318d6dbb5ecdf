//! The messages that wait on a stream before a run.

use async_nats::HeaderMap;
use futures_util::future::join_all;
use jetsink_harness::Client;

const PAYLOAD_BYTES: usize = 512;
/// How many messages are published between two confirmations: far fewer than the server queues.
const CHUNK: u64 = 2_000;

/// Publishes messages and checks that the stream has them. `message` gives subject and payload for each number from 0.
pub(crate) async fn publish(
    client: &Client,
    stream: &str,
    messages: u64,
    message: impl Fn(u64) -> (String, Vec<u8>) + Send + Sync,
) {
    let message = |number| {
        let (subject, payload) = message(number);
        (subject, HeaderMap::new(), payload)
    };
    publish_with_headers(client, stream, messages, message).await;
}

/// As [`publish`], with headers.
pub(crate) async fn publish_with_headers(
    client: &Client,
    stream: &str,
    messages: u64,
    message: impl Fn(u64) -> (String, HeaderMap, Vec<u8>) + Send + Sync,
) {
    let core = client.core();
    for start in (0..messages).step_by(usize::try_from(CHUNK).unwrap()) {
        let end = messages.min(start + CHUNK);
        let sent = (start..end - 1).map(|number| {
            let (subject, headers, payload) = message(number);
            async move {
                if headers.is_empty() {
                    core.publish(subject, payload.into()).await
                } else {
                    core.publish_with_headers(subject, headers, payload.into())
                        .await
                }
            }
        });
        join_all(sent).await.into_iter().for_each(Result::unwrap);
        let (subject, headers, payload) = message(end - 1);
        client.publish_with(&subject, headers, payload).await;
    }
    let stored = &client.stream_info(stream).await["state"]["messages"];
    assert_eq!(
        stored.as_u64(),
        Some(messages),
        "the stream has every published message"
    );
}

/// A JSON message of exactly [`PAYLOAD_BYTES`].
pub(crate) fn payload(number: u64) -> Vec<u8> {
    let mut text = format!(
        "{{\"order\":{number},\"customer\":\"c-{:05}\",\"total\":{}.50,\"lines\":[{{\"sku\":\"A-1\",\"count\":2}},\
         {{\"sku\":\"B-22\",\"count\":1}}],\"paid\":true,\"note\":\"",
        number % 50_000,
        number % 900,
    );
    text.extend(std::iter::repeat_n('x', PAYLOAD_BYTES - text.len() - 2));
    text.push_str("\"}");
    text.into_bytes()
}
