//! The page of a redrive or discard, and the requests that start, confirm and stop it. Each of
//! these redirects to the page, so a reload repeats nothing.

use std::sync::Arc;

use askama::Template;
use axum::body::Bytes;
use axum::extract::{RawQuery, State};
use axum::response::Redirect;
use indicatif::HumanCount;
use jetsink_operations::dead_letters::DlqError;

use super::body::Body;
use super::text::{Meter, letters, long};
use super::titles::counts_by_title;
use super::{Page, Problem, render};
use crate::Console;
use crate::job::{Job, State as JobState};
use crate::params::{Filter, Params};
use crate::transcript::Line;
use crate::work::{Action, Figures, MAX_LETTERS, Preview, RouteChoice, Scope, Work};

const MAX_CAUSES: usize = 5;

#[derive(Template)]
#[template(path = "job.html")]
struct JobPage<'a> {
    stream: &'a str,
    id: u64,
    /// The address of this page.
    poll: String,
    verb: &'static str,
    is_redrive: bool,
    /// The filter of the list that has led here.
    list: &'a Filter,
    back: String,
    /// What the link back to the form offers to change.
    changeable: &'static str,
    /// Warnings and notes.
    lines: Vec<Line>,
    step: Step<'a>,
}

enum Step<'a> {
    Previewing(Meter),
    Refused(String),
    Ready(Ready<'a>),
    Cancelled,
    /// With whether a stop was requested.
    Running(Meter, bool),
    Ended(Ended<'a>),
}

struct Ready<'a> {
    preview: &'a Preview,
    count: u64,
    letters: String,
    facts: Vec<(&'static str, String)>,
    /// `3 dead letters`, if any would stay.
    kept: Option<String>,
    /// How many of them a pipeline has checked.
    checked: HumanCount,
    /// The most frequent causes for which they would be rejected again.
    causes: Vec<(HumanCount, String)>,
    is_capped: bool,
    new_payload: Option<Body>,
}

struct Ended<'a> {
    /// The class of the theme, and the result in a word or two.
    state: &'static str,
    verdict: &'static str,
    /// Label, count, and whether it is a problem.
    figures: Vec<(&'static str, HumanCount, bool)>,
    error: Option<&'a str>,
}

pub(super) async fn start(
    State(console): State<Arc<Console>>,
    form: Bytes,
) -> Result<Redirect, Problem> {
    let params = Params::of_form(&form);
    let backend = &console.backend;
    let default_route = if params.get("action") == Some("redrive") && params.get("way").is_none() {
        RouteChoice::recommended(backend, &backend.pipelines()?, &Scope::of(&params)?).await?
    } else {
        RouteChoice::Publish
    };
    let work = Work::of(&params, default_route)?;
    Ok(to_page(&console.jobs.start(work, backend)))
}

pub(super) async fn confirm(
    State(console): State<Arc<Console>>,
    form: Bytes,
) -> Result<Redirect, Problem> {
    let job = find(&console, &Params::of_form(&form))?;
    let confirmed = console.jobs.confirm(&job, &console.backend);
    confirmed.map_err(|busy| DlqError::refused(busy.to_string()))?;
    Ok(to_page(&job))
}

pub(super) async fn stop(
    State(console): State<Arc<Console>>,
    form: Bytes,
) -> Result<Redirect, Problem> {
    let job = find(&console, &Params::of_form(&form))?;
    job.stop();
    Ok(if matches!(job.state(), JobState::Cancelled) {
        Redirect::to(&job.work.scope.filter.link(&[]))
    } else {
        to_page(&job)
    })
}

pub(super) async fn show(State(console): State<Arc<Console>>, RawQuery(query): RawQuery) -> Page {
    let job = find(&console, &Params::of_query(query.as_deref()))?;
    // The state first: a transcript read later is at least as complete.
    let state = job.state();
    let transcript = job.recorder.transcript();
    let meter = Meter::of(transcript.phase);
    let is_redrive = matches!(job.work.action, Action::Redrive { .. });
    let step = match &state {
        JobState::Previewing => Step::Previewing(meter),
        JobState::Refused(why) => {
            Step::Refused(why.lines().map(long).collect::<Vec<_>>().join("\n"))
        }
        JobState::Ready(preview) => Step::Ready(Ready::of(preview, &job.work)),
        JobState::Cancelled => Step::Cancelled,
        JobState::Running => Step::Running(meter, job.is_stopping()),
        JobState::Ended { figures, error } => Step::Ended(Ended::of(figures, error.as_deref())),
    };
    render(&JobPage {
        stream: &console.backend.stream,
        id: job.id,
        poll: address(&job),
        verb: if is_redrive { "Redrive" } else { "Discard" },
        is_redrive,
        list: &job.work.scope.filter,
        changeable: match job.work.action {
            Action::Redrive { edit: Some(_), .. } => "payload",
            Action::Redrive { .. } | Action::Discard { .. } => "options",
        },
        back: job.work.scope.filter.link(&[]),
        lines: transcript
            .lines
            .into_iter()
            .map(|line| Line {
                text: long(&line.text),
                ..line
            })
            .collect(),
        step,
    })
}

pub(super) fn find(console: &Console, params: &Params) -> Result<Arc<Job>, Problem> {
    let id = params.number("id")?;
    id.and_then(|id| console.jobs.get(id))
        .ok_or_else(|| Problem::not_found("the console keeps only the latest previews and results"))
}

fn to_page(job: &Job) -> Redirect {
    Redirect::to(&address(job))
}

fn address(job: &Job) -> String {
    format!("job?id={}", job.id)
}

impl<'a> Ready<'a> {
    fn of(preview: &'a Preview, work: &Work) -> Self {
        let count = preview.letters.len();
        let (first, last) = preview.letters.range();
        let mut facts = Vec::new();
        if work.scope.sequences.is_empty() {
            let conditions = work.scope.filter.conditions.iter();
            facts.extend(conditions.map(|condition| (condition.label, long(&condition.value))));
        }
        facts.push(("Sequences", format!("from {first} to {last}")));
        facts.push((
            "Pipelines",
            counts_by_title(&preview.durables, &preview.pipelines),
        ));
        match &work.action {
            Action::Redrive { route, rate, .. } => {
                facts.push(("Sent", route.in_words()));
                if preview.shared_copies > 0 {
                    let copies = HumanCount(count - preview.shared_copies);
                    facts.push(("Copies", format!("{copies}, one for each original")));
                }
                facts.extend(rate.map(|rate| ("Rate", format!("at most {rate}/s"))));
            }
            Action::Discard { because } => facts.push(("Because", long(because))),
        }
        let (causes, _) = preview.causes.top(MAX_CAUSES);
        let causes = causes
            .into_iter()
            .map(|(cause, count)| (HumanCount(count.at_least), long(cause)));
        Self {
            preview,
            count,
            letters: letters(count),
            facts,
            kept: (preview.kept > 0).then(|| letters(preview.kept)),
            checked: HumanCount(count - preview.unchecked - preview.watched),
            causes: causes.collect(),
            is_capped: count == MAX_LETTERS,
            new_payload: match &work.action {
                Action::Redrive { edit, .. } => {
                    edit.as_ref().map(|edit| Body::of(&edit.payload, None))
                }
                Action::Discard { .. } => None,
            },
        }
    }
}

impl<'a> Ended<'a> {
    fn of(figures: &Figures, error: Option<&'a str>) -> Self {
        let (state, verdict) = if error.is_some() {
            ("bad", "Failed")
        } else if figures.0.iter().any(|figure| figure.is_problem) {
            ("warn", "Needs attention")
        } else {
            ("good", "Done")
        };
        let figures = figures.0.iter();
        Self {
            state,
            verdict,
            figures: figures
                .map(|figure| (figure.label, HumanCount(figure.count), figure.is_problem))
                .collect(),
            error,
        }
    }
}
