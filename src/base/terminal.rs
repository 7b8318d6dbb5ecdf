//! Output for a person at a terminal: colour and wrapped lines.

use std::env;
use std::fmt::Display;
use std::io::IsTerminal;

use clap::builder::styling::{AnsiColor, Style};

/// Lines are wrapped to this width if the width of the terminal is unknown.
pub const USUAL_COLUMNS: usize = 80;

/// What a colour says about a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    Good,
    Warning,
    Bad,
}

/// Colours text for one output, if that output is a terminal whose user wants colour.
#[derive(Clone, Copy, Debug, Default)]
pub struct Colours {
    pub are_used: bool,
}

impl Colours {
    pub fn of(output: &impl IsTerminal) -> Self {
        let is_declined = env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty())
            || env::var_os("TERM").is_some_and(|name| name == "dumb");
        Self {
            are_used: output.is_terminal() && !is_declined,
        }
    }

    pub fn paint(self, tone: Tone, text: impl Display) -> String {
        if !self.are_used {
            return text.to_string();
        }
        let style: Style = match tone {
            Tone::Good => AnsiColor::Green.on_default(),
            Tone::Warning => AnsiColor::Yellow.on_default().bold(),
            Tone::Bad => AnsiColor::Red.on_default().bold(),
        };
        format!("{style}{text}{style:#}")
    }
}

/// The width of the terminal of standard output. `None` if standard output is no terminal.
pub fn columns() -> Option<usize> {
    let size = rustix::termios::tcgetwinsize(std::io::stdout()).ok()?;
    Some(match size.ws_col {
        0 => USUAL_COLUMNS,
        columns => columns.into(),
    })
}

/// Joins words with spaces into lines of at most `width` characters. A longer word gets a line of
/// its own.
pub fn wrap<'a>(words: impl IntoIterator<Item = &'a str>, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in words {
        match lines.last_mut() {
            Some(line) if line.chars().count() + 1 + word.chars().count() <= width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

/// Leaves out the middle of a long name, because similar names differ at their ends.
pub fn shortened(name: &str, width: usize) -> String {
    let length = name.chars().count();
    if length <= width {
        return name.to_owned();
    }
    let end_length = width * 2 / 5;
    let start = name.chars().take(width.saturating_sub(end_length + 1));
    let end = name.chars().skip(length - end_length);
    start.chain(['…']).chain(end).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_break_between_words() {
        let words = "ab cd é a-long-word f".split(' ');
        assert_eq!(wrap(words, 7), ["ab cd é", "a-long-word", "f"]);
    }
}
