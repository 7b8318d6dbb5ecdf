//! The pipelines that the operator has passed with `-c`: none, one file, or a directory of files.
//! Operations use them to find the server, and the pipeline that has made a dead letter.

use std::path::{Path, PathBuf};

use jetsink_base::input::expand_home;
use jetsink_config::directory::{ConfigDirectory, is_generated, uses_same_account};
use jetsink_config::{self as config, ConfigError, Environment, Loaded, Settings};
use jetsink_dead_letter::Summary;
use jetsink_jetstream::connection::ConnectionSettings;

use super::{DlqError, KeepReason};

/// The end of the name of a file whose pipeline a daemon has been told to stop.
const STOPPED_SUFFIX: &str = ".toml.off";

/// One configured pipeline.
#[derive(Clone, Debug)]
pub struct KnownPipeline {
    /// Its name in the directory; `None` for a single file.
    pub name: Option<String>,
    file: PathBuf,
    pub loaded: Loaded,
}

/// The configuration of an operation. The default has no pipeline.
#[derive(Clone, Debug, Default)]
pub struct KnownPipelines {
    list: Vec<KnownPipeline>,
    directory: Option<PathBuf>,
    /// One line for each file of the directory that is not valid.
    pub warnings: Vec<String>,
    connected: Option<Box<ConnectedServer>>,
}

/// The connection that an operation has made, which outlasts a reload of the configuration.
#[derive(Clone, Debug)]
struct ConnectedServer {
    /// The settings from which the connection was made, for comparison with reloaded settings.
    as_configured: Settings,
    /// The effective settings, including the values from a NATS context.
    connection: ConnectionSettings,
}

impl KnownPipeline {
    pub const fn settings(&self) -> &Settings {
        &self.loaded.settings
    }

    /// Whether the file was renamed to `.toml.off`, so that no daemon runs the pipeline.
    pub fn is_stopped(&self) -> bool {
        self.file.to_string_lossy().ends_with(STOPPED_SUFFIX)
    }

    /// Whether the running pipeline locks its output directory against other writers.
    pub fn locks_directory(&self) -> bool {
        let exclusive = self.settings().sink_sharing.exclusive_use();
        exclusive.is_some_and(|exclusive| exclusive.key == "directory")
    }

    /// Returns instructions for stopping only this pipeline in a daemon that runs a directory.
    pub(crate) fn how_to_stop(&self) -> String {
        let file = self.file.to_string_lossy();
        let file = file.strip_suffix(".off").unwrap_or(&file);
        format!(
            "rename {file} to {file}.off and send the daemon SIGHUP; after the redrive, rename the \
             file back and send SIGHUP again"
        )
    }

    pub fn has_durable(&self, stream: &str, durable: &str) -> bool {
        let consumer = &self.settings().consumer;
        consumer.stream == stream && consumer.has_durable(durable)
    }
}

impl KnownPipelines {
    pub fn of_file(file: &Path, loaded: Loaded) -> Self {
        Self {
            list: vec![KnownPipeline {
                name: None,
                file: file.to_owned(),
                loaded,
            }],
            ..Self::default()
        }
    }

    /// Loads the valid pipelines of a directory. Stopped pipelines are included, because a pipeline
    /// that locks its output must be stopped for a redrive.
    pub fn of_directory(path: &Path) -> Result<Self, ConfigError> {
        Self::read_directory(path, &Environment::of_process())
    }

    fn read_directory(path: &Path, environment: &Environment) -> Result<Self, ConfigError> {
        let mut pipelines = Self {
            directory: Some(path.to_owned()),
            ..Self::default()
        };
        let directory = ConfigDirectory::load(path, environment, None)?;
        for (name, checked) in &directory.pipelines {
            let file = path.join(format!("{name}.toml"));
            match checked {
                Ok(valid) => pipelines.list.push(KnownPipeline {
                    name: Some(name.clone()),
                    file,
                    loaded: valid.loaded.clone(),
                }),
                Err(_) => pipelines.warnings.push(format!(
                    "{} is not valid, so its pipeline is left out; jetsink check -c {} says why",
                    file.display(),
                    path.display()
                )),
            }
        }
        // An invalid file may be the successor of a stopped one, with another destination.
        if pipelines.warnings.is_empty() {
            pipelines.add_stopped(path, environment);
        }
        Ok(pipelines)
    }

