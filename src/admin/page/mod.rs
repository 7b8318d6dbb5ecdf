//! The status as pages for a browser. They have no script: the browser reloads them.
//!
//! Subjects and errors come from strangers, and the templates escape them.

mod chart;
mod stages;

use std::collections::BTreeMap;

use askama::Template;
use jetsink_base::derived_durable;
use jetsink_telemetry::{Role, version};

use self::chart::Chart;
use self::stages::Stage;
use super::description::PipelineDescription;
use super::human;
use super::partition_status::PartitionedStatus;
use super::status::Status;
use super::wording::Tone;

const STYLE: &str = concat!(include_str!("../theme.css"), include_str!("page.css"));
/// `/status` has more.
const MAX_CHANGES: usize = 10;

/// The page of one pipeline.
#[derive(Debug, Template)]
#[template(path = "pipeline.html")]
struct PipelinePage<'a> {
    frame: Frame,
    name: String,
    /// What the name leaves open: the route, or the durable.
    subtitle: String,
    is_in_directory: bool,
    description: &'a PipelineDescription,
    status: &'a Status,
    tone: &'static str,
    /// How long the pipeline has been ready, or not ready.
    age: String,
    problems: Vec<Problem<'a>>,
    stages: Vec<Stage>,
    charts: Vec<Chart>,
    rejections: Vec<RejectionRow<'a>>,
    changes: Vec<ChangeRow<'a>>,
}

/// The page of a directory of pipelines.
#[derive(Debug, Template)]
#[template(path = "overview.html")]
struct OverviewPage<'a> {
    frame: Frame,
    heading: String,
    tone: &'static str,
    headline: String,
    rows: Vec<PipelineRow<'a>>,
}

/// What `layout.html` needs.
#[derive(Debug)]
struct Frame {
    title: String,
    style: &'static str,
    version: &'static str,
    /// The way from this page to `/`. Links are relative, so that they work behind a proxy.
    root: &'static str,
    /// The path of the same data as JSON, below the root.
    json: String,
}

#[derive(Debug)]
struct Problem<'a> {
    tone: &'static str,
    title: &'a str,
    code: &'a str,
    age: String,
    detail: &'a str,
    remedy: &'a str,
}

#[derive(Debug)]
struct RejectionRow<'a> {
    reason: &'a str,
    last_hour: String,
    since_start: String,
}

#[derive(Debug)]
struct ChangeRow<'a> {
    at: &'a str,
    ago: String,
    what: &'a str,
}

#[derive(Debug)]
struct PipelineRow<'a> {
    name: String,
    path: String,
    status: &'a Status,
    tone: &'static str,
    chart: Chart,
}

/// Renders the page of a pipeline. `name` is its name in a directory.
pub(super) fn pipeline(
    status: &Status,
    name: Option<&str>,
    description: &PipelineDescription,
) -> askama::Result<String> {
    let names = &status.pipeline;
    let shown_name = name.map_or_else(|| names.title(), |name| title_of(name, status));
    let subtitle = if name.is_none() && derived_durable::is_derived(&names.durable) {
        format!("Durable {}", names.durable)
    } else {
        names.route()
    };
    let problems = status.problems();
    let code = problems
        .first()
        .map(|(_, problem)| format!(" ({})", problem.reason))
        .unwrap_or_default();
    let title = format!("{shown_name}: {}{code}", status.state());
    let problems = problems.into_iter().map(|(tone, problem)| Problem {
        tone: class(tone),
        title: problem.title(),
        code: &problem.reason,
        age: status.age(&problem.since),
        detail: &problem.detail,
        remedy: &problem.remedy,
    });
    let rejections = status.rejections().into_iter().map(|one| RejectionRow {
        reason: one.reason,
        last_hour: human::count(one.last_hour),
        since_start: human::count(one.since_start),
    });
    let changes = status.changes.iter().map(|change| ChangeRow {
        at: &change.at,
        ago: status.ago(&change.at),
        what: &change.what,
    });
    let history = &status.history;
    PipelinePage {
        frame: Frame::new(title, name),
        name: shown_name,
        subtitle,
        description,
        is_in_directory: name.is_some(),
        status,
        tone: class(status.tone()),
        age: status.age(&status.since),
        problems: problems.collect(),
        stages: stages::of(status),
        charts: if status.watches {
            vec![Chart::failed(history), Chart::waiting(history)]
        } else {
            vec![
                Chart::stored(history),
                Chart::waiting(history),
                Chart::rejected(history),
            ]
        },
        rejections: rejections.collect(),
        changes: changes.take(MAX_CHANGES).collect(),
    }
    .render()
}

/// Renders the overview of a directory, with the pipelines that need attention first.
pub(super) fn overview(pipelines: &BTreeMap<String, Status>) -> askama::Result<String> {
    let rows = pipelines.iter();
    let mut rows: Vec<_> = rows
        .map(|(name, status)| PipelineRow::new(name, status))
        .collect();
    rows.sort_by_key(|row| std::cmp::Reverse((row.status.tone(), row.status.has_dead_letters())));
    let ready = pipelines.values().filter(|status| status.ready).count();
    let headline = format!("{ready} of {} ready", pipelines.len());
    let worst = pipelines.values().map(Status::tone).max();
    OverviewPage {
        frame: Frame::new(format!("Pipelines: {headline}"), None),
        heading: "Pipelines".into(),
        tone: class(worst.unwrap_or(Tone::Good)),
        headline,
        rows,
    }
    .render()
}

