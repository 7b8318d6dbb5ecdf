//! The lines of docs/reference/plug-in-protocol.md. Unknown fields are ignored, so that later
//! versions can add some.

use std::time::Duration;

use jetsink_base::json;
use jetsink_delivery::Guarantee;
use jetsink_diagnostics::{Detail, KnownCause};
use jetsink_disposition::{Fault, Refusal};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::error::PluginError;
use super::redaction::Redaction;

const VERSION: u64 = 1;
const MAX_CODE_BYTES: usize = 40;
/// Some runtimes begin their UTF-8 output with it.
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The response to a batch.
#[derive(Debug)]
pub(super) enum Response {
    /// The verdict on each record. `None`: it is stored.
    Results(Vec<Option<Box<Failure>>>),
    /// One verdict on the whole batch.
    Failed(Failure),
}

/// Why the plug-in has not stored a record or a batch.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) kind: FailureKind,
    /// The plug-in's explanation, without secrets. It can quote a record.
    pub(super) text: String,
    /// An error code, which may be logged.
    code: Option<String>,
    retry_after: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FailureKind {
    Refused,
    Retry,
    Throttled,
    Down,
}

#[derive(Deserialize)]
struct GreetingFields {
    protocol: u64,
    guarantee: Option<String>,
}

#[derive(Deserialize)]
struct ResponseFields<'a> {
    batch: u64,
    #[serde(borrow)]
    results: Option<Vec<&'a RawValue>>,
}

#[derive(Deserialize)]
struct FailureFields<'a> {
    refused: Option<String>,
    retry: Option<String>,
    throttled: Option<String>,
    down: Option<String>,
    #[serde(borrow)]
    code: Option<&'a RawValue>,
    retry_after_ms: Option<u64>,
}

/// The line before the records of a batch.
pub(super) fn header(batch: u64, count: usize) -> String {
    format!("{{\"batch\":{batch},\"count\":{count}}}\n")
}

pub(super) fn parse_greeting(line: &[u8]) -> Result<Guarantee, PluginError> {
    let greeting: GreetingFields = parse(line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(line))?;
    match (greeting.protocol, greeting.guarantee.as_deref()) {
        (VERSION, Some("effectively_once")) => Ok(Guarantee::EffectivelyOnce),
        (VERSION, Some("at_least_once")) => Ok(Guarantee::AtLeastOnce),
        (VERSION, _) => Err(PluginError::UnknownGuarantee),
        _ => Err(PluginError::UnknownProtocol),
    }
}

/// Parses the response to the batch with this number and this many records.
pub(super) fn parse_response(
    line: &[u8],
    batch: u64,
    count: usize,
    redaction: &Redaction,
) -> Result<Response, PluginError> {
    let response: ResponseFields<'_> = parse(line)?;
    if response.batch != batch {
        return Err(PluginError::WrongBatch(batch));
    }
    let mut failures = parse::<FailureFields<'_>>(line)?.into_failures(redaction);
    let batch_failure = failures.pop();
    match (response.results, batch_failure) {
        (None, Some(failure)) if failures.is_empty() => Ok(Response::Failed(failure)),
        (Some(results), None) if results.len() != count => Err(PluginError::WrongCount {
            records: count,
            results: results.len(),
        }),
        (Some(results), None) => {
            let verdicts = results.into_iter().zip(1..);
            verdicts
                .map(|(verdict, number)| parse_verdict(verdict, number, redaction))
                .collect::<Result<_, _>>()
                .map(Response::Results)
        }
        _ => Err(PluginError::UnclearResponse),
    }
}

fn parse_verdict(
    verdict: &RawValue,
    number: usize,
    redaction: &Redaction,
) -> Result<Option<Box<Failure>>, PluginError> {
    if verdict.get() == "\"stored\"" {
        return Ok(None);
    }
    let failures = parse::<FailureFields<'_>>(verdict.get().as_bytes())
        .map(|fields| fields.into_failures(redaction))
        .unwrap_or_default();
    let [failure] =
        <[Failure; 1]>::try_from(failures).map_err(|_| PluginError::UnclearVerdict(number))?;
    Ok(Some(Box::new(failure)))
}

fn parse<'a, T: Deserialize<'a>>(line: &'a [u8]) -> Result<T, PluginError> {
    let stray = |cause| PluginError::StrayLine {
        bytes: line.len(),
        cause,
    };
    // serde would also read a struct from an array.
    if !line.trim_ascii_start().starts_with(b"{") {
        return Err(stray("not a JSON object".into()));
    }
    serde_json::from_slice(line).map_err(|error| stray(json::describe(&error)))
}

impl FailureFields<'_> {
    /// One failure for each verdict that is present.
    fn into_failures(self, redaction: &Redaction) -> Vec<Failure> {
        let code = self
            .code
            .map(|code| code.get().trim_matches('"'))
            .filter(|code| is_code(code));
        let failure = |(kind, text): (FailureKind, Option<String>)| {
            Some(Failure {
                kind,
                text: redaction.apply(text?.as_bytes()),
                code: code.map(|code| redaction.apply(code.as_bytes())),
                retry_after: self.retry_after_ms.map(Duration::from_millis),
            })
        };
        let texts = [
            (FailureKind::Refused, self.refused),
            (FailureKind::Retry, self.retry),
            (FailureKind::Throttled, self.throttled),
            (FailureKind::Down, self.down),
        ];
        texts.into_iter().filter_map(failure).collect()
    }
}

/// Whether the text looks like `ORA-00060` or `1213`, and not like a message in the wrong field.
fn is_code(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
    (1..=MAX_CODE_BYTES).contains(&text.len()) && text.bytes().all(is_plain)
}

impl Failure {
    /// The fault, with the code but without the text.
    pub(super) fn fault(&self) -> Fault {
        let detail = self.summary();
        match self.kind {
            FailureKind::Refused => Fault::Refused(Refusal::by_sink(detail)),
            FailureKind::Retry => Fault::transient(detail),
            FailureKind::Throttled => Fault::Throttled {
                detail: detail.into(),
                retry_after: self.retry_after,
            },
            FailureKind::Down => Fault::sink_down(detail),
        }
    }

    /// The failure with its text: only for requests that held no data of the user.
    pub(super) fn explanation(&self) -> Detail {
        let text = format!("{}: {}", self.summary(), self.text);
        Detail::new(text, KnownCause::named_by(&self.text))
    }

    fn summary(&self) -> String {
        let what = match self.kind {
            FailureKind::Refused => "the plug-in refused the record",
            FailureKind::Retry => "the plug-in asks for a retry",
            FailureKind::Throttled => "the plug-in reports that its destination is busy",
            FailureKind::Down => "the plug-in reports that its destination is down",
        };
        self.code
            .as_ref()
            .map_or_else(|| what.to_owned(), |code| format!("{what} ({code})"))
    }
}

#[cfg(test)]
mod tests;
