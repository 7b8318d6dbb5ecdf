//! `jetsink init`: writes the configuration that the flags of `jetsink run` stand for.
//!
//! With a `*` in a flag, it writes a `directory` instead: of `watchers`, or of `pipelines` for all
//! `streams` or all `tables`. A second run adds only what the `existing_files` do not cover.

mod directory;
mod pipelines;
mod proposal;
mod streams;
mod tables;
mod watchers;

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Arg, Args};
use jetsink_base::error::chain;
use jetsink_base::text::shell_word;
use jetsink_config::Loaded;
use jetsink_jetstream::preflight::{never_exhausts, unwatchable};
use jetsink_operations::setup::flags::{Document, Draft, Secrets, Survey, SurveyError};
use jetsink_operations::setup::init::portability;
use jetsink_pipeline::changes::{check_letters, check_meaning, check_settings};

use crate::flags::{DocumentChecks as _, DraftChecks as _, Report as _};

pub(super) use self::pipelines::CONTENTS as DEFAULT_DIRECTORY;
pub(super) use self::proposal::{ExistingRowFlag, ProposalRequest};
pub(super) use self::tables::TableRequest;
pub(super) use self::watchers::is_turned_off;
use super::flags::{EXIT_USAGE, FormatFlag, PipelineFlags, variables_alone};
use super::{CommandConnection, DEFAULT_CONFIG, Done, EXIT_CONFIG, fail, heading, output};

#[derive(Debug, Args)]
#[command(
    mut_args(reword_pipeline_flag),
    mut_args(heading::rename(heading::PIPELINE, "Pipeline")),
    mut_args(heading::rename(heading::CONNECTION, "Connection"))
)]
pub(super) struct Arguments {
    /// The file to write, which must not exist; `-` for standard output. With --watch '*': a directory,
    /// by default `watchers`. With --stream '*' or --table '*': a directory, by default `pipelines`
    #[arg(short, long = "output", value_name = "FILE", default_value = DEFAULT_CONFIG)]
    out: PathBuf,
    /// Instead of --to: make dead letters for this durable of an application; '*' watches all
    /// durables of --stream, or of the whole account if no stream is named
    #[arg(long, value_name = "DURABLE",
          conflicts_with_all = ["to", "table", "subject", "durable", "since", "from_sequence", "stray", "condition", "column", "key"])]
    watch: Option<String>,
    /// Also write the columns that `jetsink columns` proposes, with a key and a ledger if the table
    /// needs them
    #[arg(long, requires = "to", conflicts_with = "watch")]
    propose_columns: bool,
    #[command(flatten)]
    existing_row: ExistingRowFlag,
    /// With --table '*': the tables are a copy of a database, so write without foreign keys and,
    /// except in MySQL, without triggers, and follow the columns of the source. That is the default
    /// for Debezium's events, and --replica=false prevents it
    #[arg(long, conflicts_with = "watch", value_name = "BOOL", num_args = 0..=1, require_equals = true,
          default_missing_value = "true", hide_possible_values = true)]
    replica: Option<bool>,
    #[command(flatten)]
    flags: PipelineFlags,
    #[command(flatten)]
    format: FormatFlag,
}

/// Unlike the other commands with these flags, `init` takes patterns and has no `--config`.
fn reword_pipeline_flag(flag: Arg) -> Arg {
    match flag.get_id().as_str() {
        "stream" => flag.help(
            "The stream to read; a pattern such as '*' writes a pipeline for each matching stream",
        ),
        "table" => flag.help(
            "The table in a database; by default the stream's name in lower case. '*' writes a \
             pipeline for each subject",
        ),
        "condition" => flag.help(
            "Store only the messages for which this is true, such as 'payload.total > 100'; a \
             message without the field is skipped",
        ),
        _ => flag,
    }
}

impl Arguments {
    /// The directory that a `*` in a flag asks for.
    fn directory(&self, flag: &str, default: &'static str) -> Result<&Path, ExitCode> {
        match self.out.to_str() {
            Some("-") => Err(fail(
                EXIT_USAGE,
                &format!("{flag} '*' writes a directory; name it with --output"),
            )),
            Some(DEFAULT_CONFIG) => Ok(Path::new(default)),
            Some(_) | None => Ok(&self.out),
        }
    }
}

