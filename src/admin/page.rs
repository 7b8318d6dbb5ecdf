//! The status as a page for a browser. It has no script: the browser loads it again every ten seconds.

use std::fmt::Write as _;

use super::folder_status::FolderStatus;
use super::status::{Series, Status};
use crate::base::text::counted;

const STYLE: &str = include_str!("page.css");
/// The height of a chart.
const HEIGHT: u64 = 100;

/// The page. Subjects and errors come from strangers, so [`text`] writes them.
pub(super) fn page(status: &Status) -> String {
    let (state, word) = match (status.ready, status.warnings.is_empty()) {
        (true, true) => ("good", "Ready"),
        (true, false) => ("fair", "Ready"),
        (false, _) => ("bad", "Not ready"),
    };
    let rest = text(status.verdict.strip_prefix(word).unwrap_or_default());
    let mut page = format!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width\">\
         <meta http-equiv=\"refresh\" content=\"10\"><title>{word}: {}</title><style>{STYLE}</style>\
         <body class=\"{state}\"><h1><b>{word}</b>{rest}</h1>",
        text(&status.pipeline.durable)
    );
    for (place, reason) in status.reasons.iter().chain(&status.warnings).enumerate() {
        // The headline has the first detail.
        let detail = if place == 0 {
            String::new()
        } else {
            text(&reason.detail)
        };
        let remedy = text(&reason.remedy);
        push(
            &mut page,
            format_args!(
                "<p><b>{}</b> {detail}<br>{remedy} <small>since {}</small>",
                reason.reason, reason.since
            ),
        );
    }
    let (flow, letters) = (&status.flow, &status.dead_letters);
    let facts = [
        ("stored", format!("{}/s", flow.stored_per_second)),
        ("published", format!("{}/s", flow.published_per_second)),
        (
            "waiting",
            if status.knows_waiting() {
                flow.waiting.to_string()
            } else {
                "not known now".into()
            },
        ),
        (
            "rejected in the last hour",
            letters.last_hour.values().sum::<u64>().to_string(),
        ),
        (
            "wait for the dead-letter stream",
            letters.waiting.to_string(),
        ),
    ];
    page.push_str("<dl>");
    for (name, value) in facts {
        push(&mut page, format_args!("<div><dt>{name}<dd>{value}</div>"));
    }
    page.push_str("</dl>");
    let Series {
        stored,
        waiting,
        rejected,
        ..
    } = &status.history;
    for (name, values) in [
        ("stored", stored),
        ("waiting", waiting),
        ("rejected", rejected),
    ] {
        push(
            &mut page,
            format_args!("<h2>{name}, last hour</h2>{}", chart(values)),
        );
    }
    if !letters.last_hour.is_empty() {
        page.push_str("<h2>Rejected messages</h2><table>");
        for (reason, count) in &letters.last_hour {
            push(&mut page, format_args!("<tr><td>{count}<td>{reason}"));
        }
        page.push_str("</table><p>Show them:<code>jetsink dlq ls -c FILE</code>");
    }
    write_changes(status, &mut page);
    page
}

/// The page of a folder, with a link to the page of each pipeline.
pub(super) fn overview(folder: &FolderStatus) -> String {
    let mut page = format!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><meta http-equiv=\"refresh\" content=\"10\">\
         <title>jetsink</title><style>{STYLE}</style><h1>{}</h1><table>",
        text(&folder.verdict)
    );
    for (name, status) in &folder.pipelines {
        let (link, verdict) = (name.replace('%', "%25"), text(&status.verdict));
        push(
            &mut page,
            format_args!("<tr><td><a href=\"pipelines/{link}\">{name}</a><td>{verdict}"),
        );
    }
    page + "</table>"
}

fn write_changes(status: &Status, page: &mut String) {
    let never = || "not since the start".to_owned();
    let (flow, stream) = (&status.flow, &status.stream);
    page.push_str("<h2>What changed</h2><table>");
    for change in &status.changes {
        push(
            page,
            format_args!("<tr><td>{}<td>{}", change.at, text(&change.what)),
        );
    }
    let pipeline = &status.pipeline;
    push(
        page,
        format_args!(
            "</table><p><small>Durable {} of stream {} {}. The stream has {} ({} bytes) and {}, read {}. Last stored {}. \
             jetsink {}.</small>",
            text(&pipeline.durable),
            text(&pipeline.stream),
            text(&pipeline.destination),
            counted(stream.messages, "message"),
            stream.bytes,
            counted(stream.consumers, "consumer"),
            stream.read.clone().unwrap_or_else(never),
            flow.last_stored.clone().unwrap_or_else(never),
            status.version
        ),
    );
}

fn push(page: &mut String, part: std::fmt::Arguments<'_>) {
    // Writing into memory cannot fail.
    let _written = page.write_fmt(part);
}

/// Bars for the values of the last hour, the newest at the right.
fn chart(values: &[u64]) -> String {
    let most = values.iter().copied().max().unwrap_or(0);
    let first = 360 - values.len().min(360);
    let mut bars = String::new();
    for (place, value) in (first..).zip(values).filter(|(_, value)| **value > 0) {
        let height = (value.saturating_mul(HEIGHT) / most.max(1)).max(2);
        push(
            &mut bars,
            format_args!("M{place} {HEIGHT}v-{height}h1v{height}z"),
        );
    }
    format!(
        "<svg viewBox=\"0 0 360 {HEIGHT}\" preserveAspectRatio=\"none\" role=\"img\" aria-label=\"up to {most}\"><path d=\"{bars}\"/></svg>\
         <small>up to {most} in ten seconds</small>"
    )
}

/// A text within HTML.
fn text(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strangers_write_text_and_no_html() {
        assert_eq!(
            text("<b onload=\"x\">&"),
            "&lt;b onload=&quot;x&quot;&gt;&amp;"
        );
        assert!(chart(&[0, 5, 10]).contains("M358 100v-50h1v50zM359 100v-100h1v100z"));
    }
}
