//! The page of one dead letter: its cause, its original, and what would happen to it now.

use std::sync::Arc;

use askama::Template;
use axum::extract::{RawQuery, State};
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use jetsink_base::position::Position;
use jetsink_config::Settings;
use jetsink_dead_letter::Recovered;
use jetsink_delivery::Rejection;
use jetsink_operations::dead_letters::cause::cause;
use jetsink_operations::dead_letters::letter::Letter;
use jetsink_operations::dead_letters::original::OriginalFinder;
use jetsink_operations::dead_letters::reader::letter_at;
use jetsink_operations::dead_letters::session::DlqSession;
use jetsink_operations::dead_letters::{DlqError, KeepReason, separate_kept};
use jetsink_operations::preview::PreviewOutcome;
use jetsink_operations::redrive::forecast;
use jetsink_sinks_contract::TableRows;

use super::body::Body;
use super::text::{PreviewText, Row, age, long, short, time};
use super::titles::title_of;
use super::{Page, Problem, render};
use crate::Console;
use crate::mark::{self, Evidence};
use crate::params::{Filter, Params};
use crate::survey::Neighbours;

const MAX_HEADERS: usize = 256;
const MAX_EDITED_BYTES: usize = 128 << 10;
const ENCRYPTED: &str =
    "The payload is encrypted. Start the console with --key-file FILE to see it.";

#[derive(Template)]
#[template(path = "letter.html")]
struct LetterPage<'a> {
    stream: &'a str,
    /// The filter of the list that has led here.
    list: Filter,
    back: String,
    row: Row,
    error: String,
    same_reason: String,
    same_cause: String,
    can_delete: bool,
    neighbours: Neighbours,
    facts: Vec<(&'static str, String)>,
    /// The original's headers, or why they are missing.
    headers: Result<Vec<Header>, String>,
    body: Result<Body, String>,
    now: Forecast,
}

struct Header {
    name: String,
    value: String,
    is_marked: bool,
}

/// What the current configuration makes of the message.
struct Forecast {
    outlook: PreviewText,
    /// The body after a transform that changes the message.
    transformed: Option<Body>,
    /// Columns and values, for a table.
    row: Vec<(String, String)>,
    rejection: Option<Rejection>,
}

/// A dead letter, and its original or why that cannot be read.
type Opened = (DlqSession, Letter, Result<Recovered, KeepReason>);

async fn open(console: &Console, params: &Params) -> Result<Opened, Problem> {
    // `sequence` is a field of the filter.
    let sequence = params.number("id")?.filter(|sequence| *sequence > 0);
    let sequence = sequence.ok_or_else(|| Problem::invalid("the sequence is missing"))?;
    open_at(console, sequence).await
}

async fn open_at(console: &Console, sequence: u64) -> Result<Opened, Problem> {
    let mut session = console.backend.session(console.backend.recorder()).await?;
    let (letter, message) = match letter_at(&mut session, sequence).await {
        Err(DlqError::Refused(why)) => return Err(Problem::not_found(why)),
        found => found?,
    };
    let original = separate_kept(letter.original(&mut session, message).await)?;
    Ok((session, letter, original))
}

/// The start of a payload on one line, or a word on why it is not shown.
pub(super) async fn payload_start(
    session: &mut DlqSession,
    sequence: u64,
) -> Result<String, DlqError> {
    let (letter, message) = letter_at(session, sequence).await?;
    let original = letter.original(session, message).await?;
    Ok(match original.body {
        _ if original.sealed.is_some() => "(encrypted)".to_owned(),
        None => "(no payload)".to_owned(),
        Some(body) => Body::start_of(&body),
    })
}

