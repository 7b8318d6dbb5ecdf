//! Replaces this process by `jetsink run -c FILE --dlq-init`.
//!
//! The file names a variable for each secret of the flags, and only a new program can get further
//! variables. So the run, its reloads and its advice are exactly those of the file.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use jetsink_config::variable_of;
use jetsink_operations::setup::flags::Draft;
use jetsink_pipeline::Until;
use toml::Value;

use crate::flags::DocumentChecks as _;
use crate::run::Arguments;
use crate::{Done, fail};

/// The run of a file or a directory.
pub(super) struct Launch<'a> {
    pub(super) path: &'a Path,
    pub(super) until: Option<Until>,
    pub(super) arguments: &'a Arguments,
}

impl Launch<'_> {
    /// The command, without the program.
    pub(super) fn words(&self) -> Vec<OsString> {
        let arguments = self.arguments;
        let flags = [
            (arguments.dlq_init != Some(false)).then(|| "--dlq-init".to_owned()),
            self.until.map(end_flag),
            arguments.partition.word(),
            (!arguments.on_loss.fail_on_loss).then(|| "--fail-on-loss=false".to_owned()),
        ];
        let mut words = vec!["run".into(), "--config".into(), self.path.into()];
        words.extend(flags.into_iter().flatten().map(OsString::from));
        words
    }

    /// `overrides` are the settings in which the flags win over the file. Returns only after a failure.
    pub(super) fn run(
        &self,
        draft: &Draft,
        overrides: &BTreeMap<String, Value>,
        is_fresh: bool,
    ) -> Done {
        let accepted = draft.for_run().load()?.settings.consumer.accept;
        let error = match std::env::current_exe() {
            Ok(program) => {
                let mut command = Command::new(program);
                command.arg0(std::env::args_os().next().unwrap_or_default());
                command.args(self.words()).args(load_flags(self.arguments));
                command.args(is_fresh.then_some("--fresh-proposal"));
                for (name, secret) in draft.variables_for_file() {
                    match secret {
                        Some(secret) => command.env(name, secret.expose()),
                        None => command.env_remove(name),
                    };
                }
                for (key, value) in overrides {
                    command.env(variable_of(key), text_of(value));
                }
                if !accepted.is_empty() {
                    command.env(
                        "JETSINK_CONSUMER__ACCEPT",
                        Value::from(accepted).to_string(),
                    );
                }
                command.exec()
            }
            Err(error) => error,
        };
        let text = format!(
            "cannot start the run: {error}; run: jetsink run -c {} --dlq-init",
            self.path.display()
        );
        Err(fail(1, &text))
    }
}

/// The value as a variable takes it.
fn text_of(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

fn load_flags(arguments: &Arguments) -> Vec<String> {
    let mut flags = Vec::from_iter(arguments.load.load_again.then(|| "--load-again".to_owned()));
    if let (_, Some(start)) = arguments.pipeline_flags() {
        flags.extend(
            start
                .opt_start_seq
                .map(|first| format!("--from-sequence={first}")),
        );
        flags.extend(start.opt_start_time.map(|time| format!("--since={time}")));
    }
    flags
}

fn end_flag(until: Until) -> String {
    match until {
        Until::End => "--until-end".to_owned(),
        Until::Sequence(sequence) => format!("--until-sequence={sequence}"),
        Until::Time(time) => format!("--until={}", time.rfc3339()),
    }
}
