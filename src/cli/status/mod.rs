//! `jetsink status` and `jetsink top`: ask a running daemon for its state.
//!
//! `target` finds the daemon, `client` asks it, `text` and `problems` word its response, and `top`
//! is the full-screen view.

mod client;
mod problems;
mod target;
mod text;
mod top;

use std::io::{self, IsTerminal as _};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use jetsink_base::text::on_one_line;

use self::client::{Client, ClientError};
pub(super) use self::target::Target;
use super::output::{self, Format};
use super::{Done, EXIT_UNAVAILABLE};

/// How often `top` prints the status when it has no terminal.
const PRINT_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Show the details of one pipeline of a directory, or of the partition with this number
    #[arg(long, visible_alias = "partition", value_name = "NAME")]
    pipeline: Option<String>,
    /// The output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// `jetsink status`
pub(super) fn show(arguments: &Arguments) -> Done {
    let mut report = ask(&arguments.target.client()?)?;
    if let Some(name) = &arguments.pipeline {
        report = report.only(name).map_err(|error| unavailable(&error))?;
    }
    let written = match arguments.format {
        Format::Json => output::json_to_stdout(&report),
        Format::Text => {
            output::to_stdout(&output::with_verdict(report.is_ready(), &text::of(&report)))
        }
    };
    Ok(if report.is_ready() {
        written
    } else {
        ExitCode::FAILURE
    })
}

/// `jetsink top`
pub(super) fn top(target: &Target) -> Done {
    let client = target.client()?;
    if io::stdout().is_terminal() {
        return top::run(client);
    }
    loop {
        let text = ask(&client).map_or_else(|_reported| String::new(), |report| text::of(&report));
        // Clears the screen of whoever shows the output.
        if output::to_stdout(&format!("\x1b[H\x1b[2J{text}")) != ExitCode::SUCCESS {
            return Ok(ExitCode::FAILURE);
        }
        std::thread::sleep(PRINT_INTERVAL);
    }
}

/// Asks the daemon, and reports a failure or a warning on standard error.
fn ask(client: &Client) -> Result<client::Report, ExitCode> {
    let report = client.report().map_err(|error| unavailable(&error))?;
    if let Some(warning) = client.destination_warning(&report) {
        output::to_stderr(&format!("jetsink status: {}\n", on_one_line(&warning)));
    }
    Ok(report)
}

fn unavailable(error: &ClientError) -> ExitCode {
    super::fail(EXIT_UNAVAILABLE, &on_one_line(&error.to_string()))
}
