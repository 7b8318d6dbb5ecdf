//! The directory that `--stream '*'` and `--table '*'` fill. No file is written before all are valid.

use std::io::{IsTerminal as _, stderr};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use jetsink_base::error::chain;
use jetsink_base::text::{counted, shell_word};
use jetsink_config::Settings;
use jetsink_nats::NatsError;
use jetsink_operations::capacity::nats::connections_of;
use jetsink_operations::dead_letters::pipelines::{KnownPipeline, KnownPipelines};
use jetsink_operations::setup::flags::given::GivenFlags;
use jetsink_operations::setup::flags::{Document, Draft};
use jetsink_operations::setup::init::existing_files::{self, ExistingFile, ExistingFilesError};
use jetsink_operations::setup::init::memory::{self, NewPipeline};
use jetsink_operations::setup::init::{capacity, portability};
use jetsink_pipeline::memory::{Peak, in_mebibytes};
use jetsink_sinks::shorthand;

use super::directory::{CLOSE_TIMEOUT, GeneratedDirectory, report, report_all, safe_name};
use super::next_steps;
use crate::flags::{DocumentChecks as _, DraftChecks as _, EXIT_USAGE, PipelineFlags};
use crate::{Done, EXIT_CONFIG, block_on, connect, fail, output};

/// Also the default name of the directory, and the last token of the dead letters' subject.
pub(crate) const CONTENTS: &str = "pipelines";
/// From this size on, a person needs to know the connections and the memory of a directory.
const MANY_FILES: usize = 20;
/// The opening comment, and the sections of the shared file.
const SHARED_SECTIONS: [&str; 5] = ["", "nats", "dead_letter", "admin", "logging"];

/// The files of a directory, and those that it is about to get.
pub(super) struct PipelineDirectory<'a> {
    pub(super) directory: GeneratedDirectory<'a>,
    /// What all new pipelines have in common.
    pub(super) common: Draft,
    /// The settings of `common`.
    pub(super) settings: Settings,
    pub(super) existing: Vec<ExistingFile>,
    /// How many streams or subjects have a file already.
    pub(super) covered: usize,
    /// The existing files that are valid.
    known: KnownPipelines,
    new: Vec<NewPipeline>,
}

impl<'a> PipelineDirectory<'a> {
    pub(super) fn open(flags: &PipelineFlags, path: &'a Path) -> Result<Self, ExitCode> {
        let common = flags.with_stream(CONTENTS)?;
        let mut pipelines = Self {
            directory: GeneratedDirectory {
                path,
                contents: CONTENTS,
            },
            settings: common.for_run().load()?.settings,
            common,
            existing: existing_files::read(path).map_err(|error| refuse_files(&error))?,
            known: KnownPipelines::default(),
            covered: 0,
            new: Vec::new(),
        };
        if pipelines.settings.sink_facts().writes_to_stdout() {
            return Err(fail(
                EXIT_USAGE,
                "several pipelines cannot share standard output; choose another --to",
            ));
        }
        super::refuse_unfit_flags(&pipelines.common)?;
        pipelines.refuse_settings(
            "consumer",
            &["stream", "filter_subjects", "partitions.count"],
        )?;
        pipelines.refuse_settings("sink", &["type"])?;
        let sink = pipelines.sink();
        pipelines.refuse_settings(
            &format!("sink.{sink}"),
            &[
                shorthand::forms_of(sink).own_part_keys,
                &["tables", "ledger"],
            ]
            .concat(),
        )?;
        pipelines.known = pipelines
            .directory
            .read(&pipelines.common.for_file().load()?)?;
        pipelines.common.warn_of_destination();
        Ok(pipelines)
    }

