//! Runs `jetsink dlq`, and makes dead letters for it.

use std::borrow::Cow;
use std::time::Duration;

use async_nats::{HeaderMap, HeaderName, HeaderValue};
use futures_util::StreamExt as _;
use jetsink_base::clock::Timestamp;
use jetsink_base::reason::{ErrorType, ReasonCode, Stage};
use jetsink_dead_letter::{Format, Letter, Part, RecordSettings, SizeBudget, render};
use jetsink_message::envelope::Envelope;
use serde_json::Value;
use tokio::process::Child;
use tokio::time::timeout;

use super::{Client, CommandOutput, DEADLINE, Jetsink, Server};

/// [`letter`] says that the message with sequence N was rejected N minutes after this time.
const REJECTED: Timestamp = Timestamp(1_764_542_187_000_000_000);

/// `jetsink dlq …` on a server.
pub fn dlq_command(server: &Server, arguments: &[&str]) -> Jetsink {
    let command = Jetsink::line("dlq")
        .args(arguments)
        .env("NATS_PASSWORD", "secret");
    if arguments.contains(&"-c") {
        command
    } else {
        command.args(["--server", &server.url()])
    }
}

/// Starts `jetsink dlq …` on a server, its output piped, killed when dropped.
pub fn start_dlq(server: &Server, arguments: &[&str]) -> Child {
    dlq_command(server, arguments).spawn()
}

/// Runs `jetsink dlq …` to its end.
pub async fn dlq(server: &Server, arguments: &[&str]) -> CommandOutput {
    dlq_command(server, arguments).run().await
}

/// The parts of a dead letter as the daemon would publish them.
pub fn letter(
    envelope: &Envelope,
    (stage, reason): (Stage, ReasonCode),
    format: Format,
    max_payload: usize,
) -> Vec<Part> {
    let rejection = jetsink_doubles::builders::rejection(
        stage,
        reason,
        ErrorType::PolicyViolation,
        "made by a test",
    );
    let failed_at =
        REJECTED.plus(Duration::from_secs(60) * u32::try_from(envelope.stream_sequence).unwrap());
    let letter = Letter {
        envelope,
        rejection: &rejection,
        failed_at,
        sink: None,
    };
    let settings = RecordSettings {
        format,
        ..RecordSettings::default()
    };
    render(
        &letter,
        &settings,
        SizeBudget {
            max_payload,
            source_keeps_body: false,
        },
    )
    .unwrap()
}

/// The headers for the async-nats client.
pub(crate) fn header_map(lines: &[(Cow<'static, str>, String)]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in lines {
        headers.append(
            name.parse::<HeaderName>().unwrap(),
            value.parse::<HeaderValue>().unwrap(),
        );
    }
    headers
}

impl Client {
    /// Publishes the parts to a subject, many at once, and awaits every confirmation. Returns their sequences.
    pub async fn store_parts(&self, subject: &str, parts: Vec<Part>) -> Vec<u64> {
        let inbox = self.core().new_inbox();
        let mut answers = self.core().subscribe(inbox.clone()).await.unwrap();
        let mut sequences = Vec::with_capacity(parts.len());
        for chunk in parts.chunks(500) {
            for part in chunk {
                let headers = header_map(&part.headers);
                let (subject, inbox) = (subject.to_owned(), inbox.clone());
                let sent = self.core().publish_with_reply_and_headers(
                    subject,
                    inbox,
                    headers,
                    part.body.clone(),
                );
                sent.await.unwrap();
            }
            for _ in chunk {
                let answer = timeout(DEADLINE, answers.next())
                    .await
                    .expect("no confirmation in time")
                    .unwrap();
                let answer: Value = serde_json::from_slice(&answer.payload).unwrap();
                assert_ne!(answer["duplicate"], true, "two letters with one id");
                sequences.push(
                    answer["seq"]
                        .as_u64()
                        .unwrap_or_else(|| panic!("not stored: {answer}")),
                );
            }
        }
        sequences
    }
}
