//! Says what a restore would do, and what it has done.

use jetsink_admin::human;
use jetsink_base::text::{counted, on_one_line};
use jetsink_operations::restore::{
    Continuation, PipelinePlan, RestoreCounts, RestoreSummary, StreamPlan,
};

use crate::output::to_stderr;

/// The most consumers that are named.
const MAX_NAMED_CONSUMERS: usize = 20;

pub(super) fn show(lines: &[String]) {
    for line in lines {
        to_stderr(&format!("{}\n", on_one_line(line)));
    }
}

pub(super) fn of_stream(plan: &StreamPlan, target: &str) -> Vec<String> {
    let mut lines = of_archive(plan.summary());
    if plan.present() > 0 {
        lines.push(format!(
            "stream {target} has {} of them already",
            plan.present()
        ));
    }
    if plan.summary().encrypted > 0 {
        lines.push(
            "encrypted records have no signatures, so a pipeline that requires signatures needs --through-pipeline instead"
                .to_owned(),
        );
    }
    lines.push(match plan.consumers.as_deref() {
        None => format!("warning: the consumers of stream {target} cannot be listed"),
        Some([]) => format!("stream {target} has no consumer for these messages"),
        Some(names) => {
            let (named, more) = names.split_at(names.len().min(MAX_NAMED_CONSUMERS));
            let mut list = named.join(", ");
            if !more.is_empty() {
                list.push_str(&format!(", and {} more", more.len()));
            }
            format!("these consumers of stream {target} will see the messages: {list}")
        }
    });
    lines.push(
        "subscribers of these subjects, MQTT devices too, get the messages as new".to_owned(),
    );
    with_warnings(lines, &plan.warnings)
}

/// How each kind of pipeline continues on a stream that replaces a lost one.
pub(super) fn of_continuation(continuation: Continuation, stream: &str) -> Vec<String> {
    let mut lines = vec![
        "how the pipelines continue (docs/guides/restore.md#replacing-a-lost-stream):".to_owned(),
        "  a table with key, or a new destination: start it unchanged, from the beginning"
            .to_owned(),
    ];
    match continuation {
        Continuation::At(start) => lines.extend([
            format!("  the one that wrote this archive: add --from-sequence {start}, or in [consumer] deliver_policy = \"start_sequence\" and start_sequence = {start}"),
            "  any other: it may be behind the archive, so first run jetsink restore --from ARCHIVE -c FILE --through-pipeline; then start it in the same way".to_owned(),
        ]),
        Continuation::Mixed { others } => lines.push(format!(
            "  any other: no start is known to be safe, since stream {stream} has {} beside the restored ones. A start after \
             the restored messages can skip those, and a start before them stores the restored ones again",
            counted(others, "message")
        )),
    }
    lines
}

/// As [`of_continuation`], for a terminal. The stream may be a test copy that has no pipelines.
pub(super) fn of_continuation_briefly(continuation: Continuation) -> Vec<String> {
    let start = match continuation {
        Continuation::At(start) => {
            format!("if a pipeline wrote this archive, continue it with --from-sequence {start};")
        }
        Continuation::Mixed { .. } => {
            "the stream has other messages too, so no start is known to be safe;".to_owned()
        }
    };
    vec![
        start,
        "before you start any pipeline, see docs/guides/restore.md".to_owned(),
    ]
}

pub(super) fn of_pipeline(plan: &PipelinePlan) -> Vec<String> {
    with_warnings(of_archive(plan.summary()), &plan.warnings)
}

pub(super) fn of_written(written: RestoreCounts, destination: &str) -> String {
    let mut text = format!("wrote {} {destination}", counted(written.stored, "message"));
    if written.stored > 0 {
        text.push_str(", including any that the sink already had");
    }
    if written.skipped > 0 {
        text.push_str(&format!("; {} skipped", written.skipped));
    }
    if written.rejected > 0 {
        text.push_str(&format!(
            "; {} rejected, without dead letters",
            written.rejected
        ));
    }
    text + "\n"
}

fn of_archive(summary: &RestoreSummary) -> Vec<String> {
    let mut lines = vec![format!(
        "the archive has {} of stream {} in this selection ({})",
        counted(summary.messages, "message"),
        summary.stream,
        human::bytes(summary.bytes)
    )];
    for (end, message) in [("first", summary.first), ("last", summary.last)] {
        let time = message.stored_at.rfc3339();
        lines.push(format!(
            "  {end:<5}  sequence {}, stored at {time}",
            message.sequence
        ));
    }
    for (count, noun, remark) in [
        (
            summary.first.sequence.saturating_sub(1),
            "sequence",
            "before the first: not selected, or not in the archive",
        ),
        (
            summary.absent_sequences(),
            "sequence",
            "in between: not selected, or not in the archive",
        ),
        (summary.duplicates, "duplicate record", "left out"),
        (summary.encrypted, "message", "to decrypt"),
    ] {
        if count > 0 {
            lines.push(format!("  {} {remark}", counted(count, noun)));
        }
    }
    lines
}

fn with_warnings(mut lines: Vec<String>, warnings: &[String]) -> Vec<String> {
    lines.extend(warnings.iter().map(|warning| format!("warning: {warning}")));
    lines
}
