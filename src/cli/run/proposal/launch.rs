//! Replaces this process by `jetsink run -c FILE --dlq-init`.
//!
//! The file names a variable for each secret of the flags, and only a new program can get further
//! variables. So the run, its reloads and its advice are exactly those of the file.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitCode};

use crate::cli::fail;
use crate::cli::run::Arguments;
use crate::operations::setup::flags::Draft;
use crate::pipeline::Until;

/// `tokens` are those that the flags accept. Returns only if that fails, which has been reported.
pub(super) fn run_file(
    path: &Path,
    is_fresh: bool,
    tokens: &[String],
    draft: &Draft,
    until: Option<Until>,
    arguments: &Arguments,
) -> ExitCode {
    let error = match std::env::current_exe() {
        Ok(program) => {
            let mut command = Command::new(program);
            command.arg0(std::env::args_os().next().unwrap_or_default());
            command.args(["run", "--config"]).arg(path);
            command.args((arguments.dlq_init != Some(false)).then_some("--dlq-init"));
            command.args(is_fresh.then_some("--fresh-proposal"));
            command
                .args(until.map(end_flag))
                .args(arguments.partition.word());
            command.args((!arguments.on_loss.fail_on_loss).then_some("--fail-on-loss=false"));
            for (name, secret) in draft.variables_for_file() {
                match secret {
                    Some(secret) => command.env(name, secret.expose()),
                    None => command.env_remove(name),
                };
            }
            if !tokens.is_empty() {
                command.env("JETSINK_CONSUMER__ACCEPT", tokens.join(","));
            }
            command.exec()
        }
        Err(error) => error,
    };
    let text = format!(
        "cannot start the run: {error}; run: jetsink run -c {} --dlq-init",
        path.display()
    );
    fail(1, &text)
}

fn end_flag(until: Until) -> String {
    match until {
        Until::End => "--until-end".to_owned(),
        Until::Sequence(sequence) => format!("--until-sequence={sequence}"),
        Until::Time(time) => format!("--until={}", time.rfc3339()),
    }
}