/// Renders the overview of the partitions: first those that this daemon runs.
pub(super) fn partitions(all: &PartitionedStatus) -> askama::Result<String> {
    let rows = all.in_order().into_iter();
    let mut rows: Vec<_> = rows
        .map(|(name, status)| PipelineRow::new(name, status))
        .collect();
    rows.sort_by_key(|row| row.status.role() == Some(Role::Standby));
    let worst = all.partitions.values().map(Status::tone).max();
    let (tone, headline) = match worst {
        _ if !all.ready => (Tone::Bad, "Not ready"),
        Some(Tone::Good) | None => (Tone::Good, "Ready"),
        Some(Tone::Warn | Tone::Bad) => (Tone::Warn, "Ready, with warnings"),
    };
    let fleet = &all.fleet;
    let heading = format!("{} on daemon {}", fleet.pipeline.title(), fleet.daemon);
    OverviewPage {
        frame: Frame::new(format!("{heading}: {headline}"), None),
        heading,
        tone: class(tone),
        headline: headline.into(),
        rows,
    }
    .render()
}

impl<'a> PipelineRow<'a> {
    fn new(name: &str, status: &'a Status) -> Self {
        Self {
            name: title_of(name, status),
            path: path_segment(name),
            status,
            tone: class(status.tone()),
            chart: if status.watches {
                Chart::failed(&status.history)
            } else {
                Chart::stored(&status.history)
            },
        }
    }
}

/// The name of a partition is only its number.
fn title_of(name: &str, status: &Status) -> String {
    match status.partition {
        Some(_) => format!("Partition {name}"),
        None => name.to_owned(),
    }
}

impl Frame {
    /// `name`: the page is that of this pipeline of a directory.
    fn new(title: String, name: Option<&str>) -> Self {
        Self {
            title,
            style: STYLE,
            version: version(),
            root: if name.is_some() { "../" } else { "./" },
            json: name.map_or_else(
                || "status".to_owned(),
                |name| format!("status/{}", path_segment(name)),
            ),
        }
    }
}

fn path_segment(name: &str) -> String {
    const RESERVED: &percent_encoding::AsciiSet = &percent_encoding::NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'_')
        .remove(b'.');
    percent_encoding::utf8_percent_encode(name, RESERVED).to_string()
}

/// The class of `theme.css`.
const fn class(tone: Tone) -> &'static str {
    match tone {
        Tone::Good => "good",
        Tone::Warn => "warn",
        Tone::Bad => "bad",
    }
}

#[cfg(test)]
mod tests {
    use jetsink_diagnostics::NotReady;
    use jetsink_telemetry::{Health, Metrics};

    use super::*;
    use crate::Pipeline;
    use crate::history::History;

    #[tokio::test]
    async fn only_a_pipeline_with_its_own_dead_letters_is_marked_and_comes_first() {
        const MARK: &str = "Has dead letters";
        let metrics = Metrics::new().unwrap();
        let statuses = [("a", 0), ("b", 2)].map(|(name, depth)| {
            let mut status = Status::now(
                &metrics,
                &Health::new(),
                &History::default(),
                &Pipeline::default(),
            );
            status.dead_letters.in_stream = Some(2);
            status.dead_letters.depth = Some(depth);
            let page = pipeline(&status, None, &PipelineDescription::default());
            assert_eq!(page.unwrap().contains(MARK), depth > 0);
            (name.to_owned(), status)
        });
        let page = overview(&statuses.into()).unwrap();
        let (first, second) = page.split_once("<h2>a</h2>").unwrap();
        assert!(first.contains(MARK) && !second.contains(MARK), "{page}");
    }

    #[tokio::test]
    async fn a_page_leads_with_the_route_only_if_the_name_is_derived() {
        for (durable, heading) in [
            ("http-1c5f6ab32ed6", "ORDERS → https://a"),
            ("hook", "hook"),
        ] {
            let names = Pipeline {
                stream: "ORDERS".into(),
                durable: durable.into(),
                destination: "to https://a".into(),
                has_ledger: false,
            };
            let metrics = Metrics::new().unwrap();
            let status = Status::now(&metrics, &Health::new(), &History::default(), &names);
            let page = pipeline(&status, None, &PipelineDescription::of(names)).unwrap();
            assert!(page.contains(&format!("<h1>{heading}</h1>")), "{page}");
            assert!(page.contains(&format!("<title>{heading}: ")), "{page}");
        }
    }

    #[tokio::test]
    async fn no_line_breaks_inside_a_flag() {
        let health = Health::new();
        health.not_ready(NotReady::SinkDown, "run it with --a-b c-d");
        let (metrics, names) = (Metrics::new().unwrap(), Pipeline::default());
        let status = Status::now(&metrics, &health, &History::default(), &names);
        let page = pipeline(&status, None, &PipelineDescription::default()).unwrap();
        let expected = r#"run it with <span class="flag">--a-b</span> c-d</code>"#;
        assert!(page.contains(expected), "{page}");
    }

    #[tokio::test]
    async fn strangers_write_text_and_no_html() {
        let markup = "<img onload=\"x\">&";
        let health = Health::new();
        health.not_ready(NotReady::SinkDown, markup);
        let names = Pipeline {
            stream: markup.into(),
            durable: markup.into(),
            destination: markup.into(),
            has_ledger: false,
        };
        let metrics = Metrics::new().unwrap();
        let status = Status::now(&metrics, &health, &History::default(), &names);
        let description = PipelineDescription {
            console_command: markup.into(),
            ..PipelineDescription::default()
        };
        let one = pipeline(&status, Some(markup), &description).unwrap();
        let all = overview(&BTreeMap::from([(markup.to_owned(), status)])).unwrap();
        for page in [one, all] {
            assert!(page.contains("&#60;img onload=&#34;x&#34;&#62;&#38;"));
            assert!(!page.contains("<img"), "{page}");
        }
    }
}
