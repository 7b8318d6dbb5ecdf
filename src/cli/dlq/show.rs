//! `jetsink dlq show SEQ`.

use std::fmt::Write as _;
use std::io::{IsTerminal as _, Write as _};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use clap::Args;
use jetsink_base::json::strict;
use jetsink_base::text::{counted, lines_for_terminal, on_one_line};
use jetsink_dead_letter::Recovered;
use jetsink_message::envelope::Headers;
use jetsink_operations::dead_letters::letter::Letter;
use jetsink_operations::dead_letters::original::NEEDS_KEY;
use jetsink_operations::dead_letters::reader::letter_at;
use jetsink_operations::dead_letters::{DlqError, KeepReason, separate_kept};
use serde_json::Value;

use super::print::json_line;
use super::target::Target;
use super::{Failure, Terminal, close};
use crate::decrypt::Keys;
use crate::output::Format;

/// Bytes of a payload that are shown. `--raw` writes all of them.
const SHOWN_BYTES: usize = 4 << 10;
/// The most important facts come first.
const FACT_ORDER: [&str; 12] = [
    "sequence",
    "second_part_sequence",
    "reason",
    "error",
    "subject",
    "stream",
    "stream_sequence",
    "consumer",
    "delivery_count",
    "timestamp",
    "failed_at",
    "stage",
];
/// The facts that a terminal leaves out, because they are for programs or repeat another line.
const DETAILS: [&str; 8] = [
    "dead_letter_stored_at",
    "error_position",
    "error_type",
    "form",
    "idempotency_key",
    "payload_bytes",
    "sink",
    "stage",
];

#[derive(Debug, Args)]
#[command(mut_arg("keys", Keys::with_short_name))]
pub(crate) struct Arguments {
    /// Sequence of the dead letter in its stream; for a multipart dead letter, the sequence of any
    /// part
    #[arg(value_name = "SEQ")]
    sequence: u64,
    /// Write only the payload of the original, byte for byte
    #[arg(long)]
    raw: bool,
    /// The output format; json has all fields, as in dlq ls, and the payload in base64 if it can be read
    #[arg(long, value_enum, default_value_t = Format::Text, conflicts_with = "raw")]
    format: Format,
    #[command(flatten)]
    keys: Keys,
    #[command(flatten)]
    target: Target,
}

pub(super) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let mut session = arguments
        .target
        .open_with_keys(&Terminal::shared(), &arguments.keys)
        .await?;
    let (letter, message) = letter_at(&mut session, arguments.sequence).await?;
    let original = separate_kept(letter.original(&mut session, message).await)?;
    let output = if arguments.raw {
        raw(&letter, original)?
    } else if arguments.format == Format::Json {
        json(&letter, original).into_bytes()
    } else {
        pretty(&letter, &original).into_bytes()
    };
    let mut out = std::io::stdout();
    out.write_all(&output)?;
    out.flush()?;
    close(session).await;
    Ok(())
}

fn raw(letter: &Letter, original: Result<Recovered, KeepReason>) -> Result<Vec<u8>, DlqError> {
    let original = original?;
    if original.sealed.is_some() {
        return Err(DlqError::refused(NEEDS_KEY));
    }
    let body = original.body.ok_or_else(|| {
        let why = letter
            .summary
            .body_unavailable
            .as_deref()
            .unwrap_or("it was not included");
        DlqError::refused(format!("the dead letter does not have the payload: {why}"))
    })?;
    Ok(body.to_vec())
}

fn json(letter: &Letter, original: Result<Recovered, KeepReason>) -> String {
    let mut facts = letter.facts();
    let body = raw(letter, original).ok();
    let body = body.map(|body| BASE64_STANDARD.encode(body));
    facts.insert("payload_base64".into(), body.into());
    json_line(facts)
}

