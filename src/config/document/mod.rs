//! The file: TOML, YAML or JSON, read into values with their lines.

mod language;
mod toml_values;
mod yaml_json_values;

use std::path::Path;

use jetsink_base::input::{Input, InputError, SMALL_FILE};
use jetsink_base::value::InvalidValue;

use self::language::Language;
use super::problem::{ConfigError, Place, Problem, printable};
use super::written::{Findings, Written};

/// The text of the file.
///
/// # Errors
/// The file cannot be read as text.
pub(super) fn read(input: Input<'_>) -> Result<String, ConfigError> {
    let path = input.name().to_path_buf();
    input.text(SMALL_FILE).map_err(|error| match error {
        InputError::Unreadable(source) => ConfigError::Unreadable { path, source },
        InputError::TooLarge { limit } | InputError::LineTooLong { limit, .. } => {
            ConfigError::TooLarge { path, limit }
        }
        InputError::NotText { .. } | InputError::DamagedSecret => ConfigError::NotText {
            path,
            cause: error.to_string(),
        },
    })
}

/// The values of a text. If it cannot be parsed, the reason goes to `findings` and the result is empty.
pub(super) fn parse(text: &str, path: &Path, findings: &mut Findings) -> Written {
    let language = Language::choose(path, text);
    let mut document = Document {
        path,
        text,
        is_yaml: matches!(language, Ok(Language::Yaml)),
        lines: Lines::of(text),
        written: Written::default(),
        findings,
    };
    let tree = match language {
        Ok(Language::Toml) => document.toml(),
        Ok(Language::Yaml) => document.yaml(),
        Ok(Language::Json) => document.json(),
        Err(InvalidValue { what, remedy }) => {
            document.findings.problems.push(Problem {
                place: document.place(None),
                key: None,
                what,
                remedy,
            });
            None
        }
    };
    tree.map(|tree| Written {
        tree,
        ..document.written
    })
    .unwrap_or_default()
}

/// A text while it is read.
struct Document<'run> {
    path: &'run Path,
    text: &'run str,
    is_yaml: bool,
    lines: Lines,
    written: Written,
    findings: &'run mut Findings,
}

impl Document<'_> {
    fn place(&self, line: Option<usize>) -> Place {
        Place::File {
            path: self.path.to_path_buf(),
            line,
        }
    }

    fn note_line(&mut self, path: &str, line: Option<usize>) {
        let position = self.written.order.len();
        self.written
            .order
            .entry(path.to_owned())
            .or_insert(position);
        self.written
            .places
            .insert(path.to_owned(), self.place(line));
    }

    fn refuse(&mut self, path: &str, line: Option<usize>, invalid: InvalidValue) {
        self.findings
            .refuse(self.place(line), &printable(path), invalid);
    }

    fn syntax_error(&mut self, line: Option<usize>, what: String) {
        let rest = line
            .and_then(|line| self.text.get(self.lines.start(line)?..))
            .unwrap_or_default();
        let text = rest.lines().next().unwrap_or_default();
        // Editors do not show these, and the parsers do not name them.
        let remedy = if text.contains(['\u{a0}', '\u{202f}', '\u{200b}']) {
            "the line has a no-break or zero-width space: write a plain one"
        } else if text.starts_with('\t') && self.is_yaml {
            "indent with spaces, not with tabs"
        } else {
            "correct the text"
        };
        let remedy = format!("{remedy}; jetsink has not checked the keys yet");
        self.findings.problems.push(Problem {
            place: self.place(line),
            key: None,
            what,
            remedy,
        });
    }

    /// The value of a float. `None`: no key takes it.
    fn float(&mut self, number: f64, path: &str, line: Option<usize>) -> Option<serde_json::Value> {
        if !number.is_finite() {
            self.refuse(
                path,
                line,
                InvalidValue::new("is not a finite number", "write a number such as 1.5"),
            );
        }
        serde_json::Number::from_f64(number).map(Into::into)
    }
}

/// Offsets at which lines begin.
struct Lines(Vec<usize>);

impl Lines {
    fn of(text: &str) -> Self {
        Self(
            std::iter::once(0)
                .chain(text.match_indices('\n').map(|(offset, _)| offset + 1))
                .collect(),
        )
    }

    /// The offset of a line, from 1.
    fn start(&self, line: usize) -> Option<usize> {
        self.0.get(line.checked_sub(1)?).copied()
    }

    /// The line of an offset, from 1.
    fn at(&self, offset: usize) -> usize {
        self.0.partition_point(|start| *start <= offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_become_lines() {
        let lines = Lines::of("a\nbc\n\nd");
        let found: Vec<_> = (0..7).map(|offset| lines.at(offset)).collect();
        assert_eq!(found, [1, 1, 2, 2, 2, 3, 4]);
    }
}
