//! A directory of pipelines: each `*.toml` is one, named after its file.
//!
//! Each file is valid or wrong by itself, so that a mistake holds no other pipeline up. `listing`
//! finds the files, and `conflict` what two of them cannot share.

mod conflict;
mod listing;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use jetsink_base::input::{Input, expand_home};
use jetsink_base::value::InvalidValue;
use jetsink_telemetry::{AdminSettings, LoggingSettings};

pub use self::conflict::{conflict, reads_same_stream, uses_same_account};
use super::extends::{Chain, Layers, identity};
use super::{ConfigError, Environment, Loaded, Origin, Place, Problem, Settings, document};

/// The configuration of a directory.
#[derive(Debug)]
pub struct ConfigDirectory {
    /// By name.
    pub pipelines: BTreeMap<String, Checked>,
    /// Files that others extend and that are no pipeline themselves, by name.
    pub shared: BTreeMap<String, PathBuf>,
    pub process: ProcessSettings,
    /// Warnings about the directory. Those about a pipeline are in its settings.
    pub warnings: Vec<String>,
}

/// A valid file, or what is wrong with it.
pub type Checked = Result<PipelineFile, Arc<ConfigError>>;

/// A valid file of a directory.
#[derive(Clone, Debug)]
pub struct PipelineFile {
    path: PathBuf,
    pub loaded: Loaded,
}

/// The sections that all pipelines of a process share.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProcessSettings {
    pub admin: AdminSettings,
    pub logging: LoggingSettings,
}

/// Whether `-c` names a directory.
pub fn is_directory(path: &Path) -> bool {
    Input::argument(path) != Input::Stdin && expand_home(path).is_dir()
}

/// The file that the pipelines of a generated directory extend.
pub const SHARED_FILE: &str = "shared-by-pipelines.toml";

/// Whether `jetsink init --stream '*'` or `--table '*'` has written into this directory.
pub fn is_generated(path: &Path) -> bool {
    expand_home(path).join(SHARED_FILE).is_file()
}

impl ConfigDirectory {
    /// Loads every file of the directory. `in_use` is what a running daemon has started with.
    ///
    /// # Errors
    /// The directory itself cannot be read.
    pub fn load(
        path: &Path,
        environment: &Environment,
        in_use: Option<&ProcessSettings>,
    ) -> Result<Self, ConfigError> {
        let listing = listing::list(&expand_home(path)).map_err(|source| {
            let path = path.to_path_buf();
            ConfigError::Unreadable { path, source }
        })?;
        let files = listing.files.into_iter();
        let files: Vec<_> = files
            .map(|(name, path)| (name, read(&path), path))
            .collect();
        let parsed = files.iter().filter_map(|(_, read, _)| read.as_ref().ok());
        let extended: BTreeSet<_> = parsed.flat_map(|layers| layers.bases.clone()).collect();

        let lookalikes = listing.lookalikes.iter();
        let unused = lookalikes.filter(|path| !extended.contains(&identity(path)));
        let warn = |path| format!("{path:?} is not run: only *.toml files are pipelines");
        let mut directory = Self {
            pipelines: BTreeMap::new(),
            shared: BTreeMap::new(),
            process: ProcessSettings::default(),
            warnings: unused.map(warn).collect(),
        };
        for (name, layers, path) in files {
            if extended.contains(&identity(&path)) && layers.as_ref().is_ok_and(is_partial) {
                directory.shared.insert(name, path);
            } else {
                let mut checked = check(&name, layers, path, environment);
                if let Ok(file) = &mut checked {
                    directory.take_environment_warnings(&mut file.loaded.settings);
                }
                directory.pipelines.insert(name, checked.map_err(Arc::new));
            }
        }
        let admin = in_use.map(|process| &process.admin);
        directory.process.admin =
            directory.choose_by_majority("admin", |settings| &settings.admin, admin);
        let logging = in_use.map(|process| &process.logging);
        directory.process.logging =
            directory.choose_by_majority("logging", |settings| &settings.logging, logging);
        directory.refuse_conflicts();
        directory.warn_of_mixed_objects();
        Ok(directory)
    }

    /// Makes the warnings about variables those of the directory, so that each comes once.
    fn take_environment_warnings(&mut self, settings: &mut Settings) {
        for warning in std::mem::take(&mut settings.environment_warnings) {
            settings.warnings.retain(|other| *other != warning);
            if !self.warnings.contains(&warning) {
                self.warnings.push(warning);
            }
        }
    }

    /// The pipelines whose files are valid.
    pub fn valid(&self) -> impl Iterator<Item = (&String, &PipelineFile)> + Clone {
        let pipelines = self.pipelines.iter();
        pipelines.filter_map(|(name, checked)| Some((name, checked.as_ref().ok()?)))
    }

    /// The value of a section of the process: the one that most files have. The files that differ
    /// become wrong. In a tie the value in use wins, and then the first name.
    fn choose_by_majority<T: Clone + Default + PartialEq>(
        &mut self,
        section: &str,
        value_of: fn(&Settings) -> &T,
        in_use: Option<&T>,
    ) -> T {
        let mut written: Vec<_> = self
            .valid()
            .filter_map(|(name, file)| {
                let place = file.place_of_section(section)?;
                Some((name.clone(), place, value_of(&file.loaded.settings).clone()))
            })
            .collect();
        // Of equal elements `max_by_key` takes the last.
        written.reverse();
        let votes = |value: &T| written.iter().filter(|(.., other)| other == value).count();
        let chosen = written
            .iter()
            .max_by_key(|(.., value)| (votes(value), Some(value) == in_use));
        let Some((_, chosen_place, chosen)) = chosen else {
            // Variables can still set it, and they apply to all files.
            let first = self.valid().next();
            let first = first.map(|(_, file)| value_of(&file.loaded.settings));
            return first.or(in_use).cloned().unwrap_or_default();
        };
        for (name, place, _) in written.iter().filter(|(.., value)| value != chosen) {
            let problem = Problem {
                place: place.clone(),
                key: Some(section.to_owned()),
                what: format!("differs from {chosen_place}, and all pipelines share one process"),
                remedy: format!("write [{section}] once, in a file that the others extend"),
            };
            self.pipelines.insert(name.clone(), refusal(problem));
        }
        chosen.clone()
    }

