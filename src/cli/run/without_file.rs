//! `jetsink run --stream NAME --to DESTINATION`: says what the flags have led to.

use std::process::ExitCode;
use std::time::Duration;

use jetsink_base::text::shell_word;
use jetsink_config::{Loaded, Settings};
use jetsink_diagnostics::{Advice, FlagCommands, PipelineForm};
use jetsink_operations::dead_letters::provision::usual_stream_name;
use jetsink_operations::setup::flags::{Draft, Survey};
use tokio::time::timeout;

use super::{Arguments, display, dlq_init};
use crate::flags::{
    DocumentChecks as _, DraftChecks as _, Report as _, refuse_braces, refuse_stars,
};
use crate::standard_output::stop_with_reader;
use crate::{CommandConnection, EXIT_CONFIG, block_on, fail, output};

/// The start does not wait longer for a database, only to print a hint.
const HINT_TIMEOUT: Duration = Duration::from_secs(2);

/// Refuses a `--key` whose columns do not exist, and prints the command that proposes them.
pub(super) fn require_key_columns(
    draft: &mut Draft,
    commands: &FlagCommands,
) -> Result<(), ExitCode> {
    draft.may_lack_columns = true;
    let document = draft.for_run();
    draft.may_lack_columns = false;
    document.load()?;
    if document.is_complete() {
        return Ok(());
    }
    let text = format!(
        "--key names a column that jetsink does not write. Name the columns with --column, or to get a column for \
         each field, {}",
        Advice::ProposeColumns.render(PipelineForm::Flags(commands))
    );
    Err(fail(EXIT_CONFIG, &text))
}

/// Checks the flags at the server, describes the pipeline on standard error, and loads it.
/// Also returns the command that lists its dead letters, if they have or can get a stream.
pub(super) fn prepare(
    mut draft: Draft,
    arguments: &Arguments,
    server: &CommandConnection,
) -> Result<(Loaded, Option<String>), ExitCode> {
    let init_flag = arguments.dlq_init;
    refuse_stars(&draft)?;
    let mut survey = draft.survey(server)?.map_err(|error| error.report())?;
    // Otherwise the pipeline refuses, and its durable keeps the position and the messages.
    if survey.durable.is_none() && survey.stream.keeps_what_is_settled() {
        refuse_braces(&draft)?;
    }
    draft.refuse_index_of_records()?;
    let mut loaded = draft.load()?;
    draft.record_filter(&mut loaded.settings);
    if init_flag == Some(true) {
        dlq_init::for_flags(&loaded.settings, server)?;
        if survey.dead_letter_stream.is_none() {
            survey = draft.survey(server)?.map_err(|error| error.report())?;
        }
    }
    survey.await_missing_dead_letter_stream(&mut loaded.settings);
    let may_create_stream = init_flag != Some(false);
    loaded.settings.location.creates_letter_stream = may_create_stream;
    output::to_stderr(&format!("{}\n", display::describe_job(&loaded.settings)));
    if !arguments.load.load_again {
        output::to_stderr(&describe_durable(&loaded.settings, &survey));
    }
    if survey.durable.is_none() && creates_default_table(&loaded.settings)? {
        output::to_stderr(
            "The new table keeps each payload as JSON; for typed columns, add --propose-columns.\n",
        );
    }
    draft.warn_of_destination();
    let list_command = |stream: &String| draft.dlq_command("ls", &[("--stream", stream.clone())]);
    // A terminal gets the command with the summary, if there is something to list.
    if let Some(stream) = &survey.dead_letter_stream
        && !display::replaces_log(&loaded)
    {
        output::to_stderr(&format!(
            "Dead letters go to {} in stream {stream}. List them with:\n{}",
            survey.dead_letter_subject,
            list_command(stream)
        ));
    }
    // Until it exists, the stream can only be expected under the name that jetsink gives it.
    let usual = || usual_stream_name(&loaded.settings);
    let stream = survey.dead_letter_stream.clone().unwrap_or_else(usual);
    let list_command =
        (may_create_stream || survey.dead_letter_stream.is_some()).then(|| list_command(&stream));
    let console = draft.dlq_command("ui", &[("--stream", stream)]);
    loaded.settings.location.console_of_flags = Some(console.trim().to_owned());
    if loaded.settings.sink_facts().writes_to_stdout() {
        stop_with_reader();
    }
    Ok((loaded, list_command))
}

fn creates_default_table(settings: &Settings) -> Result<bool, ExitCode> {
    let outline = settings.sink.table_outline();
    if outline.is_none_or(|outline| !outline.values.is_empty()) {
        return Ok(false);
    }
    let table = block_on(async { timeout(HINT_TIMEOUT, settings.sink.existing_table()).await })?;
    Ok(matches!(table, Ok(Ok(None))))
}

fn describe_durable(settings: &Settings, survey: &Survey) -> String {
    let (stream, durable) = (&settings.consumer.stream, &settings.consumer.durable);
    let position = match survey.durable {
        Some(_) => "exists, so jetsink continues at its position",
        None => "is new; it keeps the position for the next run",
    };
    let mut text = format!("Durable {durable} {position}.\n");
    let kind = settings.sink_facts().kind;
    if let Some(input) = kind.command().and_then(|command| command.input)
        && survey.durable.is_none()
    {
        text.push_str(&format!("{input}\n"));
    }
    if let Some(advice) = settings
        .sink
        .abilities()
        .advice
        .filter(|_| survey.durable.is_none())
    {
        text.push_str(&format!("{advice}\n"));
    }
    if survey.stream.retention == "interest" {
        text.push_str(&format!(
            "The stream has interest retention, and keeps messages for this durable until you \
             delete it:\n  nats consumer rm {} {}\n",
            shell_word(stream),
            shell_word(durable)
        ));
    }
    text
}
