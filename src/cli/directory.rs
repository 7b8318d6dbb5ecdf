//! What the commands do when `-c` names a directory of pipelines.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::ExitCode;

use jetsink_base::text::counted;
use jetsink_config::directory::ConfigDirectory;
use jetsink_config::{ConfigError, Environment};

use super::flags::EXIT_USAGE;
use super::{EXIT_CONFIG, fail, report};

/// A refusal names at most this many pipelines.
const MAX_NAMED: usize = 10;

/// Loads a directory that has a pipeline, valid or not. Reports why it cannot.
pub(super) fn load(path: &Path) -> Result<ConfigDirectory, ExitCode> {
    let directory =
        ConfigDirectory::load(path, &Environment::of_process(), None).map_err(|error| {
            report(&error);
            ExitCode::from(EXIT_CONFIG)
        })?;
    if directory.pipelines.is_empty() {
        let text = format!(
            "the directory {} has no pipeline; put a file NAME.toml there for each, or name one file with -c FILE",
            path.display()
        );
        return Err(fail(EXIT_CONFIG, &text));
    }
    Ok(directory)
}

/// Loads a directory that has a valid pipeline. Reports why it cannot.
pub(super) fn load_usable(path: &Path) -> Result<ConfigDirectory, ExitCode> {
    let directory = load(path)?;
    if directory.valid().next().is_none() {
        let problems = problems(&directory);
        let count = counted(problems.len(), "problem");
        let text = format!("{}\nno pipeline is valid: {count}", problems.join("\n"));
        return Err(fail(EXIT_CONFIG, &text));
    }
    Ok(directory)
}

/// Refuses a directory that has only watchers, for a job such as "an audit".
pub(super) fn require_sink(directory: &ConfigDirectory, job: &str) -> Result<(), ExitCode> {
    if directory
        .valid()
        .any(|(_, file)| !file.loaded.settings.consumer.watches())
    {
        return Ok(());
    }
    let mut lines = problems(directory);
    lines.push(format!(
        "{job} needs a pipeline with a sink, and the directory has only watchers"
    ));
    Err(fail(EXIT_CONFIG, &lines.join("\n")))
}

/// Refuses the first of these flags that is given, because it applies to one pipeline.
pub(super) fn refuse_flags(flags: &[(&str, bool)]) -> Result<(), ExitCode> {
    let Some((flag, _)) = flags.iter().find(|(_, is_given)| *is_given) else {
        return Ok(());
    };
    let text =
        format!("{flag} applies to one pipeline, and -c names a directory; name one file of it");
    Err(fail(EXIT_USAGE, &text))
}

/// A line for each problem. That of a shared file stands once, however many files extend it.
pub(super) fn problems(directory: &ConfigDirectory) -> Vec<String> {
    let errors = directory.pipelines.values();
    let lines = errors
        .filter_map(|file| file.as_ref().err())
        .flat_map(|error| {
            let ConfigError::Invalid(problems) = &**error else {
                return vec![error.to_string()];
            };
            problems.iter().map(ToString::to_string).collect()
        });
    let mut seen = BTreeSet::new();
    lines.filter(|line| seen.insert(line.clone())).collect()
}

/// Refuses a directory in a command that takes one file.
pub(super) fn refuse(path: &Path) -> ExitCode {
    let directory = match load(path) {
        Ok(directory) => directory,
        Err(reported) => return reported,
    };
    let mut text = format!(
        "{} is a directory of pipelines, and this command works on one of them. Name its file:",
        path.display()
    );
    for name in directory.pipelines.keys().take(MAX_NAMED) {
        let file = path.join(format!("{name}.toml"));
        text.push_str(&format!("\n  -c {}", file.display()));
    }
    if directory.pipelines.len() > MAX_NAMED {
        let rest = directory.pipelines.len() - MAX_NAMED;
        text.push_str(&format!("\n  and {rest} more"));
    }
    fail(EXIT_CONFIG, &text)
}
