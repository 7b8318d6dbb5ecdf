//! `jetsink audit --fill`: asks the operator, fills the columns, and prints the result.

use std::process::ExitCode;
use std::sync::Arc;

use jetsink_base::text::{counted, on_one_line};
use jetsink_config::Settings;
use jetsink_operations::audit::find_lost_commits;
use jetsink_operations::audit::{AuditError, AuditRequest, FillPlan, FillReport};
use jetsink_pipeline::changes::{Writer, check_writer};
use jetsink_sinks_contract::sql::catalog::{ColumnFallback, ExistingTable};

use super::{Arguments, CLOSE_TIMEOUT, CommandError};
use crate::connect;
use crate::output::{self, Format};
use crate::progress::TerminalProgress;

pub(super) async fn run(
    arguments: &Arguments,
    request: &AuditRequest,
    mut settings: Settings,
) -> Result<ExitCode, CommandError> {
    let connection = connect(&mut settings, "audit", Arc::new(())).await;
    let connection = connection.map_err(AuditError::Nats)?;
    let progress = TerminalProgress::default();
    let report = async {
        let columns = &arguments.fill;
        let plan = FillPlan::new(&connection, &settings, request, columns, &progress).await?;
        Box::pin(check_writer(
            &connection,
            &settings,
            Writer::Other(find_lost_commits),
        ))
        .await?;
        let table = settings.sink.existing_table().await;
        note_defaults(table.unwrap_or_default().as_ref(), columns);
        let (first, last) = plan.sequences();
        let question = format!(
            "Replace the NULLs in {} by the values of messages {first} to {last}, writing {}",
            columns.join(", "),
            settings.sink_facts().destination
        );
        output::confirm(&question, arguments.yes).map_err(CommandError::Declined)?;
        Ok::<_, CommandError>(plan.run().await?)
    }
    .await;
    connection.close(CLOSE_TIMEOUT).await;
    let report = report?;
    let printed = match arguments.format.of_report() {
        Format::Text => output::to_stdout(&text(&report)),
        Format::Json => output::json_to_stdout(&report),
    };
    Ok(if report.is_complete() {
        printed
    } else {
        ExitCode::FAILURE
    })
}

pub(crate) fn text(report: &FillReport) -> String {
    let mut text = format!("read {}", counted(report.messages, "message"));
    if report.rejected > 0 {
        text += &format!(", of which the pipeline rejects {}", report.rejected);
    }
    text.push('\n');
    for column in &report.columns {
        text += &format!("{}: filled {}", column.name, counted(column.filled, "row"));
        if column.refused > 0 {
            text += &format!("; {} not stored", counted(column.refused, "value"));
        }
        text += &format!("; still NULL in {}\n", counted(column.nulls, "row"));
    }
    text
}

/// Names the columns whose rows have a default in place of NULL, which no fill replaces.
pub(crate) fn note_defaults(table: Option<&ExistingTable>, names: &[String]) {
    let columns = names.iter().filter_map(|name| table?.column(name));
    for column in columns.filter(|column| column.fallback == ColumnFallback::Default) {
        output::to_stderr(&format!(
            "note: column {} has a default, and the fill changes only NULLs; to fill the rows that have got the default, set them \
             to NULL, and repeat the fill\n",
            on_one_line(&column.name)
        ));
    }
}