fn pretty(letter: &Letter, original: &Result<Recovered, KeepReason>) -> String {
    let mut text = String::new();
    let mut facts: Vec<_> = letter.facts().into_iter().collect();
    // Without a reason or a payload, the details are all that the dead letter says.
    if std::io::stdout().is_terminal() && letter.summary.reason.is_some() && letter.summary.has_body
    {
        facts.retain(|(name, _)| !DETAILS.contains(&name.as_str()));
    }
    facts.sort_by_key(|(name, _)| {
        FACT_ORDER
            .iter()
            .position(|first| first == name)
            .unwrap_or(FACT_ORDER.len())
    });
    for (name, value) in facts {
        let value = match value {
            Value::Null | Value::Bool(false) => continue,
            Value::String(value) => on_one_line(&value),
            value @ (Value::Bool(true) | Value::Number(_) | Value::Array(_) | Value::Object(_)) => {
                value.to_string()
            }
        };
        let _written = writeln!(text, "{name:<26}  {value}");
    }
    match original {
        Err(why) => {
            let _written = writeln!(text, "\nthe original cannot be read: {why}");
        }
        Ok(original) => {
            text.push_str(&match &original.headers {
                None => "\nthe original's headers are not in the dead letter\n".to_owned(),
                Some(headers) => headers_text(headers),
            });
            match &original.body {
                None if original.sealed.is_some() => {
                    text.push_str("\nthe payload is encrypted; --key-file FILE opens it\n")
                }
                None => text.push_str("\nthe payload is not in the dead letter\n"),
                Some(body) => text.push_str(&body_text(body)),
            }
        }
    }
    text
}

fn headers_text(headers: &Headers) -> String {
    if let Some(block) = headers.raw_block() {
        let lines = block.split_inclusive(|byte| *byte == b'\n');
        let lines = lines
            .map(|line| format!("  {}\n", line.escape_ascii()))
            .collect::<String>();
        return format!(
            "\nheaders of the original, byte for byte, since no client can parse them\n{lines}"
        );
    }
    let lines = headers
        .iter()
        .map(|(name, value)| format!("  {}: {}\n", on_one_line(name), value_text(value)));
    let lines = lines.collect::<String>();
    format!(
        "\nheaders of the original{}\n{lines}",
        if headers.is_empty() { ": none" } else { "" }
    )
}

fn value_text(value: &[u8]) -> String {
    std::str::from_utf8(value).map_or_else(
        |_| format!("(no text) {}", value.escape_ascii()),
        on_one_line,
    )
}

/// The first bytes of a payload as they are stored, or only its size if it is not text. JSON is never parsed and written again: that
/// would change numbers and the order of keys, and hide a key that occurs twice.
fn body_text(body: &[u8]) -> String {
    if body.is_empty() {
        return "\nthe payload is empty\n".to_owned();
    }
    let title = |kind: &str| format!("\npayload: {kind}, {}\n", counted(body.len(), "byte"));
    match std::str::from_utf8(body) {
        Ok(text) => {
            title(if strict(body).is_some() {
                "JSON"
            } else {
                "text"
            }) + &beginning(text)
        }
        Err(_) => title("binary") + "--raw writes it\n",
    }
}

/// The first bytes of a text, and how many follow.
fn beginning(text: &str) -> String {
    let end = (0..=SHOWN_BYTES.min(text.len()))
        .rev()
        .find(|end| text.is_char_boundary(*end))
        .unwrap_or(0);
    let (text, rest) = text.split_at(end);
    let lines = text.strip_suffix('\n').unwrap_or(text);
    let mut text = lines_for_terminal(lines.as_bytes()) + "\n";
    if !rest.is_empty() {
        text.push_str(&format!(
            "… {} more; --raw writes them all\n",
            counted(rest.len(), "byte")
        ));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_are_shown_by_what_they_are() {
        assert_eq!(
            body_text(br#"{"b":1.50, "a":[2]}"#),
            "\npayload: JSON, 19 bytes\n{\"b\":1.50, \"a\":[2]}\n"
        );
        assert_eq!(
            body_text(br#"{"a":1,"a":2}"#),
            "\npayload: text, 13 bytes\n{\"a\":1,\"a\":2}\n"
        );
        assert_eq!(
            body_text("\u{feff}{}\r\n".as_bytes()),
            "\npayload: text, 7 bytes\n\\u{feff}{}\\r\n"
        );
        assert_eq!(
            body_text("größe\tx\u{1b}[2J\n".as_bytes()),
            "\npayload: text, 14 bytes\ngröße\tx\\u{1b}[2J\n"
        );
        assert_eq!(
            body_text(b"\xff"),
            "\npayload: binary, 1 byte\n--raw writes it\n"
        );
        assert_eq!(body_text(b""), "\nthe payload is empty\n");
    }

    #[test]
    fn long_bodies_are_cut_and_say_so() {
        let text = "ü".repeat(SHOWN_BYTES);
        let shown = body_text(text.as_bytes());
        assert!(shown.contains("4096 bytes more; --raw"), "{}", shown.len());
    }
}
