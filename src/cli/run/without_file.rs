//! `jetsink run --stream NAME --to DESTINATION`: says what the flags have led to.

use std::process::ExitCode;

use crate::cli::flags::{Draft, Survey, shell_word};
use crate::cli::output;
use crate::cli::standard_output::stop_with_reader;
use crate::config::{Loaded, Settings};

/// Checks the flags at the server, describes the pipeline on standard error, and loads it.
pub(super) fn prepare(mut draft: Draft) -> Result<Loaded, ExitCode> {
    let survey = draft.survey()?.map_err(|error| error.report())?;
    let mut loaded = draft.for_run().load()?;
    draft.record_filter(&mut loaded.settings);
    survey.await_missing_dead_letter_stream(&mut loaded.settings);
    output::to_stderr(&describe_pipeline(&loaded.settings, &survey));
    draft.warn_of_destination();
    output::to_stderr(&describe_dead_letters(&draft, &survey));
    if loaded.settings.sink.chosen().writes_to_stdout() {
        stop_with_reader();
    }
    Ok(loaded)
}

fn describe_pipeline(settings: &Settings, survey: &Survey) -> String {
    let (stream, durable) = (&settings.consumer.stream, &settings.consumer.durable);
    let server = match &settings.context {
        Some(context) => format!("context {context}"),
        None => settings.connection.servers.join(", "),
    };
    let destination = settings.sink.chosen().destination();
    let position = match survey.durable {
        Some(_) => "exists, so jetsink continues at its position",
        None => "is new; it keeps the position for the next run",
    };
    let mut text = format!(
        "Writing stream {stream} ({server}) {destination}.\nDurable {durable} {position}.\n"
    );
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

fn describe_dead_letters(draft: &Draft, survey: &Survey) -> String {
    let subject = &survey.dead_letter_subject;
    if let Some(stream) = &survey.dead_letter_stream {
        let list = draft.dlq_command("ls", &[("--stream", stream.clone())]);
        return format!("Dead letters go to {subject} in stream {stream}. List them with:\n{list}");
    }
    let stream = format!("{}_DLQ", survey.stream.name);
    let mut flags = vec![("--stream", stream), ("--subject", subject.clone())];
    if survey.stream.num_replicas > 1 {
        flags.push(("--replicas", survey.stream.num_replicas.to_string()));
    }
    format!(
        "A rejected message stays unacknowledged until you create a dead-letter stream, and many \
         of them stop the flow. You can create it while jetsink runs:\n{}",
        draft.dlq_command("init", &flags)
    )
}
