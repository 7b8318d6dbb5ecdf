//! Translates the sink `fanout` of nats-sinks, which routes messages to several named sinks. A
//! jetsink pipeline has one sink, so the result is a directory: a file for each sink's pipeline,
//! and one file with the sections that they share.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use jetsink_config::directory::ConfigDirectory;
use jetsink_config::{ConfigError, Environment, insert};
use serde_json::{Value, json};

use super::routing::{Routing, SinkSelection};
use super::translate::{Translation, translate_named};
use super::{FILE_HEADING, JsonTable, sections_as_toml};

/// The file with the shared sections. No pipeline's name begins with `_`, so it cannot collide.
const SHARED_FILE: &str = "_common.toml";

/// The keys of `sink` that are a short form of `routing`, with their names there.
const INLINE_ROUTING: [(&str, &str); 5] = [
    ("routes", "routes"),
    ("route_match_mode", "mode"),
    ("no_match", "no_match"),
    ("default_targets", "default_targets"),
    ("target_sink_types", "target_sink_types"),
];

const NEW_DURABLES: &str = "nats.consumer: each pipeline has a new durable, which does not know \
    where nats-sinks has stopped, and a work queue allows only one reader of a subject: see \
    docs/guides/migrating.md#fan-out-and-routing";

/// Why a fan-out cannot be translated. nats-sinks also refuses such a fan-out.
#[derive(Debug, thiserror::Error)]
pub enum FanoutError {
    #[error("sink.type is not \"fanout\", so the result is one file: leave out --output")]
    NoFanout,
    #[error("{0} is written both in sink and at the top: keep one")]
    Twice(&'static str),
    #[error("sink.{0}: a sink of type \"fanout\" does not have this key")]
    UnknownKey(String),
    #[error("routing: {0}")]
    Routing(#[from] serde_json::Error),
    #[error("routing is not enabled or has no target, so no sink gets a message")]
    NoTarget,
    #[error("routing names the sink {0:?}, which is not in sinks")]
    UnknownSink(String),
}

/// The translated pipelines, before they are written.
struct FanoutPipelines {
    /// The name and the settings of each pipeline.
    files: Vec<(String, JsonTable)>,
    /// A message to the user for each key that could not be translated.
    left_out: Vec<String>,
}

/// Why the directory was not written.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryImportError {
    #[error(transparent)]
    Fanout(#[from] FanoutError),
    #[error("cannot write into {}: {cause}", directory.display())]
    Write {
        directory: PathBuf,
        cause: io::Error,
    },
}

/// A directory of translated pipelines.
#[derive(Debug)]
pub struct ImportedDirectory {
    directory: PathBuf,
    pub paths: Vec<PathBuf>,
    /// A line for each key that is not translated.
    pub left_out: Vec<String>,
    /// The names of the pipelines whose sink could not be translated.
    pub without_sink: Vec<String>,
}

impl ImportedDirectory {
    /// Loads the written pipelines, so that the caller can report their problems. It omits
    /// pipelines without a translated sink, whose errors would be about a default sink that nobody
    /// chose.
    pub fn load(&self) -> Result<ConfigDirectory, ConfigError> {
        let mut directory = ConfigDirectory::load(&self.directory, &Environment::default(), None)?;
        for name in &self.without_sink {
            directory.pipelines.remove(name);
        }
        Ok(directory)
    }
}

/// Translates `theirs`, the nats-sinks configuration, and writes the result into the directory
/// `out`.
pub(super) fn import(
    theirs: JsonTable,
    out: &Path,
) -> Result<ImportedDirectory, DirectoryImportError> {
    let mut pipelines = translate(theirs)?;
    let shared = pipelines.take_shared();
    let paths =
        write(out, &shared, &pipelines.files).map_err(|cause| DirectoryImportError::Write {
            directory: out.to_owned(),
            cause,
        })?;
    let files = pipelines.files.into_iter();
    let without_sink = files.filter(|(_, file)| !file.contains_key("sink"));
    Ok(ImportedDirectory {
        directory: out.to_owned(),
        paths,
        left_out: pipelines.left_out,
        without_sink: without_sink.map(|(name, _)| name).collect(),
    })
}

/// Translates the configuration once for each routed sink, as if that were its only sink.
fn translate(mut theirs: JsonTable) -> Result<FanoutPipelines, FanoutError> {
    let (routing, sinks) = take_fanout(&mut theirs)?;
    let targets = routing.sinks();
    if !routing.enabled || targets.is_empty() {
        return Err(FanoutError::NoTarget);
    }
    let mut pipelines = FanoutPipelines {
        files: Vec::new(),
        left_out: vec![NEW_DURABLES.to_owned()],
    };
    for target in &targets {
        let sink = sinks.get(*target);
        let sink = sink.ok_or_else(|| FanoutError::UnknownSink((*target).to_owned()))?;
        theirs.insert("sink".into(), sink.clone());
        let name = pipelines.unused_name(target);
        let Translation {
            mut settings,
            left_out,
        } = translate_named(&theirs, Some(&name));
        let consumed = consumed_subjects(&settings);
        restrict(&mut settings, &name, routing.selection(target, &consumed));
        pipelines.files.push((name, settings));
        for line in left_out.into_iter().chain(routing.left_out(&consumed)) {
            if !pipelines.left_out.contains(&line) {
                pipelines.left_out.push(line);
            }
        }
    }
    let unused = sinks
        .keys()
        .filter(|name| !targets.contains(&name.as_str()));
    let line = |name: &String| format!("sinks: no route leads to {name:?}, so it has no pipeline");
    pipelines.left_out.extend(unused.map(line));
    Ok(pipelines)
}

/// Removes and returns the routing and the named sinks. Each can be at the top level or in `sink`.
fn take_fanout(theirs: &mut JsonTable) -> Result<(Routing, JsonTable), FanoutError> {
    let Some(Value::Object(mut sink)) = theirs.remove("sink") else {
        return Err(FanoutError::NoFanout);
    };
    let kind = sink.remove("type").unwrap_or_default();
    if !kind
        .as_str()
        .is_some_and(|kind| kind.trim().eq_ignore_ascii_case("fanout"))
    {
        return Err(FanoutError::NoFanout);
    }
    sink.retain(|_, value| !value.is_null());
    let mut inline: JsonTable = INLINE_ROUTING
        .iter()
        .filter_map(|(short, long)| Some(((*long).to_owned(), sink.remove(*short)?)))
        .collect();
    let inline = (!inline.is_empty()).then(|| {
        inline.insert("enabled".into(), true.into());
        Value::Object(inline)
    });
    let mut once = |key: &'static str, inline: Option<Value>| match (theirs.remove(key), inline) {
        (Some(_), Some(_)) => Err(FanoutError::Twice(key)),
        (top, inline) => Ok(top.or(inline).unwrap_or_else(|| json!({}))),
    };
    let routing = serde_json::from_value(once("routing", inline)?)?;
    let sinks = once("sinks", sink.remove("sinks"))?;
    if let Some(key) = sink.keys().next() {
        return Err(FanoutError::UnknownKey(key.escape_debug().to_string()));
    }
    Ok((routing, sinks.as_object().cloned().unwrap_or_default()))
}

/// Returns the subject filters of the original durable, or `>` if it has none.
fn consumed_subjects(settings: &JsonTable) -> Vec<String> {
    let consumer = settings.get("consumer");
    let filters = consumer.and_then(|consumer| consumer.get("filter_subjects")?.as_array());
    let filters = filters.into_iter().flatten().filter_map(Value::as_str);
    let filters: Vec<_> = filters.map(str::to_owned).collect();
    if filters.is_empty() {
        return vec![">".to_owned()];
    }
    filters
}

/// Gives a pipeline its own durable, and only the messages of its routes.
fn restrict(settings: &mut JsonTable, name: &str, SinkSelection { filters, keep }: SinkSelection) {
    let consumer = settings.get("consumer");
    if let Some(durable) = consumer.and_then(|consumer| consumer.get("durable")?.as_str()) {
        let durable = format!("{durable}-{name}");
        insert(settings, "consumer.durable", durable.into());
    }
    if let Some(filters) = filters {
        insert(settings, "consumer.filter_subjects", filters.into());
    }
    if let Some(keep) = keep {
        let rules = json!([{ "subject": ">", "keep": keep }]);
        insert(settings, "transform.rules", rules);
    }
}

impl FanoutPipelines {
    /// Turns a sink's name into a unique name that is valid for a file and a durable.
    fn unused_name(&self, sink: &str) -> String {
        let is_unfit = |sign: char| !sign.is_ascii_alphanumeric() && sign != '_';
        let mut name = sink.trim_start_matches('_').replace(is_unfit, "-");
        while name.is_empty() || self.files.iter().any(|(taken, _)| *taken == name) {
            name.push('x');
        }
        name
    }