    /// Adds the pipelines of the directory's `.toml.off` files.
    fn add_stopped(&mut self, directory: &Path, environment: &Environment) {
        let entries = expand_home(directory)
            .read_dir()
            .into_iter()
            .flatten()
            .flatten();
        let stopped = entries
            .filter(|entry| entry.path().is_file())
            .filter_map(|entry| {
                let file_name = entry.file_name().into_string().ok()?;
                let name = file_name.strip_suffix(STOPPED_SUFFIX)?.to_owned();
                let file = directory.join(file_name);
                let loaded = config::load(&file, environment).ok()?;
                Some(KnownPipeline {
                    name: Some(name),
                    file,
                    loaded,
                })
            });
        let stopped: Vec<_> = stopped.collect();
        // A stopped pipeline is used only if no other file has the same durable.
        let is_unambiguous = |pipeline: &&KnownPipeline| {
            let consumer = &pipeline.settings().consumer;
            let all = self.list.iter().chain(&stopped);
            let same = all.filter(|other| other.has_durable(&consumer.stream, &consumer.durable));
            same.count() == 1
        };
        let usable: Vec<_> = stopped.iter().filter(is_unambiguous).cloned().collect();
        self.list.extend(usable);
    }

    /// The settings to connect with; `None` without a pipeline.
    pub fn server(&self) -> Result<Option<Settings>, DlqError> {
        let Some(first) = self.list.first() else {
            return Ok(None);
        };
        self.require_account_of(first.settings())?;
        Ok(Some(first.settings().clone()))
    }

    /// Fails if a pipeline of the directory uses another server or account than `settings`. That
    /// account could have a stream and a durable of the same names, and its sink must not get these
    /// dead letters.
    fn require_account_of(&self, settings: &Settings) -> Result<(), DlqError> {
        let mut pipelines = self.list.iter().filter(|pipeline| pipeline.name.is_some());
        match pipelines.find(|pipeline| !uses_same_account(settings, pipeline.settings())) {
            None => Ok(()),
            Some(other) => Err(DlqError::refused(format!(
                "{} uses another server or other credentials than the rest of the directory; name one \
                 file with -c FILE",
                other.file.display()
            ))),
        }
    }

    /// Gives every pipeline the connection that was made from [`server`](Self::server).
    pub fn set_connection(&mut self, connection: &ConnectionSettings) {
        if let (None, Some(first)) = (&self.connected, self.list.first()) {
            self.connected = Some(Box::new(ConnectedServer {
                as_configured: first.settings().clone(),
                connection: connection.clone(),
            }));
        }
        for pipeline in &mut self.list {
            pipeline.loaded.settings.connection = connection.clone();
        }
    }

    /// Reads the configuration again, so that the operator can correct it and see the effect.
    pub fn reload(&self) -> Result<Self, DlqError> {
        let reloaded = match (&self.directory, self.list.first()) {
            (Some(directory), _) => Self::of_directory(directory),
            (None, Some(KnownPipeline { file, loaded, .. })) => {
                config::reload(file, &loaded.effective, &Environment::of_process())
                    .map(|loaded| Self::of_file(file, loaded))
            }
            (None, None) => Ok(Self::default()),
        };
        let mut reloaded = reloaded.map_err(|error| {
            DlqError::refused(format!("the configuration is not valid: {error}"))
        })?;
        if let Some(connected) = &self.connected {
            reloaded.require_account_of(&connected.as_configured)?;
            reloaded.connected = Some(connected.clone());
            reloaded.set_connection(&connected.connection);
        }
        Ok(reloaded)
    }

    /// Replaces the settings of each pipeline, for instance by those of one partition.
    pub fn narrow<E>(&mut self, narrow: impl Fn(Settings) -> Result<Settings, E>) -> Result<(), E> {
        for pipeline in &mut self.list {
            pipeline.loaded.settings = narrow(pipeline.settings().clone())?;
        }
        Ok(())
    }

    pub fn all(&self) -> &[KnownPipeline] {
        &self.list
    }

    /// The pipeline, if the configuration is a single file.
    pub fn single(&self) -> Option<&KnownPipeline> {
        if self.directory.is_some() {
            return None;
        }
        self.list.first()
    }

    /// Whether this is a directory of `jetsink init --stream '*'` or `--table '*'`.
    pub fn is_generated(&self) -> bool {
        self.directory.as_deref().is_some_and(is_generated)
    }

    /// Whether the operator has given neither a file nor a directory.
    pub const fn is_absent(&self) -> bool {
        self.list.is_empty() && self.directory.is_none()
    }

    /// The pipeline that has this durable.
    pub fn of_durable(&self, stream: &str, durable: &str) -> Option<&KnownPipeline> {
        let mut pipelines = self.list.iter();
        pipelines.find(|pipeline| pipeline.has_durable(stream, durable))
    }