    /// Both files of a conflict become wrong: jetsink cannot know which was meant, and the other
    /// could take its messages.
    fn refuse_conflicts(&mut self) {
        let first_conflict = |(name, file): (&String, &PipelineFile)| {
            let mut others = self.valid().filter(|(other, _)| *other != name);
            let problem =
                others.find_map(|(other, theirs)| conflict(file, other, &theirs.loaded.settings));
            Some((name.clone(), refusal(problem?)))
        };
        let refused: Vec<_> = self.valid().filter_map(first_conflict).collect();
        self.pipelines.extend(refused);
    }

    /// Only a warning, because one pipeline can continue another. Two formats are otherwise a conflict.
    fn warn_of_mixed_objects(&mut self) {
        let warning = |(name, file): (&String, &PipelineFile)| {
            let ours = &file.loaded.settings;
            let mut earlier = self.valid().take_while(|(other, _)| *other != name);
            let (other, _) = earlier
                .find(|(_, theirs)| conflict::mixes_objects(ours, &theirs.loaded.settings))?;
            Some(format!(
                "the pipelines {other} and {name} both write messages of stream {} {}, so each skips what the other has \
                 stored, also in another format; give each its own sink.{}.url",
                ours.consumer.stream,
                ours.sink_facts().destination,
                ours.sink.name()
            ))
        };
        let warnings: Vec<_> = self.valid().filter_map(warning).collect();
        self.warnings.extend(warnings);
    }
}

impl PipelineFile {
    /// Where a file sets a key of this section. `None`: only variables do, or nothing.
    fn place_of_section(&self, section: &str) -> Option<Place> {
        let entries = self.loaded.effective.entries().iter();
        entries
            .filter(|entry| entry.path.split('.').next() == Some(section))
            .filter_map(|entry| written_at(&entry.origin))
            .find(|place| matches!(place, Place::File { .. }))
    }

    fn problem(&self, key: &str, InvalidValue { what, remedy }: InvalidValue) -> Problem {
        let mut entries = self.loaded.effective.entries().iter();
        let entry = entries.find(|entry| entry.path == key);
        let place = entry.and_then(|entry| written_at(&entry.origin));
        Problem {
            place: place.unwrap_or_else(|| whole_file(&self.path)),
            key: Some(key.to_owned()),
            what,
            remedy,
        }
    }
}

fn written_at(origin: &Origin) -> Option<Place> {
    let Origin::Written(place) = origin else {
        return None;
    };
    Some(place.clone())
}

fn read(path: &Path) -> Result<Layers, ConfigError> {
    // Opening a pipe would wait for a writer.
    if path.exists() && !path.is_file() {
        return Err(wrong_file(path, "is not a regular file", "remove it"));
    }
    Ok(Layers::parse(&document::read(Input::File(path))?, path))
}

/// Whether a file lacks what a pipeline needs. In a cycle every file is extended by another, so
/// none would report the cycle if they counted.
fn is_partial(layers: &Layers) -> bool {
    let has = |section: &str| layers.written.tree.contains_key(section);
    layers.chain != Chain::Circular && !(has("consumer") && has("sink"))
}

fn check(
    name: &str,
    layers: Result<Layers, ConfigError>,
    path: PathBuf,
    environment: &Environment,
) -> Result<PipelineFile, ConfigError> {
    if !listing::is_valid_name(name) {
        let remedy = "rename the file: use only a-z, A-Z, 0-9, '-', '_' and '.'";
        return Err(wrong_file(&path, "cannot name a pipeline", remedy));
    }
    let mut loaded = super::check(layers?, &path, environment)?;
    loaded.settings.location = super::Location::in_directory(&path, environment);
    // A directory can have hundreds of files, and no command shows their keys.
    loaded.effective.forget_unset_keys();
    let file = PipelineFile { path, loaded };
    if file.loaded.settings.partitioned.is_some() {
        let invalid = InvalidValue::new(
            "a pipeline of a directory cannot have partitions",
            "move the file out of the directory, and run it in daemons of its own with -c FILE",
        );
        let problem = file.problem("consumer.partitions.count", invalid);
        return Err(ConfigError::Invalid(vec![problem]));
    }
    Ok(file)
}

/// The result for a file that is wrong because of this problem.
pub fn refusal(problem: Problem) -> Checked {
    Err(Arc::new(ConfigError::Invalid(vec![problem])))
}

/// A problem of a file as a whole.
pub fn wrong_file(path: &Path, what: &str, remedy: &str) -> ConfigError {
    ConfigError::Invalid(vec![Problem {
        place: whole_file(path),
        key: None,
        what: what.into(),
        remedy: remedy.into(),
    }])
}

fn whole_file(path: &Path) -> Place {
    Place::File {
        path: path.to_path_buf(),
        line: None,
    }
}
