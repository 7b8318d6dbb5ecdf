//! The configuration of `jetsink export`, which needs no durable and no destination.

use std::path::Path;

use super::extends::Layers;
use super::{Assignment, ConfigError, Environment, Problem, Settings, check_except, read_text};

/// As [`load`](super::load). Also returns the settings without the flags, if there are flags.
pub fn load(
    path: &Path,
    environment: &Environment,
) -> Result<(Settings, Option<Settings>), ConfigError> {
    let (text, name) = read_text(path, environment)?;
    let check = |environment: &Environment, is_tolerated: fn(&Problem) -> bool| {
        let loaded = check_except(Layers::parse(&text, name), name, environment, is_tolerated)?;
        Ok(loaded.settings)
    };
    let settings = check(environment, is_unused)?;
    if environment.flags.is_empty() {
        return Ok((settings, None));
    }
    let mut without_flags = environment.clone();
    without_flags.flags.clear();
    // The flags can supply what the file lacks, such as a hash key.
    let written = check(&without_flags, |_| true)?;
    Ok((settings, Some(written)))
}

/// The settings of flags alone. The caller supplies the connection.
pub fn of_flags(flags: Vec<Assignment>) -> Result<Settings, ConfigError> {
    let name = Path::new("the command line");
    let mut environment = Environment::default();
    environment.flags = flags;
    let is_tolerated =
        |problem: &Problem| is_unused(problem) || problem.key.as_deref() == Some("nats.servers");
    let loaded = check_except(Layers::parse("", name), name, &environment, is_tolerated)?;
    Ok(loaded.settings)
}

/// Whether the problem concerns a key that an export does not use.
fn is_unused(problem: &Problem) -> bool {
    let key = problem.key.as_deref().unwrap_or_default();
    match key.split('.').collect::<Vec<_>>()[..] {
        ["sink", _, name] => name != "columns",
        ["consumer", "durable"] => true,
        _ => false,
    }
}
