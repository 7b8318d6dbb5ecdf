//! Honours or refuses each flag beside a file that exists, and says what to do after a refusal.

use std::path::Path;
use std::process::ExitCode;

use jetsink_base::text::{on_one_line, shell_word};
use jetsink_config::{self as config, Environment};
use jetsink_operations::setup::flags::given::{Agreed, FlagConflict};
use jetsink_operations::setup::flags::{Draft, SavedFile};
use jetsink_pipeline::changes::lost_protection;

use super::launch::Launch;
use crate::flags::DocumentChecks as _;
use crate::init::missing_exports;
use crate::{ConfigFile, EXIT_CONFIG, columns, fail, report};

const LOAD_AGAIN: &str = "To load the destination again, add --load-again";

/// A file that would run in place of the flags.
pub(super) struct ExistingPipeline<'a> {
    path: &'a Path,
    pub(super) saved: SavedFile,
    /// The run of this file, or of its directory.
    launch: &'a Launch<'a>,
    draft: &'a Draft,
}

impl<'a> ExistingPipeline<'a> {
    pub(super) fn read(
        path: &'a Path,
        launch: &'a Launch<'a>,
        draft: &'a Draft,
    ) -> Result<Self, ExitCode> {
        let Some(saved) = SavedFile::read(path) else {
            // This reports the place of the mistake, without quoting the file.
            drop(ConfigFile::or_default(Some(path)).load());
            let text = format!(
                "{} cannot be read as TOML; correct it, or name a new file with --output",
                shell_word(&path.to_string_lossy())
            );
            return Err(fail(EXIT_CONFIG, &text));
        };
        Ok(Self {
            path,
            saved,
            launch,
            draft,
        })
    }

    /// Reports the conflict, if there is one. `has_rules` tells whether the flags can hide values.
    pub(super) fn require(
        &self,
        compared: Result<Agreed, FlagConflict>,
        has_rules: bool,
    ) -> Result<Agreed, ExitCode> {
        if has_rules && !matches!(compared, Err(FlagConflict::Job(_))) {
            self.require_protection()?;
        }
        compared.map_err(|conflict| {
            let text = format!("{} exists, and {}", self.name(), self.describe(conflict));
            fail(EXIT_CONFIG, &text)
        })
    }

    fn name(&self) -> String {
        shell_word(&self.path.to_string_lossy())
    }

    fn is_in_directory(&self) -> bool {
        self.path != self.launch.path
    }

    fn describe(&self, conflict: FlagConflict) -> String {
        let is_load = self.launch.arguments.load.load_again;
        match conflict {
            FlagConflict::Job(difference) if self.is_in_directory() && is_load => format!(
                "is for {difference}, but would be loaded too. To load one table again, name its file:\n{}  \
                 jetsink run --load-again -c {}",
                missing_exports(&self.draft.for_file().variables()),
                self.launch.path.join("SUBJECT.toml").display()
            ),
            FlagConflict::Job(difference) if self.is_in_directory() => format!(
                "is for {difference}, but would run too. Name a new directory with --output. To run this one as it \
                 is:\n{}",
                self.run_as_it_is()
            ),
            FlagConflict::Job(difference) => format!(
                "is for {difference}. For a second pipeline, name a new file with --output. To propose again, move \
                 the file away, and compare the new columns with its lines: a proposal matches an existing table only \
                 by names. To run the file as it is:\n{}",
                self.run_as_it_is()
            ),
            FlagConflict::Undecided => {
                "runs instead of the flags. To let messages replace whole rows, change \
                 existing_row to \"replace\" in that file"
                    .to_owned()
            }
            FlagConflict::Durable => format!(
                "has the durable {}. To continue at its position, leave --durable out. {LOAD_AGAIN} instead. For a \
                 second pipeline, name a new file with --output",
                on_one_line(self.saved.durable().unwrap_or_default())
            ),
            FlagConflict::OtherStart => format!(
                "its durable has another start. To continue at its position, leave out --since and --from-sequence. \
                 {LOAD_AGAIN}, which also takes an earlier start. For a second pipeline, name a new --output, and a new --durable or --table"
            ),
            FlagConflict::Settings(keys) => {
                let columns = if keys.iter().any(|key| key.contains(".columns.")) {
                    format!(
                        " To add a column, run: jetsink columns --add -c {}",
                        self.name()
                    )
                } else {
                    String::new()
                };
                format!(
                    "differs from the flags in {}. The file says what is stored, so make the change there, and leave \
                     the flag out.{columns}",
                    on_one_line(&keys.join(", "))
                )
            }
        }
    }

    fn run_as_it_is(&self) -> String {
        let words = self.launch.words();
        let words = Vec::from_iter(words.iter().map(|word| shell_word(&word.to_string_lossy())));
        format!(
            "{}  jetsink {}",
            missing_exports(&self.draft.for_file().variables()),
            words.join(" ")
        )
    }

    /// Refuses flags that hide or encrypt something which the file would store in plain text.
    fn require_protection(&self) -> Result<(), ExitCode> {
        let flags = self.draft.for_run().load()?.settings;
        let mut environment = Environment::of_process();
        environment.change(self.draft.variables_for_file());
        let file = config::load(self.path, &environment).map_err(|error| {
            report(&error);
            ExitCode::from(EXIT_CONFIG)
        })?;
        let Some(exposed) = lost_protection(&flags, &file.settings) else {
            return Ok(());
        };
        let text = format!(
            "{} exists, and would run instead of the flags, but it lacks their protection ({exposed}). Nothing was \
             written. Add the rules to that file. If it lacks them on purpose, remove them from the flags",
            self.name()
        );
        Err(fail(EXIT_CONFIG, &text))
    }
}

/// Names the flags that give way to the user's edits.
pub(super) fn note_edits(agreed: &Agreed) {
    if !agreed.unverified.is_empty() {
        columns::note(&format!(
            "the statements were edited, so jetsink cannot apply or verify {}; they run as they are",
            Vec::from_iter(agreed.unverified.iter().copied()).join(", ")
        ));
    }
    if !agreed.edited.is_empty() {
        let keys = Vec::from_iter(agreed.edited.iter().map(String::as_str));
        columns::note(&format!(
            "the file was edited in {}, and the edit wins over the flag, which you can leave out",
            on_one_line(&keys.join(", "))
        ));
    }
}
