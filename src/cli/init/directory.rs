//! What the generators of a directory have in common: its shared file, and the names of its files.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use jetsink_base::text::on_one_line;
use jetsink_config::directory::uses_same_account;
use jetsink_config::{Loaded, Settings};
use jetsink_nats::{Connection, NatsError, find_capturing_stream};
use jetsink_operations::dead_letters::pipelines::{KnownPipeline, KnownPipelines};
use jetsink_operations::setup::flags::Document;
use jetsink_operations::setup::init::portability;

use super::create;
use crate::flags::CommandLine;
use crate::{EXIT_CONFIG, fail, output};

pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// File systems allow names of 255 bytes.
const MAX_NAME_CHARACTERS: usize = 200;

/// A directory to which `init` adds files. It changes none.
pub(super) struct GeneratedDirectory<'a> {
    pub(super) path: &'a Path,
    /// What the files are: `watchers` or `pipelines`.
    pub(super) contents: &'static str,
}

impl GeneratedDirectory<'_> {
    pub(super) fn shared_file(&self) -> String {
        format!("shared-by-{}.toml", self.contents)
    }

    /// The pipelines that run from the directory. Fails if new files would inherit another server
    /// than the one of the `command`.
    pub(super) fn read(&self, command: &Loaded) -> Result<KnownPipelines, ExitCode> {
        let asked = &command.settings;
        let existing = KnownPipelines::of_directory(self.path).unwrap_or_default();
        let has_other_account = |pipeline: &&KnownPipeline| {
            let settings = pipeline.settings();
            settings.consumer.watches() == asked.consumer.watches()
                && !uses_same_account(settings, asked)
        };
        if let Some(other) = existing.all().iter().find(has_other_account) {
            let text = format!(
                "the {} in {} use another server or other credentials:\n{}For another account, use another --output.",
                self.contents,
                self.path.display(),
                portability::differences(&other.loaded, command)
            );
            return Err(fail(EXIT_CONFIG, &text));
        }
        let listens_as_asked =
            |pipeline: &KnownPipeline| pipeline.settings().admin.listen == asked.admin.listen;
        // A run lets the flag override the files.
        let has_unused_flag = asked.admin.listen.is_some() && !CommandLine::of_process().is_run();
        if has_unused_flag && !existing.all().iter().all(listens_as_asked) {
            report(&format!(
                "Warning: --admin has no effect, because init changes no file; set admin.listen in {}.",
                self.path.join(self.shared_file()).display()
            ));
        }
        Ok(existing)
    }

    /// The stream that captures the dead letters, or else the one that `dlq init` will create.
    pub(super) async fn dead_letter_stream(
        &self,
        connection: &Connection,
        settings: &Settings,
    ) -> Result<String, NatsError> {
        let subject = settings.dead_letter.clone().unwrap_or_default().subject;
        let capturing = find_capturing_stream(connection, &format!("{subject}.>")).await?;
        Ok(capturing.unwrap_or_else(|| format!("{}_DLQ", self.contents.to_uppercase())))
    }

    /// Writes a file with these sections, and the `shared` file that it extends if that is missing.
    pub(super) fn add(
        &self,
        name: &str,
        sections: &str,
        shared: &Document,
    ) -> Result<(), ExitCode> {
        std::fs::create_dir_all(self.path).map_err(|error| {
            fail(
                1,
                &format!("cannot create {}: {error}", self.path.display()),
            )
        })?;
        let shared_file = self.shared_file();
        if !self.path.join(&shared_file).exists() {
            create(&self.path.join(&shared_file), &shared.toml())?;
        }
        create(
            &self.path.join(format!("{name}.toml")),
            &format!("extends = \"{shared_file}\"\n{sections}"),
        )
    }
}

/// A name for a pipeline. One that had to change gets a checksum, to keep it apart from others.
pub(super) fn safe_name(exact: &str) -> String {
    let mut name = exact.replace(
        |sign: char| !sign.is_ascii_alphanumeric() && !"-_.".contains(sign),
        "_",
    );
    name.truncate(MAX_NAME_CHARACTERS);
    if name == exact {
        name
    } else {
        format!("{name}.{:08x}", crc32fast::hash(exact.as_bytes()))
    }
}

/// Prints a line that can have names from a server.
pub(super) fn report(line: &str) {
    output::to_stderr(&format!("{}\n", on_one_line(line)));
}

pub(super) fn report_all(lines: &[String]) {
    lines.iter().for_each(|line| report(line));
}
