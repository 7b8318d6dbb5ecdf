//! The form with the options of a redrive or discard. It leads to the preview. With the `id` of a
//! job, it shows again what was submitted for that job.

use std::sync::Arc;

use askama::Template;
use axum::extract::{RawQuery, State};
use jetsink_operations::dead_letters::pipelines::{KnownPipeline, KnownPipelines};

use super::letter::editable_payload;
use super::text::letters;
use super::{Page, job, render};
use crate::Console;
use crate::params::Params;
use crate::work::{MAX_LETTERS, RouteChoice, Scope};

#[derive(Template)]
#[template(path = "prepare.html")]
struct Prepare<'a> {
    stream: &'a str,
    is_redrive: bool,
    scope: &'a Scope,
    /// The scope in words.
    chosen: String,
    back: String,
    max_letters: u64,
    /// What the route through the pipeline writes into; `None` without a configuration.
    sink: Option<String>,
    /// That route is recommended.
    prefers_pipeline: bool,
    /// Whether the pipeline's new dead letters can be watched.
    can_wait: bool,
    audit_target: String,
    /// The payload, if the operator wants to edit it.
    payload: Option<String>,
    /// The form as it was submitted, if the operator has returned to it.
    submitted: Option<&'a Params>,
}

impl Prepare<'_> {
    fn value(&self, name: &'static str) -> &str {
        let value = self.submitted.and_then(|form| form.get(name));
        value.unwrap_or_default()
    }

    fn is_ticked(&self, name: &'static str) -> bool {
        !self.value(name).is_empty()
    }

    fn goes_through_pipeline(&self) -> bool {
        match self.value("way") {
            "" => self.prefers_pipeline,
            way => way == "pipeline",
        }
    }
}

pub(super) async fn show(State(console): State<Arc<Console>>, RawQuery(query): RawQuery) -> Page {
    let query = Params::of_query(query.as_deref());
    let earlier = query.get("id").map(|_| job::find(&console, &query));
    let earlier = earlier.transpose()?;
    let submitted = earlier.as_ref().map(|job| &job.work.form);
    let params = submitted.unwrap_or(&query);
    let scope = Scope::of(params)?;
    let backend = &console.backend;
    let is_redrive = params.get("action") != Some("discard");
    let pipelines = if is_redrive {
        backend.pipelines()?
    } else {
        KnownPipelines::default()
    };
    let watches = |pipeline: &KnownPipeline| pipeline.settings().consumer.watches();
    let sink = match pipelines.single() {
        _ if pipelines.all().iter().all(watches) => None,
        Some(pipeline) => Some(format!(
            "the {} sink of the configuration",
            pipeline.settings().sink.name()
        )),
        None => {
            (!pipelines.is_absent()).then(|| "the sink of the pipeline that rejected it".to_owned())
        }
    };
    let can_wait = pipelines
        .all()
        .iter()
        .any(|pipeline| pipeline.settings().dead_letter.is_some())
        && !pipelines.all().iter().any(watches);
    let prefers_pipeline = sink.is_some()
        && RouteChoice::recommended(backend, &pipelines, &scope).await? == RouteChoice::Pipeline;
    let chosen = match (
        scope.sequences.as_slice(),
        scope.filter.conditions.as_slice(),
    ) {
        ([], []) => "all dead letters".to_owned(),
        ([], _) => "the matching dead letters".to_owned(),
        ([sequence], _) => format!("dead letter {sequence}"),
        (sequences, _) => letters(sequences.len() as u64),
    };
    let payload = match (params.get("action"), scope.sequences.as_slice()) {
        (Some("edit"), [sequence]) => Some(editable_payload(&console, *sequence).await?),
        _ => submitted
            .and_then(|form| form.verbatim("payload"))
            .map(str::to_owned),
    };
    render(&Prepare {
        payload,
        submitted,
        stream: &backend.stream,
        is_redrive,
        scope: &scope,
        chosen,
        back: scope.filter.link(&[]),
        max_letters: MAX_LETTERS,
        sink,
        prefers_pipeline,
        can_wait,
        audit_target: backend.audit_file.as_ref().map_or_else(
            || "the standard error of jetsink dlq ui".to_owned(),
            |path| path.display().to_string(),
        ),
    })
}