/// The payload as the editor shows it.
pub(super) async fn editable_payload(console: &Console, sequence: u64) -> Result<String, Problem> {
    let (_, _, original) = open_at(console, sequence).await?;
    let original = original.map_err(DlqError::Kept)?;
    if original.sealed.is_some() {
        return Err(DlqError::refused(ENCRYPTED).into());
    }
    let text = original
        .body
        .as_deref()
        .and_then(|body| str::from_utf8(body).ok());
    // A browser would change these characters unnoticed.
    let text = text.filter(|text| text.len() <= MAX_EDITED_BYTES && !text.contains(['\r', '\0']));
    text.map(str::to_owned).ok_or_else(|| {
        DlqError::refused(format!(
            "the editor needs a payload of UTF-8 text, up to 128 KiB and without carriage returns; use jetsink dlq redrive \
             {sequence} --payload FILE"
        )).into()
    })
}

pub(super) async fn show(State(console): State<Arc<Console>>, RawQuery(query): RawQuery) -> Page {
    let params = Params::of_query(query.as_deref());
    let (session, letter, original) = open(&console, &params).await?;
    let filter = Filter::of(&params);
    let selection = filter.selection()?;
    let neighbours = console
        .surveys
        .neighbours(&console.backend, &filter, &selection, letter.sequence)
        .await?;
    let pipelines = console.backend.pipelines();
    let pipeline = match &pipelines {
        Ok(pipelines) if pipelines.is_absent() => Err(KeepReason(
            "Start the console with -c FILE or -c DIRECTORY to check the message.".into(),
        )),
        Ok(pipelines) => pipelines
            .of_letter(&letter.summary)
            .map(|(_, pipeline)| pipeline),
        Err(error) => Err(KeepReason(error.to_string())),
    };
    let now = match (&pipeline, &original) {
        (Ok(pipeline), Ok(original)) => Forecast::of(original, &session, pipeline.settings()).await,
        (Err(why), _) | (_, Err(why)) => Forecast::unknown(&why.0),
    };
    let pipeline = pipeline.ok();
    let title = match (&pipelines, &letter.summary.stream, &letter.summary.consumer) {
        (Ok(pipelines), Some(stream), Some(durable)) => title_of(pipelines, stream, durable),
        _ => None,
    };
    let error = letter.summary.error.as_deref().unwrap_or_default();
    let original = original.as_ref().map_err(KeepReason::to_string);

    let evidence = Evidence {
        body: original
            .as_ref()
            .ok()
            .and_then(|original| original.body.as_deref())
            .unwrap_or_default(),
        rejection_now: now.rejection.as_ref(),
        config: pipeline.map(|pipeline| &pipeline.loaded),
    };
    let position = mark::position(&letter.summary, evidence);
    render(&LetterPage {
        stream: &console.backend.stream,
        back: filter.link(&[]),
        list: filter,
        row: Row::of(&letter),
        error: long(error),
        same_reason: Filter::default().with("reason", letter.reason()).link(&[]),
        same_cause: Filter::default()
            .with("cause", &cause(&letter.summary))
            .link(&[]),
        neighbours,
        can_delete: !session.state.keeps_all,
        facts: facts(&letter, title),
        headers: original
            .clone()
            .and_then(|original| headers(original, position.as_ref())),
        body: original.and_then(|original| body(original, &letter, position.as_ref())),
        now,
    })
}

/// The body byte for byte, as a file that the browser does not interpret.
pub(super) async fn download(
    State(console): State<Arc<Console>>,
    RawQuery(query): RawQuery,
) -> Result<Response, Problem> {
    let (_, letter, original) = open(&console, &Params::of_query(query.as_deref())).await?;
    let original = original.map_err(|why| Problem::not_found(why.0))?;
    if original.sealed.is_some() {
        return Err(Problem::not_found(ENCRYPTED));
    }
    let body = original
        .body
        .ok_or_else(|| Problem::not_found("the dead letter does not have the payload"))?;
    let disposition = format!("attachment; filename=dead-letter-{}.bin", letter.sequence);
    let headers = [
        (CONTENT_TYPE, "application/octet-stream".to_owned()),
        (CONTENT_DISPOSITION, disposition),
    ];
    Ok((headers, body).into_response())
}

