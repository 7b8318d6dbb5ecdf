//! Names the streams or subjects that have no file in a directory of `jetsink init`, since an
//! archive of everything would otherwise become partial unnoticed.
//!
//! The files do not record the flag `--stream '*'`. Each one stands for it that does not store a
//! single subject in a table.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::error::chain;
use jetsink_base::input::expand_home;
use jetsink_base::subject::SubjectPattern;
use jetsink_base::text::on_one_line;
use jetsink_config::Settings;
use jetsink_config::directory::{is_generated, uses_same_account};
use jetsink_diagnostics::{Code, Finding};
use jetsink_nats::{Connection, NatsError};
use jetsink_operations::setup::init::existing_files::{self, ExistingFile, ExistingFilesError};
use jetsink_operations::setup::tables::coverage::Selection;
use jetsink_operations::storable_streams::{self, StreamChoice};
use jetsink_operations::subject_tables::TableSearchError;
use tokio::time::timeout;

use super::CLOSE_TIMEOUT;
use crate::connect;

const SEARCH_TIMEOUT: Duration = Duration::from_secs(30);
/// The finding has at most this many names.
const MAX_NAMED: usize = 50;

#[derive(Debug, thiserror::Error)]
pub(crate) enum SearchError {
    #[error(transparent)]
    Files(#[from] ExistingFilesError),
    #[error(transparent)]
    Nats(#[from] NatsError),
    #[error(transparent)]
    Subjects(#[from] TableSearchError),
    #[error("the search did not end within {SEARCH_TIMEOUT:?}")]
    TimedOut,
}

/// The finding, with the name of the first pipeline. It is no warning, because the user may have
/// chosen only some streams.
pub(super) async fn in_directory(
    pipelines: &[(&String, &Settings)],
    path: &Path,
) -> Option<(String, Finding)> {
    let path = expand_home(path);
    if !is_generated(&path) {
        return None;
    }
    let with_sink = pipelines
        .iter()
        .filter(|(_, settings)| !settings.consumer.watches());
    let &(name, first) = with_sink.clone().next()?;
    let of_account: Vec<_> = with_sink
        .map(|(_, settings)| *settings)
        .filter(|other| uses_same_account(first, other))
        .collect();
    let found = timeout(
        SEARCH_TIMEOUT,
        Box::pin(search(first.clone(), &of_account, pipelines, &path)),
    )
    .await;
    let finding = match found.unwrap_or(Err(SearchError::TimedOut)) {
        Ok(uncovered) if uncovered.is_empty() => return None,
        Ok(uncovered) => describe(uncovered),
        Err(error) => {
            let seen = format!(
                "jetsink cannot look for streams or subjects without a file: {}",
                chain(&error)
            );
            Finding::info(Code::NotSeen, seen)
        }
    };
    Some((name.clone(), finding))
}

/// The first names, and the number of the others.
pub(crate) fn listed(mut uncovered: Vec<String>) -> String {
    if uncovered.len() > MAX_NAMED {
        let rest = uncovered.split_off(MAX_NAMED);
        uncovered.push(format!("and {} more", rest.len()));
    }
    on_one_line(&uncovered.join(", "))
}

fn describe(uncovered: Vec<String>) -> Finding {
    let seen = format!(
        "the directory has no file for {}; repeat jetsink init to add what its flags select",
        listed(uncovered)
    );
    Finding::info(Code::PipelineMissing, seen)
}

async fn search(
    mut account: Settings,
    of_account: &[&Settings],
    pipelines: &[(&String, &Settings)],
    path: &Path,
) -> Result<Vec<String>, SearchError> {
    let files = existing_files::read(path)?;
    let connection = connect(&mut account, "check", Arc::new(())).await?;
    let mut uncovered = Vec::new();
    let of_streams = of_account
        .iter()
        .filter(|settings| !stores_one_subject(settings));
    // A filter that the user has added to one file must not hide new streams.
    if let Some(example) = of_streams.min_by_key(|settings| settings.consumer.filter_subjects.len())
    {
        uncovered.extend(streams(&connection, example, &files).await?);
    }
    connection.close(CLOSE_TIMEOUT).await;
    let subjects = subjects_without_table(pipelines, path).await?;
    uncovered.extend(subjects.iter().map(|subject| format!("subject {subject}")));
    Ok(uncovered)
}

/// The subjects that a `--table '*'` has selected for this directory, and that no file covers.
pub(crate) async fn subjects_without_table(
    pipelines: &[(&String, &Settings)],
    path: &Path,
) -> Result<Vec<String>, SearchError> {
    let selection = Selection::read(path);
    let mut subjects = Vec::new();
    for example in selection.examples(pipelines) {
        let files = existing_files::read(&expand_home(path))?;
        let mut account = example.clone();
        let connection = connect(&mut account, "check", Arc::new(())).await?;
        let search = Box::pin(selection.without_table(&connection, example, &files));
        let found = timeout(SEARCH_TIMEOUT, search).await;
        connection.close(CLOSE_TIMEOUT).await;
        subjects.extend(found.map_err(|_| SearchError::TimedOut)??);
    }
    Ok(subjects)
}

fn stores_one_subject(settings: &Settings) -> bool {
    settings.sink.catalog().is_some()
        && matches!(settings.consumer.filter_subjects.as_slice(), [filter] if is_literal(filter))
}

fn is_literal(subject: &str) -> bool {
    SubjectPattern::parse(subject).is_ok_and(|pattern| pattern.is_literal())
}

/// The streams without a file that `init` would give a pipeline like the `example`.
async fn streams(
    connection: &Connection,
    example: &Settings,
    files: &[ExistingFile],
) -> Result<Vec<String>, NatsError> {
    let streams = storable_streams::list(connection).await?;
    let letters = example.dead_letter.as_ref();
    let writes_to_account = !example.sink_facts().own_subjects().is_empty();
    let destination = files
        .iter()
        .find_map(|file| file.text(&["sink", example.sink.name(), "stream"]));
    let choice = StreamChoice {
        streams: &streams,
        pattern: "*",
        filters: &example.consumer.filter_subjects,
        dead_letter_stream: letters
            .and_then(|letters| letters.stream.as_deref())
            .unwrap_or_default(),
        destination: destination.filter(|_| writes_to_account),
    };
    let uncovered = choice
        .matching()
        .filter(|stream| choice.exclusion(stream).is_none())
        .map(|stream| stream.config.name.as_str())
        .filter(|name| files.iter().all(|file| file.stream() != Some(*name)));
    Ok(uncovered.map(|name| format!("stream {name}")).collect())
}
