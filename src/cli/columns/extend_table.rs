//! The steps that give a table further columns. `jetsink columns --add` takes them, and so does
//! `jetsink run --propose-columns` for the default table. Each step reports its own failure.

use std::collections::BTreeSet;
use std::process::ExitCode;

use jetsink_base::error::chain;
use jetsink_base::text::{on_one_line, shell_word};
use jetsink_config::Settings;
use jetsink_message::envelope::SourceNames;
use jetsink_message::proposal::column::ProposedColumn;
use jetsink_nats::{NatsError, has_client};
use jetsink_operations::arguments::ColumnFlag;
use jetsink_operations::audit::find_lost_commits;
use jetsink_operations::audit::{AuditError, AuditRequest, FillPlan, FillReport};
use jetsink_operations::setup::columns::{AdditionError, AdditionPlan, ColumnProposer};
use jetsink_pipeline::changes;
use jetsink_sinks_contract::TableOutline;
use jetsink_sinks_contract::sql::sink::PayloadUpdate;

use super::note;
use super::overview::{self, ColumnDetail};
use crate::audit::fill;
use crate::progress::TerminalProgress;
use crate::{
    CommandConnection, EXIT_CONFIG, EXIT_UNAVAILABLE, block_on, fail, output, refuse, unavailable,
};

pub(crate) fn plan(
    server: &CommandConnection,
    settings: &Settings,
    fields: &[ColumnFlag],
    messages: u64,
) -> Result<AdditionPlan, ExitCode> {
    let proposer = ColumnProposer::open(settings).map_err(refuse)?;
    let plan = server.run(settings, async |connection| {
        proposer
            .plan_addition(fields, connection, settings, messages)
            .await
    })?;
    plan.map_err(|error| match error {
        AdditionError::Nats(_) | AdditionError::Table(_) => unavailable(error),
        AdditionError::NoColumns(_)
        | AdditionError::UnknownType { .. }
        | AdditionError::NameTaken(_) => refuse(error),
    })
}

/// Shows the plan. `will_ask` says that a person will be asked about it.
pub(crate) fn show(
    plan: &AdditionPlan,
    settings: &Settings,
    will_ask: bool,
) -> Result<(), ExitCode> {
    let detail = if will_ask {
        ColumnDetail::Example
    } else {
        ColumnDetail::Nothing
    };
    let lines = overview::lines(&plan.columns, plan.table.as_ref(), detail, settings)?;
    let destination = settings.sink_facts().destination;
    output::to_stderr(&format!("Columns to write {destination}:\n{lines}"));
    plan.notes.iter().for_each(|text| note(text));
    Ok(())
}

/// Refuses if the fill would write with settings that lose something of the durable's record.
/// `extended` are the settings with the new lines.
pub(crate) fn refuse_changes(
    server: &CommandConnection,
    extended: &Settings,
) -> Result<(), ExitCode> {
    let review = server.run(extended, async |connection| {
        let writer = changes::Writer::Other(find_lost_commits);
        Box::pin(changes::check_writer(connection, extended, writer)).await
    })?;
    review.map_err(|refusal| fail(EXIT_CONFIG, &refusal.to_string()))
}

/// Records the new columns, so that flags without them are refused. If that fails, the next run of the
/// file records them.
pub(crate) fn record_columns(
    server: &CommandConnection,
    extended: &Settings,
) -> Result<(), ExitCode> {
    server.run(extended, async |connection| {
        for pipeline in extended.pipelines() {
            if pipeline.consumer.may_create() {
                let _left_to_run = Box::pin(changes::record(connection, &pipeline)).await;
            }
        }
    })
}

/// Returns the name of a durable of the pipeline from which a client pulls.
pub(super) fn durable_in_use(
    server: &CommandConnection,
    settings: &Settings,
) -> Result<Option<String>, ExitCode> {
    let durable = server.run(settings, async |connection| {
        let pipelines = settings.pipelines();
        let checks = pipelines
            .iter()
            .map(|pipeline| has_client(connection, &pipeline.consumer));
        let are_used = futures_util::future::try_join_all(checks).await?;
        let used = pipelines
            .into_iter()
            .zip(are_used)
            .find(|(_, is_used)| *is_used);
        Ok::<_, NatsError>(used.map(|(pipeline, _)| pipeline.consumer.durable))
    })?;
    durable.map_err(unavailable)
}

/// Refuses while a daemon runs, because that daemon would go on storing NULL in the new columns.
pub(crate) fn require_no_daemon(
    server: &CommandConnection,
    settings: &Settings,
) -> Result<(), ExitCode> {
    let Some(durable) = durable_in_use(server, settings)? else {
        return Ok(());
    };
    let text = format!(
        "a daemon uses durable {durable}, and would go on storing NULL in the new columns; stop all daemons of \
         the pipeline, and repeat the command"
    );
    Err(fail(1, &text))
}