impl Forecast {
    fn unknown(why: &str) -> Self {
        Self {
            outlook: PreviewText::unknown(why),
            transformed: None,
            row: Vec::new(),
            rejection: None,
        }
    }

    async fn of(original: &Recovered, session: &DlqSession, settings: &Settings) -> Self {
        let mut originals = OriginalFinder::new(&session.connection);
        let forecast = forecast(original, &mut originals, settings).await;
        let mut now = Self {
            outlook: PreviewText::of(&forecast, settings),
            transformed: None,
            row: Vec::new(),
            rejection: None,
        };
        if let Ok(PreviewOutcome::Rejected(rejection)) = forecast {
            now.rejection = Some(rejection);
        } else if let Ok(PreviewOutcome::Stored(stored)) = forecast {
            let record = &stored.record;
            now.transformed = (record.is_transformed() && !record.is_encrypted())
                .then(|| Body::of(&record.payload, None));
            for cell in stored.rows.map(TableRows::into_first).unwrap_or_default() {
                let missing = if cell.uses_default { "DEFAULT" } else { "NULL" };
                let value = short(cell.value.as_deref().unwrap_or(missing));
                now.row.push((cell.column, value));
            }
        }
        now
    }
}

fn facts(letter: &Letter, pipeline: Option<String>) -> Vec<(&'static str, String)> {
    let summary = &letter.summary;
    let when = |at| format!("{} ({})", time(at), age(at).replace(' ', "\u{a0}"));
    let number = |number: u64| number.to_string();
    let facts = [
        ("Subject", Some(summary.subject.clone())),
        ("Rejected", Some(when(letter.rejected_at()))),
        ("Published", summary.stored_at.map(when)),
        ("Stage", summary.stage.clone()),
        ("Source stream", summary.stream.clone()),
        ("Original sequence", summary.stream_sequence.map(number)),
        ("Pipeline", pipeline),
        ("Durable", summary.consumer.clone()),
        ("Deliveries", summary.delivery_count.map(number)),
        ("Sink", summary.sink.clone()),
        ("Message id", summary.message_id.clone()),
        ("Idempotency key", summary.idempotency_key.clone()),
    ];
    let known = facts.into_iter();
    known
        .filter_map(|(name, value)| Some((name, long(&value?))))
        .collect()
}

fn headers(original: &Recovered, position: Option<&Position>) -> Result<Vec<Header>, String> {
    let headers = original.headers.as_ref();
    let headers = headers.ok_or("The dead letter does not have the headers.")?;
    let note = |name: &str, value: String| Header {
        name: name.to_owned(),
        value,
        is_marked: false,
    };
    if let Some(block) = headers.raw_block() {
        return Ok(vec![note(
            "(malformed)",
            long(&block.escape_ascii().to_string()),
        )]);
    }
    let shown = headers
        .iter()
        .take(MAX_HEADERS)
        .map(|(name, value)| Header {
            name: short(name),
            value: std::str::from_utf8(value)
                .map_or_else(|_| long(&value.escape_ascii().to_string()), long),
            is_marked: matches!(position, Some(Position::Header(marked)) if marked.eq_ignore_ascii_case(name)),
        });
    let more = headers
        .len()
        .checked_sub(MAX_HEADERS)
        .filter(|more| *more > 0);
    let more = more.map(|more| note("…", format!("{more} more; jetsink dlq show lists all")));
    Ok(shown.chain(more).collect())
}

fn body(
    original: &Recovered,
    letter: &Letter,
    position: Option<&Position>,
) -> Result<Body, String> {
    let summary = &letter.summary;
    if original.sealed.is_some() {
        return Err(ENCRYPTED.to_owned());
    }
    let Some(body) = &original.body else {
        let why = summary
            .body_unavailable
            .as_deref()
            .unwrap_or("not included");
        return Err(format!(
            "The dead letter does not have the payload: {}.",
            short(why)
        ));
    };
    let mark = position.and_then(|position| mark::in_body(position, body));
    Ok(Body::of(body, mark.as_ref()))
}
