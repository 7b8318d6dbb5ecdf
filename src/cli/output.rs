//! Writes the output of commands. It is not an error if the reader has ended (`jetsink show-config | head`), but a full disk is.

use std::io::{self, ErrorKind, IsTerminal as _, Write as _};
use std::process::ExitCode;

use clap::ValueEnum;
use jetsink_base::terminal::{Colours, Tone};
use serde::Serialize;

pub(super) use jetsink_base::text::{json_for_terminal, on_one_line, quoted};

pub(super) const NOTHING_DONE: &str = "nothing was done";

/// How a result is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// For people
    Text,
    /// For programs; a list has one object per line
    Json,
}

/// Writes a result to standard output.
pub(super) fn to_stdout(text: &str) -> ExitCode {
    let mut stdout = io::stdout().lock();
    match stdout
        .write_all(text.as_bytes())
        .and_then(|()| stdout.flush())
    {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.kind() == ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(error) => super::fail(1, &format!("cannot write the output: {error}")),
    }
}

/// Writes a result to standard output as JSON.
pub(super) fn json_to_stdout(result: &impl Serialize) -> ExitCode {
    match serde_json::to_string_pretty(result) {
        Ok(text) => to_stdout(&format!("{}\n", json_for_terminal(&text))),
        Err(error) => super::fail(1, &format!("cannot write the output: {error}")),
    }
}

/// Writes a message to standard error. If that fails, there is no other place to report it.
pub(super) fn to_stderr(text: &str) {
    drop(try_to_stderr(text));
}

/// Writes a text that must not get lost to standard error.
pub(super) fn try_to_stderr(text: &str) -> io::Result<()> {
    io::stderr().lock().write_all(text.as_bytes())
}

/// Writes an error to standard error. A terminal shows it with a label.
pub(super) fn error(text: &str) {
    if io::stderr().is_terminal() {
        let label = Colours::of(&io::stderr()).paint(Tone::Bad, "error:");
        to_stderr(&format!("{label} {text}\n"));
    } else {
        to_stderr(&format!("{text}\n"));
    }
}

/// Colours the first line of a response, which is its verdict.
pub(super) fn with_verdict(is_good: bool, text: &str) -> String {
    let tone = if is_good { Tone::Good } else { Tone::Bad };
    let (verdict, rest) = text.split_at(text.find('\n').unwrap_or(text.len()));
    Colours::of(&io::stdout()).paint(tone, verdict) + rest
}

/// Whether a person sees a question, and can answer it.
pub(super) fn can_ask() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Asks on the terminal, unless `--yes` has answered already.
///
/// # Errors
/// Why the answer is not yes.
pub(super) fn confirm(question: &str, yes: bool) -> Result<(), String> {
    if yes {
        return Ok(());
    }
    if !io::stdin().is_terminal() {
        return Err(format!(
            "{question}: standard input is not a terminal, so nobody can be asked; use --yes"
        ));
    }
    if is_yes(&ask(&format!("{question}? [y/N] "))?) {
        Ok(())
    } else {
        Err(NOTHING_DONE.to_owned())
    }
}

/// Prints the prompt, and returns the next line of standard input without its white space.
pub(super) fn ask(prompt: &str) -> Result<String, String> {
    to_stderr(prompt);
    let mut answer = String::new();
    io::stdin()
        .read_line(&mut answer)
        .map_err(|error| format!("cannot read the answer: {error}"))?;
    Ok(answer.trim().to_owned())
}

pub(super) fn is_yes(answer: &str) -> bool {
    matches!(answer, "y" | "Y" | "yes")
}