    /// False if the letter names a stream or a durable that none of the configured pipelines has.
    pub(super) fn can_have_made(&self, letter: &Summary) -> bool {
        let fits = |pipeline: &KnownPipeline| {
            let consumer = &pipeline.settings().consumer;
            (letter.stream.as_ref()).is_none_or(|stream| *stream == consumer.stream)
                && (letter.consumer.as_deref()).is_none_or(|name| consumer.has_durable(name))
        };
        self.is_absent() || self.list.iter().any(fits)
    }

    /// The pipeline that has made a dead letter, with its index in [`all`](Self::all).
    pub fn of_letter(&self, letter: &Summary) -> Result<(usize, &KnownPipeline), KeepReason> {
        if let Some(pipeline) = self.single() {
            return require_same_durable(letter, pipeline.settings()).map(|()| (0, pipeline));
        }
        let stream = letter.stream.as_deref().unwrap_or("-");
        let Some(durable) = &letter.consumer else {
            return Err(KeepReason(
                "it does not name its durable; pass the file of its pipeline with -c FILE".into(),
            ));
        };
        let mut pipelines = self.list.iter().enumerate();
        pipelines.find(|(_, pipeline)| pipeline.has_durable(stream, durable)).ok_or_else(|| {
            KeepReason(format!("it is from durable {durable} of stream {stream}, which no valid file of the directory has"))
        })
    }
}

/// Fails if the letter comes from another stream or durable than the pipeline's.
fn require_same_durable(letter: &Summary, settings: &Settings) -> Result<(), KeepReason> {
    let pipeline_stream = &settings.consumer.stream;
    let pipeline_durable = &settings.consumer.durable;
    let stream = letter.stream.as_deref().unwrap_or("-");
    if stream != pipeline_stream {
        return Err(KeepReason(format!(
            "it is from stream {stream}, but the pipeline reads stream {pipeline_stream}"
        )));
    }
    match &letter.consumer {
        Some(durable) if !settings.consumer.has_durable(durable) => Err(KeepReason(format!(
            "it is from durable {durable}, but the pipeline has durable {pipeline_durable}; redrive \
             it with the configuration of {durable}, or with -c DIRECTORY"
        ))),
        Some(_) | None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each file is its name, its durable and the port of its server.
    fn directory(files: &[(&str, &str, u16)]) -> KnownPipelines {
        let directory = tempfile::tempdir().unwrap();
        for (name, durable, port) in files {
            let text = format!(
                "nats.servers = ['nats://127.0.0.1:{port}']\n\
                 consumer = {{ stream = 'S', durable = '{durable}' }}\n\
                 sink.file.directory = '/data/{name}'\n"
            );
            std::fs::write(directory.path().join(name), text).unwrap();
        }
        KnownPipelines::read_directory(directory.path(), &Environment::default()).unwrap()
    }

    fn name_for(pipelines: &KnownPipelines, stream: &str, durable: &str) -> Option<String> {
        let letter = Summary {
            stream: Some(stream.into()),
            consumer: Some(durable.into()),
            ..Summary::default()
        };
        pipelines.of_letter(&letter).ok()?.1.name.clone()
    }

    #[test]
    fn a_letter_belongs_to_the_one_file_with_its_stream_and_durable() {
        let pipelines = directory(&[
            ("new.toml", "a", 1),
            ("old.toml.off", "a", 1),
            ("files.toml.off", "b", 1),
            ("one.toml.off", "c", 1),
            ("other.toml.off", "c", 1),
        ]);
        assert_eq!(name_for(&pipelines, "S", "a").as_deref(), Some("new"));
        assert_eq!(name_for(&pipelines, "S", "b").as_deref(), Some("files"));
        assert_eq!(name_for(&pipelines, "S", "c"), None);
        assert_eq!(name_for(&pipelines, "T", "a"), None);
    }

    #[test]
    fn a_stopped_file_does_not_stand_in_for_an_invalid_one() {
        let pipelines = directory(&[("new.toml", "a'", 1), ("old.toml.off", "a", 1)]);
        assert_eq!(pipelines.warnings.len(), 1);
        assert_eq!(name_for(&pipelines, "S", "a"), None);
    }

    #[test]
    fn a_directory_with_two_servers_is_refused() {
        let error = directory(&[("a.toml", "a", 1), ("b.toml", "a", 2)])
            .server()
            .unwrap_err();
        assert!(
            error.to_string().contains("b.toml uses another server"),
            "{error}"
        );
    }
}
