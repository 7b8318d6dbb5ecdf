//! `jetsink init`: writes the configuration that the flags of `jetsink run` stand for.

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;

use super::flags::{EXIT_USAGE, PipelineFlags, SurveyError, shell_word};
use super::{DEFAULT_CONFIG, Done, fail, output};
use crate::base::error::chain;

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// The file to write, which must not exist; `-` for standard output
    #[arg(short, long = "output", alias = "out", value_name = "FILE", default_value = DEFAULT_CONFIG)]
    out: PathBuf,
    /// Instead of --to: make dead letters for this durable of an application
    #[arg(long, value_name = "DURABLE", requires = "stream",
          conflicts_with_all = ["to", "table", "subject", "durable", "since", "from_sequence", "stray"])]
    watch: Option<String>,
    #[command(flatten)]
    flags: PipelineFlags,
}

pub(super) fn run(arguments: &Arguments) -> Done {
    let example = "name a stream and a destination: jetsink init --stream ORDERS --to archive";
    let draft = match &arguments.watch {
        Some(durable) => arguments.flags.watcher(durable),
        None => arguments.flags.draft()?,
    };
    let mut draft = draft.ok_or_else(|| fail(EXIT_USAGE, example))?;
    let has_dead_letter_stream = match draft.survey()? {
        // A watcher also needs the advisory stream.
        Ok(survey) => survey.dead_letter_stream.is_some() && arguments.watch.is_none(),
        // A file is often written before its server can be reached.
        Err(SurveyError::Server(error)) => {
            output::to_stderr(&format!(
                "warning: the flags were not compared with the server: {}\n",
                chain(&error)
            ));
            draft.distrust_stream();
            false
        }
        Err(refusal) => return Err(refusal.report()),
    };
    draft.warn_of_destination();
    let text = draft.for_file();
    let durable = text.load()?.settings.consumer.durable;
    if arguments.out.as_os_str() == "-" {
        return Ok(output::to_stdout(text.toml()));
    }
    create(&arguments.out, text.toml())?;

    let file = arguments.out.display().to_string();
    let mut steps = format!("Wrote {file}, with durable {durable}.\n");
    for variable in text.variables() {
        steps.push_str(&format!(
            "The file has no secret: it reads one from the variable {variable}.\n"
        ));
    }
    steps.push_str("Next:\n");
    let commands = ["dlq init", "check --connect", "run"];
    for command in commands.iter().skip(has_dead_letter_stream.into()) {
        steps.push_str(&format!("  jetsink {command} -c {}\n", shell_word(&file)));
    }
    output::to_stderr(&steps);
    Ok(ExitCode::SUCCESS)
}

fn create(path: &Path, text: &str) -> Result<(), ExitCode> {
    let name = path.display();
    let mut file = File::create_new(path).map_err(|error| {
        let text = if error.kind() == ErrorKind::AlreadyExists {
            format!("{name} exists and is left as it is; name another file with --output")
        } else {
            format!("cannot create {name}: {error}")
        };
        fail(1, &text)
    })?;
    file.write_all(text.as_bytes()).map_err(|error| {
        // Half a file would keep the next attempt from writing a whole one.
        let _may_stay = std::fs::remove_file(path);
        fail(1, &format!("cannot write {name}: {error}"))
    })
}
