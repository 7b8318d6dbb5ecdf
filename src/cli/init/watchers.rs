//! `jetsink init --watch '*'`: writes a directory with a watcher for each durable.

use std::io::{IsTerminal as _, stderr};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use jetsink_base::text::{counted, shell_word};
use jetsink_config::Settings;
use jetsink_nats::NatsError;
use jetsink_operations::setup::flags::SurveyError;
use jetsink_operations::setup::init::portability;
use jetsink_operations::watchable::{self, Suitability, WatchCandidate};
use toml::Value;

use super::directory::{self, CLOSE_TIMEOUT, GeneratedDirectory, safe_name};
use super::{next_steps, setup_commands};
use crate::flags::{DocumentChecks as _, PipelineFlags, Report as _};
use crate::{Done, block_on, connect, fail, output};

/// Also the default name of the directory.
pub(super) const CONTENTS: &str = "watchers";
const CAUTIONS: &str = "\
Warning: jetsink cannot recognize the durable of every pipeline. Rename such a file to NAME.toml.off.
Warning: dead letters have the payloads in plain text, unless you add [encryption] to the shared file.
Warning: a work queue or an interest stream can delete a terminated message before its dead letter is made.
";

pub(super) fn run(flags: &PipelineFlags, path: &Path) -> Done {
    let draft = flags.any_watcher()?;
    let directory = GeneratedDirectory {
        path,
        contents: CONTENTS,
    };
    let asked = draft.for_file().load()?;
    let existing = directory.read(&asked)?;
    let settings = draft.for_run().load()?.settings;
    let (dead_letter_stream, candidates) =
        block_on(Box::pin(survey(&directory, settings, flags.stream())))?
            .map_err(|error| SurveyError::from(error).report())?;
    let (summarized, candidates): (Vec<_>, Vec<_>) =
        candidates.into_iter().partition(|candidate| {
            matches!(candidate.suitability, Suitability::OfJetsink(_)) && stderr().is_terminal()
        });
    if !summarized.is_empty() {
        directory::report(&format!(
            "Left out {} of jetsink itself.",
            counted(summarized.len(), "consumer")
        ));
    }
    let watchable: Vec<_> = candidates
        .iter()
        .filter(|candidate| report(candidate))
        .collect();
    if watchable.is_empty() {
        return Err(fail(
            1,
            "there is no durable to watch; start the applications first",
        ));
    }

    let shared = draft.for_shared_file(&dead_letter_stream);
    let mut written = 0_usize;
    for WatchCandidate {
        stream,
        durable,
        has_reader,
        ..
    } in &watchable
    {
        let name = watcher_name(stream, durable);
        let has_file =
            path.join(format!("{name}.toml")).exists() || is_turned_off(path, stream, durable);
        if has_file
            || existing
                .all()
                .iter()
                .any(|pipeline| pipeline.has_durable(stream, durable))
        {
            continue;
        }
        if *has_reader {
            directory::report(&format!(
                "Warning: {stream} > {durable} has had a watcher before. Stop that watcher. Its dead letters stay in their stream, so keep its file for jetsink dlq."
            ));
        }
        directory.add(&name, &file_text(stream, durable), &shared)?;
        written += 1;
    }
    if existing.all().is_empty() {
        directory::report_all(&portability::dependencies(&asked));
    }
    let path = path.display().to_string();
    output::to_stderr(&format!(
        "Wrote {} into {}; {} had a file already.\n{CAUTIONS}{}",
        counted(written, "watcher"),
        shell_word(&path),
        counted(watchable.len() - written, "durable"),
        next_steps(&path, &shared.variables(), setup_commands(false))
    ));
    Ok(ExitCode::SUCCESS)
}

/// Returns the name of the dead-letter stream, and the consumers.
async fn survey(
    directory: &GeneratedDirectory<'_>,
    mut settings: Settings,
    stream: Option<&str>,
) -> Result<(String, Vec<WatchCandidate>), NatsError> {
    let connection = connect(&mut settings, "setup", Arc::new(())).await?;
    let dead_letter_stream = directory.dead_letter_stream(&connection, &settings).await?;
    let timeout = settings.connection.request_timeout;
    let candidates = watchable::list(&connection, timeout, stream, &dead_letter_stream).await?;
    connection.close(CLOSE_TIMEOUT).await;
    Ok((dead_letter_stream, candidates))
}

/// Prints the obstacle of a consumer, if it has one. Returns whether it can be watched.
fn report(candidate: &WatchCandidate) -> bool {
    let WatchCandidate {
        stream,
        durable,
        suitability,
        ..
    } = candidate;
    let line = match suitability {
        Suitability::Watchable(None) => return true,
        Suitability::Watchable(Some(finding)) => format!("Warning: {}", finding.text()),
        Suitability::LeftOut(reason) | Suitability::OfJetsink(reason) => {
            format!("Left out {stream} > {durable}: {reason}")
        }
    };
    directory::report(&line);
    matches!(suitability, Suitability::Watchable(_))
}

/// Whether the user has renamed the file of this durable to `NAME.toml.off`.
pub(crate) fn is_turned_off(directory: &Path, stream: &str, durable: &str) -> bool {
    directory
        .join(watcher_name(stream, durable) + ".toml.off")
        .exists()
}

/// `ORDERS.billing`.
fn watcher_name(stream: &str, durable: &str) -> String {
    safe_name(&format!("{stream}.{durable}"))
}

fn file_text(stream: &str, durable: &str) -> String {
    format!(
        "\n[consumer]\nstream = {}\ndurable = {}\nmode = \"watch\"\n",
        Value::from(stream),
        Value::from(durable)
    )
}