/// Gives the table the columns of the plan. `extended` are the settings with their lines.
pub(crate) fn alter_table(plan: &AdditionPlan, extended: &Settings) -> Result<(), ExitCode> {
    let mut absent = plan.names();
    absent.retain(|name| !plan.is_in_table(name));
    let sink = extended.sink.abilities().sql.filter(|_| !absent.is_empty());
    let Some((sink, table)) = sink.zip(plan.table.as_ref()) else {
        return Ok(());
    };
    let source = SourceNames::shared(&extended.consumer.stream, &extended.consumer.durable);
    block_on(sink.add_columns(&source))?.map_err(|failure| {
        let text = format!("{}\nThen repeat the command.", failure.detail());
        fail(EXIT_UNAVAILABLE, &text)
    })?;
    let names = on_one_line(&absent.join(", "));
    output::to_stderr(&format!("Added {names} to table {}.\n", table.name));
    Ok(())
}

/// Fills the existing rows, and says how to fill those whose messages are gone. Returns whether the
/// columns have taken every value.
pub(crate) fn fill_rows(
    server: &CommandConnection,
    plan: &AdditionPlan,
    extended: &Settings,
) -> Result<bool, ExitCode> {
    let names = plan.names();
    if extended.sink.abilities().sql.is_none() {
        output::to_stderr("Earlier files have these fields only within their column payload.\n");
        return Ok(true);
    }
    if plan.table.is_none() {
        return Ok(true);
    }
    if !outline(extended).supports_fill {
        advise_update(
            "jetsink cannot fill the existing rows in this database",
            &names,
            plan,
            extended,
        );
        return Ok(true);
    }
    let report = fill(server, &names, extended)?;
    output::to_stderr(&fill::text(&report));
    fill::note_defaults(plan.table.as_ref(), &names);
    let unreached: Vec<_> = report
        .beyond_stream()
        .map(|column| column.name.clone())
        .collect();
    if !unreached.is_empty() {
        advise_update(
            "Messages have left the stream, so their rows were not filled",
            &unreached,
            plan,
            extended,
        );
    }
    // A message that the pipeline rejects is a dead letter, which has no row.
    Ok(report.has_stored_every_value())
}

fn fill(
    server: &CommandConnection,
    names: &[String],
    extended: &Settings,
) -> Result<FillReport, ExitCode> {
    let progress = TerminalProgress::default();
    let report = server.run(extended, async |connection| {
        let request = AuditRequest::default();
        FillPlan::new(connection, extended, &request, names, &progress)
            .await?
            .run()
            .await
    })?;
    report.map_err(|error| {
        // The advice of this error names a flag of `jetsink audit`.
        let cause = if let AuditError::FillStopped { cause, .. } = &error {
            chain(cause)
        } else {
            chain(&error)
        };
        fail(
            EXIT_UNAVAILABLE,
            &format!("the rows are not filled yet: {cause}"),
        )
    })
}

/// Prints the statements that take the values of these columns from the stored payloads.
fn advise_update(problem: &str, names: &[String], plan: &AdditionPlan, settings: &Settings) {
    let outline = outline(settings);
    let Some((sink, payload)) = settings.sink.abilities().sql.zip(outline.payload_column()) else {
        return output::to_stderr(&format!(
            "{problem}. No column has their payloads, so only a new table can get the values \
             (docs/guides/tables.md#rebuilding-a-table).\n"
        ));
    };
    let mut statements = String::new();
    let mut others = Vec::new();
    let mut limits = BTreeSet::new();
    for name in names.iter().filter(|name| *name != payload) {
        // The other columns have just been added, with their configured types.
        let earlier = plan.table.as_ref().and_then(|table| table.column(name));
        match sink.update_from_payload(name, earlier.map(|column| column.type_name.as_str())) {
            Some(PayloadUpdate { sql, limit }) => {
                statements.push_str(&format!("{sql}\n"));
                limits.extend(limit);
            }
            None => others.push(on_one_line(name)),
        }
    }
    output::to_stderr(&format!("{problem}.\n"));
    if !statements.is_empty() {
        output::to_stderr(&format!(
            "This SQL takes their values from column {payload}, if they have the type of their column:\n"
        ));
        output::to_stdout(&statements);
        limits.into_iter().for_each(note);
    }
    if !others.is_empty() {
        output::to_stderr(&format!(
            "For {}, write an UPDATE from column {payload} yourself; jetsink has none for their types or \
             options in this database.\n",
            others.join(", ")
        ));
    }
}

/// Returns the columns of the plan as the FIELDs of a command line, with the types of the `written` fields.
pub(super) fn field_words(plan: &AdditionPlan, written: &[ColumnFlag]) -> String {
    let word = |column: &ProposedColumn| {
        let has_type = |field: &&ColumnFlag| {
            field.data_type.is_some() && field.value.to_string() == column.from
        };
        let data_type = written
            .iter()
            .find(has_type)
            .and(column.options.data_type.as_ref());
        let data_type = data_type.map(|name| format!(":{name}")).unwrap_or_default();
        shell_word(&format!("{}{data_type}={}", column.name, column.from))
    };
    let words: Vec<_> = plan.columns.iter().map(word).collect();
    words.join(" ")
}

pub(super) fn outline(settings: &Settings) -> TableOutline {
    settings.sink.table_outline().unwrap_or_default()
}