pub(super) fn run(arguments: &Arguments) -> Done {
    let flags = arguments.format.add_to(&arguments.flags);
    let streams = flags.stream().filter(|name| name.contains('*'));
    let tables = flags.table().filter(|name| name.contains('*'));
    if arguments.replica == Some(true) && tables.is_none() {
        return Err(fail(
            EXIT_USAGE,
            "--replica needs --table '*'; to copy only one table, also name its subject with --subject",
        ));
    }
    arguments.existing_row.check()?;
    if tables.is_some() {
        arguments.existing_row.refuse_for_pattern()?;
    }
    match (arguments.watch.as_deref(), streams, tables) {
        (Some("*"), ..) => {
            watchers::run(&flags, arguments.directory("--watch", watchers::CONTENTS)?)
        }
        (Some(_), ..) | (None, None, None) => write_one_file(arguments),
        (None, Some(pattern), None) if !arguments.propose_columns => streams::run(
            &flags,
            pattern,
            arguments.directory("--stream", pipelines::CONTENTS)?,
        ),
        (None, Some(_), _) => Err(fail(
            EXIT_USAGE,
            "--table '*' and --propose-columns read one stream; name it with --stream",
        )),
        (None, None, Some(pattern)) => {
            let path = arguments.directory("--table", pipelines::CONTENTS)?;
            let draft = flags.with_stream(flags.stream().unwrap_or_default())?;
            let request = TableRequest {
                flags: &flags,
                pattern,
                path,
                replica: arguments.replica,
                given: &arguments.existing_row.with_flags_of(&draft),
                is_run: false,
            };
            request.write()
        }
    }
}

fn write_one_file(arguments: &Arguments) -> Done {
    let usage_hint = match arguments.watch {
        Some(_) => "name the durable's stream with --stream, or use --watch '*' with its quotes",
        None => "name a stream and a destination: jetsink init --stream ORDERS --to archive",
    };
    let draft = match &arguments.watch {
        Some(durable) => arguments.flags.watcher(durable)?,
        None => arguments.format.add_to(&arguments.flags).draft()?,
    };
    let Some(mut draft) = draft else {
        let document = variables_alone(arguments.flags.assignments()?, Secrets::InVariables)
            .filter(|_| arguments.watch.is_none())
            .ok_or_else(|| fail(EXIT_USAGE, usage_hint))?;
        return write(
            &arguments.out,
            &document.with_overrides(),
            setup_commands(false),
        );
    };
    draft.may_lack_columns = true;
    refuse_unfit_flags(&draft)?;
    let given = arguments.existing_row.with_flags_of(&draft);
    let server = CommandConnection::new("setup")?;
    let has_dead_letter_stream = match draft.survey(&server)? {
        Ok(survey) => match &arguments.watch {
            // A watcher also needs the advisory stream.
            Some(durable) => {
                warn_of_obstacles(&survey, durable);
                false
            }
            None => {
                if survey.durable.is_none() {
                    warn_of_new_durable(&draft, &server)?;
                }
                survey.dead_letter_stream.is_some()
            }
        },
        // A file is often written before its server can be reached.
        Err(SurveyError::Server(error)) if !arguments.propose_columns => {
            output::to_stderr(&format!(
                "warning: the flags were not compared with the server: {}\n",
                chain(&error)
            ));
            draft.distrust_stream();
            false
        }
        Err(refusal) => return Err(refusal.report()),
    };
    drop(server);
    let command = arguments.flags.require_column_types(&draft)?;
    draft.refuse_index_of_records()?;
    draft.warn_of_destination();
    if arguments.propose_columns {
        let request = ProposalRequest {
            existing_row: arguments.existing_row,
            given: &given,
            command,
            out: &arguments.out,
            will_ask: false,
        };
        let (document, _) = request.propose(&draft)?;
        // The proposal has already compared the flags with the stream and the table.
        return write(&arguments.out, &document, &["run --dlq-init"]);
    }
    write(
        &arguments.out,
        &draft.for_file(),
        setup_commands(has_dead_letter_stream),
    )
}

fn write(out: &Path, document: &Document, next_commands: &[&str]) -> Done {
    if out.as_os_str() == "-" {
        document.load()?;
        return Ok(output::to_stdout(&document.toml()));
    }
    let loaded = document.load()?;
    save(out, &document.toml(), &loaded)?;
    directory::report_all(&portability::dependencies(&loaded));
    let file = out.display().to_string();
    let mut steps = next_steps(&file, &document.variables(), next_commands);
    if !document.is_complete() {
        let file = shell_word(&file);
        steps.insert_str(
            0,
            &format!("First add the columns:\n  jetsink columns -c {file} >> {file}\n"),
        );
    }
    output::to_stderr(&steps);
    Ok(ExitCode::SUCCESS)
}

