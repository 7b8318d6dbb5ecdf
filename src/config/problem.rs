//! The mistakes in a configuration, all at once, each with place, key, cause and remedy.
//!
//! No text here quotes a value that could be a secret: texts are built from key names, from lists of choices, and from
//! numbers.

use std::fmt;
use std::path::PathBuf;

use jetsink_base::secret::{REDACTED, kind_of};

/// Where a value is written.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// In the file, on this line if it is known.
    File {
        /// The file as it was named.
        path: PathBuf,
        /// The line, from 1.
        line: Option<usize>,
    },
    /// In this environment variable.
    Environment(String),
    /// In this flag of the command line.
    Flag(&'static str),
}

impl fmt::Display for Place {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File {
                path,
                line: Some(line),
            } => write!(formatter, "{}:{line}", path.display()),
            Self::File { path, line: None } => write!(formatter, "{}", path.display()),
            Self::Flag(flag) => formatter.write_str(flag),
            Self::Environment(name) => write!(formatter, "environment variable {name}"),
        }
    }
}

/// One thing that is wrong.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Problem {
    /// Where.
    pub place: Place,
    /// The key, `delivery.batch_size` for instance; `None` when the text itself cannot be read.
    pub key: Option<String>,
    /// What is wrong.
    pub what: String,
    /// What to do.
    pub remedy: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: ", self.place)?;
        if let Some(key) = &self.key {
            write!(formatter, "{key}: ")?;
        }
        write!(formatter, "{}; {}", self.what, self.remedy)
    }
}

/// Why a configuration cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("cannot read the configuration {}: {source}; check the path and the permissions", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// The file is not text.
    #[error("cannot read the configuration {}: {cause}", path.display())]
    NotText {
        /// The file.
        path: PathBuf,
        /// The line, what is wrong with it, and the remedy.
        cause: String,
    },
    /// The file is larger than any configuration.
    #[error("the configuration {} is larger than {limit} bytes; is it the right file?", path.display())]
    TooLarge {
        /// The file.
        path: PathBuf,
        /// The largest size.
        limit: u64,
    },
    /// Everything that is wrong, in order of place.
    #[error("{}", list(.0))]
    Invalid(Vec<Problem>),
}

impl ConfigError {
    /// The first few problems on one line, for a log line or a status.
    pub fn brief(&self) -> String {
        const MAX_LISTED_PROBLEMS: usize = 3;
        let Self::Invalid(problems) = self else {
            return self.to_string();
        };
        let mut texts: Vec<_> = problems
            .iter()
            .take(MAX_LISTED_PROBLEMS)
            .map(Problem::to_string)
            .collect();
        if problems.len() > MAX_LISTED_PROBLEMS {
            let rest = problems.len() - MAX_LISTED_PROBLEMS;
            texts.push(format!("`jetsink check` shows {rest} more"));
        }
        texts.join(". ")
    }
}

fn list(problems: &[Problem]) -> String {
    problems
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join("\n")
}

/// A key in the form that jetsink prints: shortened, control characters escaped, and not at all if it is a secret.
pub(super) fn printable(name: &str) -> String {
    const MAX_NAME_CHARS: usize = 64;
    if kind_of(name).is_some() {
        return REDACTED.into();
    }
    let mut text: String = name
        .chars()
        .take(MAX_NAME_CHARS)
        .flat_map(char::escape_debug)
        .collect();
    if name.chars().nth(MAX_NAME_CHARS).is_some() {
        text.push('…');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_reads_as_one_line() {
        let problem = Problem {
            place: Place::File {
                path: "jetsink.toml".into(),
                line: Some(3),
            },
            key: Some("delivery.linger".into()),
            what: "a number has no unit".into(),
            remedy: "write \"5s\"".into(),
        };
        assert_eq!(
            problem.to_string(),
            "jetsink.toml:3: delivery.linger: a number has no unit; write \"5s\""
        );
    }

    #[test]
    fn names_are_printed_short_and_clean() {
        assert_eq!(printable("a\nb"), "a\\nb");
        assert_eq!(printable(&"x".repeat(65)).chars().count(), 65);
        assert_eq!(printable(&"x".repeat(64)), "x".repeat(64));
    }
}
