//! `jetsink init --watch '*'`: writes a folder with a watcher for each durable.

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use toml::Value;

use super::{create, next_steps};
use crate::base::text::{counted, on_one_line};
use crate::cli::flags::{PipelineFlags, SurveyError, shell_word};
use crate::cli::{Done, EXIT_CONFIG, block_on, connect, fail, output};
use crate::config::Settings;
use crate::config::folder::uses_same_account;
use crate::nats::{NatsError, find_capturing_stream};
use crate::operations::dead_letters::pipelines::{Pipeline, Pipelines};
use crate::operations::watchable::{self, Candidate, Suitability};

pub(super) const DEFAULT_FOLDER: &str = "watchers";
const SHARED_FILE: &str = "shared-by-watchers.toml";
const DEAD_LETTER_STREAM: &str = "WATCHERS_DLQ";
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// File systems allow names of 255 bytes.
const MAX_NAME_CHARACTERS: usize = 200;
const CAUTIONS: &str = "\
Warning: jetsink cannot recognize the durable of every pipeline. Rename such a file to NAME.toml.off.
Warning: dead letters have the payloads in plain text, unless you add [encryption] to the shared file.
Warning: a work queue or an interest stream can delete a terminated message before its dead letter is made.
";

pub(super) fn run(flags: &PipelineFlags, folder: &Path) -> Done {
    let draft = flags.any_watcher()?;
    let existing = Pipelines::of_folder(folder).unwrap_or_default();
    let for_file = draft.for_file().load()?.settings;
    let mut watchers = existing.all().iter().map(|pipeline| pipeline.settings());
    if watchers
        .any(|settings| settings.consumer.watches() && !uses_same_account(settings, &for_file))
    {
        let text = format!(
            "the watchers in {} use another server or other credentials; pass the same flags, or another --output",
            folder.display()
        );
        return Err(fail(EXIT_CONFIG, &text));
    }
    let listens_as_asked =
        |pipeline: &Pipeline| pipeline.settings().admin.listen == for_file.admin.listen;
    if for_file.admin.listen.is_some() && !existing.all().iter().all(listens_as_asked) {
        output::to_stderr(&format!(
            "Warning: --admin has no effect, because init changes no file; set admin.listen in {}.\n",
            folder.join(SHARED_FILE).display()
        ));
    }
    let settings = draft.for_run().load()?.settings;
    let (dead_letter_stream, candidates) = block_on(Box::pin(survey(settings, flags.stream())))?
        .map_err(|error| SurveyError::from(error).report())?;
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

    std::fs::create_dir_all(folder)
        .map_err(|error| fail(1, &format!("cannot create {}: {error}", folder.display())))?;
    let shared = draft.for_shared_file(&dead_letter_stream);
    let mut written = 0_usize;
    for Candidate {
        stream, durable, ..
    } in &watchable
    {
        let name = file_name(stream, durable);
        let has_file = folder.join(&name).exists() || is_turned_off(folder, stream, durable);
        if has_file
            || existing
                .all()
                .iter()
                .any(|pipeline| pipeline.has_durable(stream, durable))
        {
            continue;
        }
        if !folder.join(SHARED_FILE).exists() {
            create(&folder.join(SHARED_FILE), &shared.toml())?;
        }
        create(&folder.join(name), &file_text(stream, durable))?;
        written += 1;
    }
    let folder = folder.display().to_string();
    output::to_stderr(&format!(
        "Wrote {} into {}; {} had a file already.\n{CAUTIONS}{}",
        counted(written, "watcher"),
        shell_word(&folder),
        counted(watchable.len() - written, "durable"),
        next_steps(&folder, shared.variables(), false)
    ));
    Ok(ExitCode::SUCCESS)
}

/// Returns the name of the dead-letter stream, and the consumers.
async fn survey(
    mut settings: Settings,
    stream: Option<&str>,
) -> Result<(String, Vec<Candidate>), NatsError> {
    let connection = connect(&mut settings, "setup", Arc::new(())).await?;
    let subject = settings.dead_letter.unwrap_or_default().subject;
    let capturing = find_capturing_stream(&connection, &format!("{subject}.>")).await?;
    let dead_letter_stream = capturing.unwrap_or_else(|| DEAD_LETTER_STREAM.to_owned());
    let timeout = settings.connection.request_timeout;
    let candidates = watchable::list(&connection, timeout, stream, &dead_letter_stream).await?;
    connection.close(CLOSE_TIMEOUT).await;
    Ok((dead_letter_stream, candidates))
}

/// Prints the obstacle of a consumer, if it has one. Returns whether it can be watched.
fn report(candidate: &Candidate) -> bool {
    let Candidate {
        stream,
        durable,
        suitability,
    } = candidate;
    let line = match suitability {
        Suitability::Watchable(None) => return true,
        Suitability::Watchable(Some(finding)) => format!("Warning: {}", finding.text()),
        Suitability::LeftOut(reason) => format!("Left out {stream} > {durable}: {reason}"),
    };
    output::to_stderr(&format!("{}\n", on_one_line(&line)));
    matches!(suitability, Suitability::Watchable(_))
}

/// Whether the user has renamed the file of this durable to `NAME.toml.off`.
pub(in crate::cli) fn is_turned_off(folder: &Path, stream: &str, durable: &str) -> bool {
    folder.join(file_name(stream, durable) + ".off").exists()
}

/// `ORDERS.billing.toml`. Names that a pipeline cannot have get a checksum, to keep them apart.
fn file_name(stream: &str, durable: &str) -> String {
    let exact = format!("{stream}.{durable}");
    let mut name = exact.replace(
        |sign: char| !sign.is_ascii_alphanumeric() && !"-_.".contains(sign),
        "_",
    );
    name.truncate(MAX_NAME_CHARACTERS);
    if name == exact {
        format!("{name}.toml")
    } else {
        format!("{name}.{:08x}.toml", crc32fast::hash(exact.as_bytes()))
    }
}

fn file_text(stream: &str, durable: &str) -> String {
    format!(
        "extends = \"{SHARED_FILE}\"\n\n[consumer]\nstream = {}\ndurable = {}\nmode = \"watch\"\n",
        Value::from(stream),
        Value::from(durable)
    )
}
