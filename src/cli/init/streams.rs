//! `jetsink init --stream '*'`: writes a directory with a pipeline for each stream.

use std::io::{IsTerminal as _, stderr};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use jetsink_nats::NatsError;
use jetsink_operations::setup::flags::{Draft, SurveyError};
use jetsink_operations::storable_streams::{self, ListedStream, StreamChoice, StreamExclusion};

use super::directory::{CLOSE_TIMEOUT, report, safe_name};
use super::pipelines::PipelineDirectory;
use crate::flags::{EXIT_USAGE, PipelineFlags, Report as _};
use crate::{Done, block_on, connect, fail};

/// PostgreSQL cuts names at 63 bytes. This leaves room for a suffix.
const MAX_TABLE_BYTES: usize = 54;

pub(super) fn run(flags: &PipelineFlags, pattern: &str, path: &Path) -> Done {
    let mut pipelines = PipelineDirectory::open(flags, path)?;
    // `--table`, or an address such as a webhook, is the same whatever the stream is called.
    let part_of = |name| flags.for_stream(name, name).map(|draft| draft.own_part());
    let is_shared = part_of("a")? == part_of("b")?;
    let sink = pipelines.settings.sink_facts();
    if is_shared && sink.key.is_some() {
        let text = "several streams cannot share a table with a key, because jetsink cannot tell which of their \
                    messages is newer; name no table, so that each stream gets its own";
        return Err(fail(EXIT_USAGE, text));
    }
    let writes_to_account = !sink.own_subjects().is_empty();
    let destination = pipelines
        .common
        .sink_value("stream")
        .filter(|_| writes_to_account);
    let (dead_letter_stream, streams) = block_on(Box::pin(survey(&pipelines)))?
        .map_err(|error| SurveyError::from(error).report())?;
    let filters = pipelines.settings.consumer.filter_subjects.clone();
    let choice = StreamChoice {
        streams: &streams,
        pattern,
        filters: &filters,
        dead_letter_stream: &dead_letter_stream,
        destination: destination.as_deref(),
    };
    if choice.matching().next().is_none() {
        return Err(fail(
            1,
            &format!("no stream matches {pattern}; to list the streams: nats stream ls --all"),
        ));
    }
    let mut taken = pipelines.taken_parts();
    for stream in choice.matching() {
        let name = &stream.config.name;
        if is_covered(&pipelines, name) {
            pipelines.covered += 1;
        } else if let Some(exclusion) = choice.exclusion(stream) {
            if !(matches!(exclusion, StreamExclusion::OfJetsink) && stderr().is_terminal()) {
                report(&format!("Left out {name}: {exclusion}"));
            }
        } else if pipelines.settings.gate.transform.needs_kept_source()
            && !stream.config.keeps_what_is_settled()
        {
            report(&format!(
                "Left out {name}: it would delete the messages that the filter skips; if that is intended, add \
                 --set transform.allow_skip_loss=true"
            ));
        } else {
            let draft = if is_shared {
                flags.for_stream(name, name)?
            } else {
                with_own_part(flags, name, &taken)?
            };
            flags.require_column_types(&draft)?;
            taken.extend(draft.own_part());
            pipelines.plan(name, draft.for_file())?;
            for note in stream.notes() {
                report(&format!("Note: {note}"));
            }
        }
    }
    pipelines.require_pipeline("stream")?;
    let peak = pipelines.write_files(&dead_letter_stream, None)?;
    pipelines.conclude("stream", peak)
}

/// Returns the name of the dead-letter stream, and all streams.
async fn survey(
    pipelines: &PipelineDirectory<'_>,
) -> Result<(String, Vec<ListedStream>), NatsError> {
    let mut settings = pipelines.settings.clone();
    let connection = connect(&mut settings, "setup", Arc::new(())).await?;
    let dead_letter_stream = pipelines
        .directory
        .dead_letter_stream(&connection, &settings)
        .await?;
    let streams = storable_streams::list(&connection).await?;
    connection.close(CLOSE_TIMEOUT).await;
    Ok((dead_letter_stream, streams))
}

/// Whether the stream has a file. A filter in that file stays the user's choice, and gets a note.
fn is_covered(pipelines: &PipelineDirectory<'_>, stream: &str) -> bool {
    let files = pipelines.files_of(stream);
    let wanted = &pipelines.settings.consumer.filter_subjects;
    let reads_wanted = files.iter().any(|file| {
        let filters = file.filters();
        filters.is_empty()
            || filters
                .iter()
                .map(|filter| filter.as_str())
                .eq(wanted.iter().map(String::as_str))
    });
    if !files.is_empty() && !reads_wanted {
        report(&format!(
            "Warning: {stream} has a file already, which reads only some of its subjects"
        ));
    }
    !files.is_empty()
}

/// The pipeline of a stream, with a directory, table or index that is not `taken`.
fn with_own_part(flags: &PipelineFlags, stream: &str, taken: &[String]) -> Result<Draft, ExitCode> {
    let mut base = safe_name(stream);
    let mut draft = flags.for_stream(stream, &base)?;
    if draft.sink_value("table").is_some() {
        base.truncate(MAX_TABLE_BYTES);
    }
    let mut name = base.clone();
    for number in 2..=taken.len() + 2 {
        draft = flags.for_stream(stream, &name)?;
        let part = draft.own_part().unwrap_or_default();
        // Some file systems and databases ignore the case of names.
        if !taken.iter().any(|other| other.eq_ignore_ascii_case(&part)) {
            break;
        }
        name = format!("{base}_{number}");
    }
    if name != stream {
        report(&format!(
            "Note: {stream} goes to {}",
            draft.own_part().unwrap_or_default()
        ));
    }
    Ok(draft)
}
