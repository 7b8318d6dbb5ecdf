//! The first page: the dead letters of a filter over time, by reason, cause and subject, and as a list.
//! A survey is the background task that reads and counts these dead letters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use askama::Template;
use axum::extract::{RawQuery, State};
use axum::http::StatusCode;
use axum::response::Html;
use indicatif::HumanCount;
use jetsink_base::reason::Stage;
use jetsink_operations::dead_letters::DlqError;
use jetsink_operations::dead_letters::frequent::FrequentValues;
use jetsink_operations::dead_letters::pipelines::KnownPipelines;
use tokio::time::timeout;

use super::chart::Chart;
use super::letter::payload_start;
use super::text::{Meter, Row, letters, long, short};
use super::titles::{counts_by_title, title_of};
use super::{Problem, render};
use crate::Console;
use crate::params::{Filter, InputError, Params};
use crate::survey::{Findings, Freshness, Survey};
use crate::timeline::Buckets;

const PAGE_ROWS: usize = 25;
const PAYLOADS_TIMEOUT: Duration = Duration::from_secs(3);
/// Values that a group lists.
const MAX_VALUES: usize = 30;
/// Values with a colour of their own in the chart.
const MAX_SERIES: usize = 5;
/// A longer value gets no link.
const MAX_LINKED_BYTES: usize = 1024;

#[derive(Template)]
#[template(path = "overview.html")]
struct Overview<'a> {
    stream: &'a str,
    view: &'a View,
    pipelines: &'a KnownPipelines,
    stages: Vec<&'static str>,
    running_job: Option<u64>,
    /// What the filter selects, or why the filter is invalid.
    results: Result<Results, InputError>,
}

/// What the address asks for.
struct View {
    filter: Filter,
    /// The chart's colours stand for subjects, not for reasons.
    by_subject: bool,
    /// The page number, from 1.
    page: usize,
}

impl View {
    fn link(&self, filter: &Filter, more: &[(&str, &str)]) -> String {
        let by = self.by_subject.then_some(("by", "subject"));
        filter.link(&more.iter().copied().chain(by).collect::<Vec<_>>())
    }

    fn without(&self, name: &str) -> String {
        self.link(&self.filter.with(name, ""), &[])
    }

    fn by_reason_link(&self) -> String {
        self.filter.link(&[])
    }

    fn by_subject_link(&self) -> String {
        self.filter.link(&[("by", "subject")])
    }

    fn page_link(&self, page: usize) -> String {
        self.link(&self.filter, &[("page", &page.to_string())]) + "#list"
    }
}

struct Results {
    headline: String,
    matching: u64,
    stream_messages: HumanCount,
    durables: String,
    can_delete: bool,
    /// While the survey runs: its progress, and the address that continues it.
    reading: Option<(Meter, String)>,
    remarks: Vec<String>,
    error: Option<String>,
    chart: Option<Chart>,
    groups: [Group; 4],
    rows: Vec<Row>,
    position: String,
    newer: Option<String>,
    older: Option<String>,
}

/// The most frequent reasons, causes, subjects or pipelines.
struct Group {
    title: &'static str,
    values: Vec<GroupValue>,
    /// Dead letters with a value that is not listed.
    others: HumanCount,
}

struct GroupValue {
    value: String,
    count: String,
    percent: u64,
    link: Option<String>,
    /// Its colour in the chart; 0 for none.
    series: usize,
}

pub(super) async fn show(
    State(console): State<Arc<Console>>,
    RawQuery(query): RawQuery,
) -> Result<(StatusCode, Html<String>), Problem> {
    let params = Params::of_query(query.as_deref());
    let page = params.number("page")?;
    let view = View {
        filter: Filter::of(&params),
        by_subject: params.get("by") == Some("subject"),
        page: usize::try_from(page.unwrap_or(1)).unwrap_or(1).max(1),
    };
    let freshness = if params.get("poll").is_some() {
        Freshness::Any
    } else if view.page > 1 {
        Freshness::NothingGone
    } else {
        Freshness::Current
    };
    let pipelines = console.backend.pipelines_at_start();
    let (status, results) = match view.filter.selection() {
        Ok(selection) => {
            let survey = console
                .surveys
                .get(&console.backend, &view.filter, selection, freshness)
                .await?;
            let mut results = Results::of(&survey, &view, pipelines);
            let reading = add_payloads(&console, &survey, &mut results.rows);
            let _shown_without_the_rest = timeout(PAYLOADS_TIMEOUT, Box::pin(reading)).await;
            (StatusCode::OK, Ok(results))
        }
        Err(why) => (StatusCode::BAD_REQUEST, Err(why)),
    };
    let page = render(&Overview {
        stream: &console.backend.stream,
        view: &view,
        pipelines,
        stages: Stage::ALL.iter().map(|stage| stage.as_str()).collect(),
        running_job: console.jobs.running(),
        results,
    })?;
    Ok((status, page))
}

/// Reads the starts of the payloads that the survey does not have yet.
async fn add_payloads(
    console: &Console,
    survey: &Survey,
    rows: &mut [Row],
) -> Result<(), DlqError> {
    let mut session = console.backend.session(console.backend.recorder()).await?;
    for row in rows.iter_mut().filter(|row| row.payload.is_none()) {
        row.payload = payload_start(&mut session, row.sequence).await.ok();
        let mut findings = survey.findings.lock();
        if let Some(kept) = findings
            .rows
            .iter_mut()
            .find(|kept| kept.sequence == row.sequence)
        {
            kept.payload.clone_from(&row.payload);
        }
    }
    Ok(())
}