/// Writes the text of this configuration to a new file, and says so.
pub(super) fn save(out: &Path, toml: &str, loaded: &Loaded) -> Result<(), ExitCode> {
    create(out, toml)?;
    let durable = &loaded.settings.consumer.durable;
    output::to_stderr(&format!(
        "Wrote {}, with durable {durable}.\n",
        out.display()
    ));
    if let Some(advice) = loaded.settings.sink.abilities().advice {
        output::to_stderr(&format!("{advice}\n"));
    }
    Ok(())
}

/// Before a file has them, refuses flags that cannot mean what was typed, or that hide values and
/// leave open what dead letters show.
pub(super) fn refuse_unfit_flags(draft: &Draft) -> Result<(), ExitCode> {
    let settings = draft.load()?.settings;
    check_meaning(&settings)
        .and_then(|()| check_letters(&settings))
        .map_err(|refusal| fail(EXIT_CONFIG, &refusal.to_string()))
}

fn warn_of_new_durable(draft: &Draft, server: &CommandConnection) -> Result<(), ExitCode> {
    let settings = draft.load()?.settings;
    let review = server.run(&settings, async |connection| {
        Box::pin(check_settings(connection, &settings)).await
    })?;
    if let Err(refusal) = review {
        output::to_stderr(&format!("Warning: a run will be refused: {refusal}\n"));
    }
    Ok(())
}

fn warn_of_obstacles(survey: &Survey, durable: &str) {
    let stream = &survey.stream.name;
    let warning = match &survey.durable {
        Some(info) => unwatchable(info, None)
            .or_else(|| never_exhausts(stream, info))
            .map(|finding| finding.text()),
        None => Some(format!(
            "stream {stream} has no durable {durable}; the watcher waits for it. To check the name: nats consumer ls {}",
            shell_word(stream)
        )),
    };
    if let Some(warning) = warning {
        output::to_stderr(&format!("Warning: {warning}\n"));
    }
}

const fn setup_commands(has_dead_letter_stream: bool) -> &'static [&'static str] {
    if has_dead_letter_stream {
        &["check --connect", "run"]
    } else {
        &["dlq init", "check --connect", "run"]
    }
}

/// What to do with a new file or directory, which reads secrets from these `variables`.
fn next_steps(file: &str, variables: &[String], commands: &[&str]) -> String {
    let mut steps = secret_notes(variables);
    steps.push_str("Next:\n");
    steps.push_str(&missing_exports(variables));
    for command in commands {
        steps.push_str(&format!("  jetsink {command} -c {}\n", shell_word(file)));
    }
    steps
}

/// A line for each of these variables that the shell of this process lacks.
pub(super) fn missing_exports(variables: &[String]) -> String {
    let missing = variables
        .iter()
        .filter(|name| std::env::var_os(name).is_none());
    missing
        .map(|name| format!("  export {name}=SECRET  # write the secret here\n"))
        .collect()
}

pub(super) fn secret_notes(variables: &[String]) -> String {
    let note = |variable: &String| {
        format!("The file has no secret: it reads one from the variable {variable}.\n")
    };
    variables.iter().map(note).collect()
}

fn create(path: &Path, text: &str) -> Result<(), ExitCode> {
    let name = path.display();
    if let Some(directory) = path.parent() {
        std::fs::create_dir_all(directory).map_err(|error| {
            fail(
                1,
                &format!("cannot create the directory of {name}: {error}"),
            )
        })?;
    }
    let mut file = File::create_new(path).map_err(|error| {
        let text = if error.kind() == ErrorKind::AlreadyExists {
            format!("{name} exists and is left as it is; name another file with --output")
        } else {
            format!("cannot create {name}: {error}")
        };
        fail(1, &text)
    })?;
    let written = file
        .write_all(text.as_bytes())
        .and_then(|()| file.sync_all());
    written.map_err(|error| {
        // Half a file would keep the next attempt from writing a whole one.
        let _may_stay = std::fs::remove_file(path);
        fail(1, &format!("cannot write {name}: {error}"))
    })
}
