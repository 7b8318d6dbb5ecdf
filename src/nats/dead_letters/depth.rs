//! Counts the stored dead letters of one durable.
//!
//! The server counts the messages of a subject. If other durables can use the same subject, jetsink
//! reads its messages, each once until one of them is deleted.

use futures_util::StreamExt as _;
use jetsink_dead_letter::{Form, SubjectToken, summarise};
use jetsink_jetstream::api::StreamInfo;
use serde_json::json;

use super::publish::NatsPublisher;
use super::stream::DeadLetterStream;
use crate::error::ApiError;
use crate::streams::stored::StreamReader;

/// A subject with more messages is not read, and all of them count.
const MAX_SCANNED_MESSAGES: u64 = 1000;

/// The depth of one durable's dead letters.
#[derive(Debug, Default)]
pub(super) struct Depth {
    /// The stream's message count and last sequence when the dead letters were last counted.
    counted_contents: Option<(u64, u64)>,
    scan: Scan,
    /// Whether the server has denied reading the messages.
    is_denied: bool,
}

/// How far the messages of the subject are read.
#[derive(Debug, Default)]
struct Scan {
    last_sequence: u64,
    messages: u64,
    /// The number of this durable's dead letters among the messages.
    durable_letters: u64,
}

impl Depth {
    /// Updates the metric if the stream has changed. After a cancellation or an error, the next
    /// call continues.
    pub(super) async fn update(&mut self, publisher: &NatsPublisher, stream: &DeadLetterStream) {
        let (Some(name), Some((messages, _))) = (&stream.name, stream.contents) else {
            return;
        };
        if self.counted_contents == stream.contents {
            return;
        }
        let depth = if messages == 0 {
            Some(0)
        } else {
            self.count(publisher, name).await
        };
        if let Some(depth) = depth {
            self.counted_contents = stream.contents;
            let observer = &publisher.bound.connection.observer;
            observer.count(&|metrics| metrics.dead_letter_depth.set(depth));
        }
    }

    async fn count(&mut self, publisher: &NatsPublisher, stream: &str) -> Option<u64> {
        let pattern = publisher.subject.pattern().ok()?.to_string();
        let request = json!({ "subjects_filter": pattern });
        let connection = &publisher.bound.connection;
        let operation = format!("STREAM.INFO.{stream}");
        let info: StreamInfo = connection.api.call(&operation, &request).await.ok()?;
        let total = info.state.subjects.unwrap_or_default().values().sum();
        let tokens = &publisher.settings.subject_tokens;
        let is_exclusive_subject =
            tokens.contains(&SubjectToken::Stream) && tokens.contains(&SubjectToken::Consumer);
        if is_exclusive_subject || self.is_denied || total == 0 || total > MAX_SCANNED_MESSAGES {
            return Some(total);
        }
        let reader = StreamReader::new(connection, stream);
        let names = &publisher.bound.names;
        // If the numbers differ after the new messages, some old ones were deleted.
        for _ in 0..2 {
            let unread = self.scan.last_sequence + 1..=info.state.last_seq;
            let mut messages = Box::pin(reader.matching(vec![pattern.clone()], unread));
            while let Some(message) = messages.next().await {
                self.is_denied = matches!(message, Err(ApiError::Denied(_)));
                let message = message.ok()?;
                let is_of_durable =
                    summarise(&message.headers, &message.body).is_some_and(|letter| {
                        // A large dead letter is split into parts; only the first counts.
                        letter.form != Form::LaterPart
                            && letter.stream.as_ref() == Some(&names.stream)
                            && letter.consumer.as_ref() == Some(&names.consumer)
                    });
                self.scan.last_sequence = message.sequence;
                self.scan.messages += 1;
                self.scan.durable_letters += u64::from(is_of_durable);
            }
            if self.scan.messages == total {
                return Some(self.scan.durable_letters);
            }
            self.scan = Scan::default();
        }
        None
    }
}