impl Results {
    fn of(survey: &Survey, view: &View, pipelines: &KnownPipelines) -> Self {
        let phase = survey.recorder.transcript().phase;
        let findings = survey.findings.lock();
        let (chart, groups) = chart_and_groups(&findings, view, pipelines);
        let last_page = findings.rows.len().div_ceil(PAGE_ROWS).max(1);
        let page = view.page.min(last_page);
        let skipped = (page - 1) * PAGE_ROWS;
        let rows: Vec<_> = findings
            .rows
            .iter()
            .skip(skipped)
            .take(PAGE_ROWS)
            .cloned()
            .collect();
        let older = if page < last_page {
            Some(view.page_link(page + 1))
        } else {
            beyond_rows(&findings, view)
        };
        let (remarks, error) = match &findings.ending {
            Some(Ok(remarks)) => (remarks.iter().map(|remark| long(remark)).collect(), None),
            Some(Err(error)) => (Vec::new(), Some(long(error))),
            None => (Vec::new(), None),
        };
        let poll = || {
            view.link(
                &view.filter,
                &[("page", &view.page.to_string()), ("poll", "1")],
            )
        };
        let so_far = if matches!(findings.ending, Some(Ok(_))) {
            ""
        } else {
            " so far"
        };
        Self {
            headline: format!("{}{so_far}", letters(findings.letters)),
            matching: findings.letters,
            stream_messages: HumanCount(survey.stream.messages),
            durables: counts_by_title(&findings.durables, pipelines),
            can_delete: !survey.stream.keeps_all,
            reading: findings
                .ending
                .is_none()
                .then(|| (Meter::of(phase), poll())),
            remarks,
            error,
            chart,
            groups,
            position: format!("{} to {}, newest first", skipped + 1, skipped + rows.len()),
            rows,
            newer: (page > 1).then(|| view.page_link(page - 1)),
            older,
        }
    }
}

/// A survey keeps only the newest rows. A filter by sequence leads to the older ones.
fn beyond_rows(findings: &Findings, view: &View) -> Option<String> {
    let oldest = findings.rows.last()?;
    let range = view.filter.value("sequence");
    let (first, _) = range.split_once("..").unwrap_or_default();
    let older = view
        .filter
        .with("sequence", &format!("{first}..{}", oldest.sequence - 1));
    (findings.letters > findings.rows.len() as u64).then(|| view.link(&older, &[]))
}

fn chart_and_groups(
    findings: &Findings,
    view: &View,
    pipelines: &KnownPipelines,
) -> (Option<Chart>, [Group; 4]) {
    let timeline = &findings.timeline;
    let uncharted = BTreeMap::new();
    let (by_reason, by_subject) = if view.by_subject {
        (&uncharted, &timeline.by_subject)
    } else {
        (&timeline.by_reason, &uncharted)
    };
    let mut series = Vec::new();
    let groups = [
        ("Pipelines", "consumer", &findings.consumers, &uncharted),
        ("Reasons", "reason", &findings.reasons, by_reason),
        ("Causes", "cause", &findings.causes, &uncharted),
        ("Subjects", "subject", &findings.subjects, by_subject),
    ]
    .map(|(title, field, counts, charted)| {
        let (values, others) = group_values(field, counts, view, pipelines, |value| {
            let buckets: &Buckets = charted.get(value).filter(|_| series.len() < MAX_SERIES)?;
            series.push(buckets);
            Some(series.len())
        });
        Group {
            title,
            values,
            others: HumanCount(others),
        }
    });
    let chart = Chart::of(timeline, &series, |since, until| {
        view.link(&view.filter.with("since", since).with("until", until), &[])
    });
    (chart, groups)
}

/// The most frequent values, and how many dead letters have another one.
fn group_values(
    field: &str,
    counts: &FrequentValues,
    view: &View,
    pipelines: &KnownPipelines,
    mut series_of: impl FnMut(&str) -> Option<usize>,
) -> (Vec<GroupValue>, u64) {
    let (top, others) = counts.top(MAX_VALUES);
    let highest = top.first().map_or(1, |(_, count)| count.at_least.max(1));
    let values = top.into_iter().map(|(value, count)| {
        let bound = if count.at_least == count.at_most {
            ""
        } else {
            "≥ "
        };
        // An empty value would remove the filter, and `-` stands for a missing reason.
        let is_linked = !["", "-"].contains(&value) && value.len() <= MAX_LINKED_BYTES;
        let consumer = value.split_once(" on ").filter(|_| field == "consumer");
        let title = consumer.and_then(|(durable, stream)| title_of(pipelines, stream, durable));
        let filter = match consumer {
            Some((durable, stream)) => view.filter.with(field, durable).with("from-stream", stream),
            None if field == "subject" => view.filter.with_subject(value),
            None => view.filter.with(field, value),
        };
        GroupValue {
            value: short(title.as_deref().unwrap_or(value)),
            count: format!("{bound}{}", HumanCount(count.at_least)),
            percent: (count.at_least * 100).div_ceil(highest),
            link: is_linked.then(|| view.link(&filter, &[])),
            series: series_of(value).unwrap_or(0),
        }
    });
    (values.collect(), others)
}