    /// Removes and returns the sections that are equal in all pipelines.
    fn take_shared(&mut self) -> JsonTable {
        let first = self.files.first();
        let mut shared = first.map(|(_, first)| first.clone()).unwrap_or_default();
        shared.retain(|section, value| {
            let is_equal = |(_, file): &(String, JsonTable)| file.get(section) == Some(value);
            !["consumer", "transform", "sink"].contains(&section.as_str())
                && self.files.iter().all(is_equal)
        });
        for (_, file) in &mut self.files {
            file.retain(|section, _| !shared.contains_key(section));
        }
        shared
    }
}

/// Writes the files into `out`, which must be new or empty, and returns their paths.
fn write(
    out: &Path,
    shared: &JsonTable,
    files: &[(String, JsonTable)],
) -> io::Result<Vec<PathBuf>> {
    fs::create_dir_all(out)?;
    if out.read_dir()?.next().is_some() {
        return Err(io::Error::other("it is not empty; name a new directory"));
    }
    let extends = format!("extends = \"{SHARED_FILE}\"\n\n");
    let pipelines = files.iter();
    let pipelines = pipelines.map(|(name, file)| (format!("{name}.toml"), extends.as_str(), file));
    let mut written = Vec::new();
    for (name, head, sections) in pipelines.chain([(SHARED_FILE.to_owned(), FILE_HEADING, shared)])
    {
        let text = sections_as_toml(sections).map_err(io::Error::other)?;
        let path = out.join(name);
        File::create_new(&path)?.write_all(format!("{head}{text}").as_bytes())?;
        written.push(path);
    }
    Ok(written)
}
