//! Finds the subjects that `--table '*'` has selected, and that have no table yet.
//!
//! Each pipeline reads only its own subject, so a file beside them lists what `--subject` has selected.

use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use jetsink_base::input::{Input, SMALL_FILE, expand_home};
use jetsink_base::subject::SubjectPattern;
use jetsink_config::Settings;
use jetsink_config::directory::is_generated;
use jetsink_nats::Connection;

use crate::setup::init::existing_files::{self, ExistingFile};
use crate::subject_tables::{TableSearch, TableSearchError};

const SELECTION_FILE: &str = "subjects.txt";
const SELECTION_HEADING: &str = "# A backfill is complete only if these subjects have tables. Each line is a stream and a filter.\n";

/// The streams of a directory that have a table for each subject, and their filters.
pub struct Selection {
    directory: PathBuf,
    /// Pairs of a stream and a filter.
    lines: Vec<(String, String)>,
}

impl Selection {
    /// Without a readable file, all subjects count as selected, so that none is overlooked.
    pub fn read(directory: &Path) -> Self {
        let directory = expand_home(directory).to_path_buf();
        let text = Input::File(&directory.join(SELECTION_FILE)).text(SMALL_FILE);
        let text = text.unwrap_or_default();
        let pair = |line: &str| match Vec::from_iter(line.split_whitespace())[..] {
            [stream, filter] => Some((stream.to_owned(), filter.to_owned())),
            _ => None,
        };
        let lines = text.lines().filter_map(pair).collect();
        Self { directory, lines }
    }

    pub fn path(&self) -> PathBuf {
        self.directory.join(SELECTION_FILE)
    }

    /// Appends the filters that the file lacks. No filter stands for all subjects.
    pub fn add(&self, stream: &str, filters: &[String]) -> io::Result<()> {
        let everything = filters.is_empty().then_some(">");
        let known = self.filters(stream);
        let new: String = (filters.iter().map(String::as_str).chain(everything))
            .filter(|filter| !known.iter().any(|known| known == filter))
            .map(|filter| format!("\n{stream} {filter}\n"))
            .collect();
        if new.is_empty() {
            return Ok(());
        }
        let path = self.path();
        let heading = if path.exists() { "" } else { SELECTION_HEADING };
        let mut file = OpenOptions::new().create(true).append(true).open(path)?;
        file.write_all(format!("{heading}{new}").as_bytes())
    }

    fn filters(&self, stream: &str) -> Vec<String> {
        let of_stream = self.lines.iter().filter(|(name, _)| name == stream);
        of_stream.map(|(_, filter)| filter.clone()).collect()
    }

    /// One of these named pipelines for each stream that has a table for each subject.
    pub fn examples<'a>(&self, pipelines: &[(&String, &'a Settings)]) -> Vec<&'a Settings> {
        let mut examples: Vec<&Settings> = Vec::new();
        for &(name, settings) in pipelines {
            let consumer = &settings.consumer;
            // The list gets lost where only the TOML files are copied, as into Kubernetes.
            let is_named_after_subject = is_generated(&self.directory)
                && consumer.filter_subjects == std::slice::from_ref(name);
            let is_split = is_named_after_subject || !self.filters(&consumer.stream).is_empty();
            let is_known = |other: &&Settings| other.consumer.stream == consumer.stream;
            if is_split && settings.sink.catalog().is_some() && !examples.iter().any(is_known) {
                examples.push(settings);
            }
        }
        examples
    }

    /// The selected subjects of the `example`'s stream that need a table, and that no file covers.
    pub async fn without_table(
        &self,
        connection: &Connection,
        example: &Settings,
        files: &[ExistingFile],
    ) -> Result<BTreeSet<String>, TableSearchError> {
        let Some(catalog) = example.sink.catalog() else {
            return Ok(BTreeSet::new());
        };
        let (stream, sink) = (&example.consumer.stream, example.sink.name());
        let search = TableSearch {
            connection,
            stream,
            captured: &[],
            catalog: &*catalog,
            pattern: "*",
            taken: &[],
            replica: None,
        };
        let covering = covering_filters(files, stream, sink);
        let subjects = search.subjects(&self.filters(stream), &covering).await?;
        let mut tables = search.tables(subjects.uncovered).await?;
        let running = existing_files::running_parts(files, stream, sink);
        search.leave_out_overlaps(&mut tables, &running).await?;
        tables
            .left_out
            .retain(|(_, exclusion)| exclusion.leaves_rows_out());
        let found = tables.found.into_iter().map(|table| table.subject);
        let left_out = tables.left_out.into_iter().map(|(subject, _)| subject);
        Ok(found.chain(left_out).collect())
    }
}

/// The subjects of the stream that these files store in this kind of sink, or leave out on purpose.
/// An empty file that is turned off leaves out the subjects of its name.
pub fn covering_filters(files: &[ExistingFile], stream: &str, sink: &str) -> Vec<SubjectPattern> {
    let of_file = |file: &ExistingFile| match file.stream() {
        None if file.is_off => Vec::from_iter(SubjectPattern::parse(&file.name)),
        Some(name) if name == stream && file.has_sink(sink) => file.filters(),
        None | Some(_) => Vec::new(),
    };
    files.iter().flat_map(of_file).collect()
}