    pub(super) const fn sink(&self) -> &'static str {
        self.settings.sink.name()
    }

    /// Fails if a flag or a variable would give all pipelines the same value for one of these keys.
    pub(super) fn refuse_settings(&self, section: &str, keys: &[&str]) -> Result<(), ExitCode> {
        let keys: Vec<_> = keys.iter().map(|key| format!("{section}.{key}")).collect();
        let Some(key) = self.common.for_run().overridden(&keys) else {
            return Ok(());
        };
        let text = format!(
            "the pipelines of a directory cannot share {key}; remove its flag or variable, or write each file with its own init"
        );
        Err(fail(EXIT_USAGE, &text))
    }

    /// The directories, tables or indexes of the existing files.
    pub(super) fn taken_parts(&self) -> Vec<String> {
        let parts = self
            .existing
            .iter()
            .filter_map(|file| file.own_part(self.sink()));
        parts.map(str::to_owned).collect()
    }

    /// The existing files that store this stream in the same kind of sink.
    pub(super) fn files_of(&self, stream: &str) -> Vec<&ExistingFile> {
        let files = self.existing.iter();
        files
            .filter(|file| file.stream() == Some(stream) && file.has_sink(self.sink()))
            .collect()
    }

    /// Checks a pipeline, and notes it for a file that is named after `source`.
    pub(super) fn plan(&mut self, source: &str, mut document: Document) -> Result<(), ExitCode> {
        let alone = document.load()?;
        let shared_file = self.directory.path.join(self.directory.shared_file());
        let loaded = document.check_extending(&shared_file).unwrap_or(alone);
        document.retain_sections(|section| !SHARED_SECTIONS.contains(&section));
        let base = safe_name(source);
        let mut name = base.clone();
        let mut number = 1;
        while self.has_file(&name) {
            number += 1;
            name = format!("{base}_{number}");
        }
        self.new.push(NewPipeline {
            name,
            document,
            loaded,
            has_smaller_batches: false,
        });
        Ok(())
    }

    /// Some file systems ignore the case of names.
    fn has_file(&self, name: &str) -> bool {
        let existing = self.existing.iter().map(|file| &file.name);
        let mut names = existing.chain(self.new.iter().map(|new| &new.name));
        let is_shared_file = self
            .directory
            .shared_file()
            .eq_ignore_ascii_case(&format!("{name}.toml"));
        is_shared_file || names.any(|other| other.eq_ignore_ascii_case(name))
    }

    pub(super) const fn new_count(&self) -> usize {
        self.new.len()
    }

    /// Fails if no `unit`, a stream or a subject, has or gets a file.
    pub(super) fn require_pipeline(&self, unit: &str) -> Result<(), ExitCode> {
        if self.new.is_empty() && self.covered == 0 {
            return Err(fail(
                1,
                &format!("No {unit} gets a pipeline, so nothing was written."),
            ));
        }
        Ok(())
    }

    /// Writes the planned files. A new shared file records the `given` flags.
    pub(super) fn write_files(
        &mut self,
        dead_letter_stream: &str,
        given: Option<&GivenFlags>,
    ) -> Result<Peak, ExitCode> {
        let mut shared = self.common.for_shared_file(dead_letter_stream);
        shared.retain_sections(|section| SHARED_SECTIONS.contains(&section));
        if let Some(given) = given {
            given.record_in(&mut shared);
        }
        let peak = memory::fit(&running(&self.known), &mut self.new);
        for new in &self.new {
            self.directory
                .add(&new.name, &new.document.toml(), &shared)?;
        }
        Ok(peak)
    }

    pub(super) fn report_limits(&self) -> Result<(), ExitCode> {
        let existing = running(&self.known);
        let new: Vec<_> = self.new.iter().map(|new| &new.loaded.settings).collect();
        let limits = report_limits(self.settings.clone(), &existing, &new);
        if let Err(error) = block_on(Box::pin(limits))? {
            report(&format!(
                "Note: the limits of the servers were not read: {}",
                chain(&error)
            ));
        }
        Ok(())
    }

    /// Says what was written, and what to do next.
    pub(super) fn conclude(&self, unit: &str, peak: Peak) -> Done {
        if self.existing.is_empty() {
            report_all(&portability::dependencies(&self.common.for_file().load()?));
        }
        self.report_limits()?;
        output::to_stderr(&self.summary(unit, peak));
        Ok(ExitCode::SUCCESS)
    }

    fn summary(&self, unit: &str, peak: Peak) -> String {
        let path = shell_word(&self.directory.path.display().to_string());
        let mut summary = format!("Wrote {} into {path}", counted(self.new.len(), "pipeline"));
        if self.covered > 0 {
            summary += &format!(
                "; {} had a file already, which is unchanged. For other settings or a second destination, use another --output",
                counted(self.covered, unit)
            );
        }
        summary += ".\n";
        let is_small = self.existing.len() + self.new.len() < MANY_FILES
            && peak.bytes <= memory::TARGET_BYTES
            && !self.new.iter().any(|new| new.has_smaller_batches);
        if !(is_small && stderr().is_terminal()) {
            summary += &format!("{}.\n", self.connections());
            summary += &self.memory(peak);
        }
        summary += &next_steps(
            &self.directory.path.display().to_string(),
            &self.common.for_file().variables(),
            &[],
        );
        summary += &format!("  jetsink run -c {path} --dlq-init\n");
        if self.existing.is_empty() {
            summary += &format!("When there is a new {unit}, repeat this init command.\n");
        } else if !self.new.is_empty() {
            summary += &format!(
                "If the daemon is running, run this instead, and then send it SIGHUP:\n  jetsink dlq init -c {path}\n"
            );
        }
        summary
    }

    fn memory(&self, peak: Peak) -> String {
        let mut text = format!("Plan for {peak} of memory");
        if peak.bytes > memory::TARGET_BYTES {
            text += &format!(
                ", which is above the Helm chart's default limit of {}",
                in_mebibytes(memory::TARGET_BYTES)
            );
        }
        if !self.known.warnings.is_empty() {
            let invalid = counted(self.known.warnings.len(), "invalid file");
            text += &format!(". The figure leaves out {invalid}, which jetsink check names");
        }
        if self.new.iter().any(|new| new.has_smaller_batches) {
            text += ". To save memory, the new files set smaller batches in [delivery]";
        }
        text + ".\n"
    }

    fn connections(&self) -> String {
        let running = self
            .existing
            .iter()
            .filter(|file| !file.is_off && file.stream().is_some());
        let with_other_sink = running
            .clone()
            .filter(|file| !file.has_sink(self.sink()))
            .count();
        let with_this_sink = self.new.len() + running.count() - with_other_sink;
        let to_nats = with_this_sink * connections_of(&self.settings) + with_other_sink;
        let mut text = format!(
            "The directory needs {} to NATS",
            counted(to_nats, "connection")
        );
        if self.settings.sink.catalog().is_some() {
            text += &format!(", and {with_this_sink} to the database");
        }
        text
    }
}

fn running(known: &KnownPipelines) -> Vec<&Settings> {
    let running = known.all().iter().filter(|known| !known.is_stopped());
    running.map(KnownPipeline::settings).collect()
}

fn refuse_files(error: &ExistingFilesError) -> ExitCode {
    let code = match error {
        ExistingFilesError::Directory(..) => 1,
        ExistingFilesError::File(_) => EXIT_CONFIG,
    };
    fail(code, &error.to_string())
}

/// `command` has the secrets of the flags, which the files of the pipelines lack.
async fn report_limits(
    mut command: Settings,
    existing: &[&Settings],
    new: &[&Settings],
) -> Result<(), NatsError> {
    let connection = connect(&mut command, "setup", Arc::new(())).await?;
    let notes = capacity::limits(&connection, &command, existing, new).await;
    connection.close(CLOSE_TIMEOUT).await;
    report_all(&notes?);
    Ok(())
}
