//! The form with the options of a redrive or discard. It leads to the preview.

use std::sync::Arc;

use askama::Template;
use axum::extract::{RawQuery, State};

use super::text::letters;
use super::{Page, render};
use crate::console::Console;
use crate::console::params::Params;
use crate::console::work::{MAX_LETTERS, Scope};

#[derive(Template)]
#[template(
    path = "console/templates/prepare.html",
    config = "src/admin/askama.toml"
)]
struct Prepare<'a> {
    stream: &'a str,
    is_redrive: bool,
    scope: &'a Scope,
    /// The scope in words.
    chosen: String,
    back: String,
    max_letters: u64,
    /// The name of the configured sink.
    sink: Option<&'static str>,
    /// Whether the pipeline's new dead letters can be watched.
    can_wait: bool,
    audit_target: String,
}

pub(super) async fn show(State(console): State<Arc<Console>>, RawQuery(query): RawQuery) -> Page {
    let params = Params::of_query(query.as_deref());
    let scope = Scope::of(&params)?;
    let backend = &console.backend;
    let is_redrive = params.get("action") != Some("discard");
    let config = if is_redrive {
        backend.configuration()?
    } else {
        None
    };
    let settings = config.map(|loaded| loaded.settings);
    let chosen = match (
        scope.sequences.as_slice(),
        scope.filter.conditions.as_slice(),
    ) {
        ([], []) => "all dead letters".to_owned(),
        ([], _) => "the matching dead letters".to_owned(),
        ([sequence], _) => format!("dead letter {sequence}"),
        (sequences, _) => letters(sequences.len() as u64),
    };
    render(&Prepare {
        stream: &backend.stream,
        is_redrive,
        scope: &scope,
        chosen,
        back: scope.filter.link(&[]),
        max_letters: MAX_LETTERS,
        sink: settings.as_ref().map(|settings| settings.sink.name()),
        can_wait: settings.is_some_and(|settings| settings.dead_letter.is_some()),
        audit_target: backend.audit_file.as_ref().map_or_else(
            || "the standard error of jetsink dlq ui".to_owned(),
            |path| path.display().to_string(),
        ),
    })
}
