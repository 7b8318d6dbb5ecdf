//! `jetsink init --table '*'`: writes a directory with a pipeline for each subject of a stream.

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use super::directory::{CLOSE_TIMEOUT, report};
use super::pipelines::PipelineDirectory;
use crate::base::error::chain;
use crate::cli::flags::{EXIT_USAGE, PipelineFlags, SurveyError, Text};
use crate::cli::{Done, EXIT_CONFIG, EXIT_UNAVAILABLE, block_on, connect, fail, output};
use crate::nats::{Connection, NatsError};
use crate::operations::columns::{
    ColumnProposer, DEFAULT_SAMPLE_SIZE, Proposal, SampleError, has_builtin_columns,
};
use crate::operations::subject_tables::{
    SubjectExclusion, SubjectTable, TableSearch, TableSearchError,
};
use crate::stages::transform::DebeziumKind;

const DEBEZIUM_RULES: &str = r#"[{ decode = "debezium" }]"#;
const WAIT_FOR_PARENTS: &str = r#""24h"  # how long a row waits for the row that it refers to"#;
const LOAD_SCHEMA: &str = "\
jetsink never guesses a key. Load the source's schema into the destination, and repeat this command. For example:
  pg_dump --schema-only --no-owner --no-privileges --no-publications SOURCE | psql DESTINATION
  mysqldump --no-data --skip-triggers --skip-add-drop-table SOURCE | mysql --force DESTINATION
";
const WITHOUT_SCHEMAS: &str = "Warning: Debezium sends events without their schemas, so decimals, times and JSON can \
    become dead letters; set schemas.enable=true in Debezium";

pub(super) fn run(flags: &PipelineFlags, pattern: &str, path: &Path) -> Done {
    let mut pipelines = PipelineDirectory::open(flags, path)?;
    let outline = pipelines.settings.sink.chosen().table_outline();
    let Some(catalog) = outline
        .filter(|table| table.supports_ledger)
        .and_then(|table| table.catalog)
    else {
        return Err(fail(
            EXIT_USAGE,
            "--table '*' needs PostgreSQL, MySQL or SQLite; name one table",
        ));
    };
    pipelines.refuse_settings("consumer", &["durable"])?;
    if flags.names_durable() {
        return Err(fail(
            EXIT_USAGE,
            "each subject needs its own durable; remove --durable",
        ));
    }
    let stream = flags.stream().unwrap_or_default();
    match flags.with_stream(stream)?.survey()? {
        Ok(_) => {}
        Err(SurveyError::WorkQueue(_)) => {
            let text = format!(
                "stream {stream} is a work queue, where new durables would take the workers' messages; if that is \
                 what you want, write each file with --subject, --table NAME and --durable"
            );
            return Err(fail(EXIT_CONFIG, &text));
        }
        Err(error) => return Err(error.report()),
    }
    block_on(Box::pin(async {
        let mut settings = pipelines.settings.clone();
        let connection = connect(&mut settings, "setup", Arc::new(()))
            .await
            .map_err(server_failure)?;
        let dead_letter_stream = pipelines
            .directory
            .dead_letter_stream(&connection, &settings)
            .await
            .map_err(server_failure)?;
        let taken = pipelines.taken_parts();
        let search = TableSearch {
            connection: &connection,
            stream,
            catalog: &*catalog,
            pattern,
            taken: &taken,
        };
        let tables = find_tables(&search, &mut pipelines)
            .await
            .map_err(search_failure)?;
        plan(&search, tables, flags, &mut pipelines).await?;
        connection.close(CLOSE_TIMEOUT).await;
        pipelines.write(&dead_letter_stream, "subject")
    }))?
}

/// The tables of the subjects that no file covers. Names the subjects that have none.
async fn find_tables(
    search: &TableSearch<'_>,
    pipelines: &mut PipelineDirectory<'_>,
) -> Result<Vec<SubjectTable>, TableSearchError> {
    let mut subjects = search
        .subjects(&pipelines.settings.consumer.filter_subjects)
        .await?;
    if subjects.is_empty() {
        report(&format!(
            "Stream {} has no message with a selected subject; publish some first.",
            search.stream
        ));
    }
    let filters: Vec<_> = pipelines
        .files_of(search.stream)
        .iter()
        .flat_map(|file| file.filters())
        .collect();
    let all = subjects.len();
    subjects.retain(|subject| !filters.iter().any(|filter| filter.matches(subject)));
    pipelines.covered = all - subjects.len();

    let tables = search.tables(subjects).await?;
    for (subject, exclusion) in &tables.left_out {
        report(&format!("Left out {subject}: {exclusion}"));
    }
    if tables
        .left_out
        .iter()
        .any(|(_, exclusion)| matches!(exclusion, SubjectExclusion::NoKey(_)))
    {
        output::to_stderr(LOAD_SCHEMA);
    }
    let without_schema = Some(DebeziumKind::Changes { has_schema: false });
    if tables
        .found
        .iter()
        .any(|table| table.debezium == without_schema)
    {
        report(WITHOUT_SCHEMAS);
    }
    Ok(tables.found)
}

async fn plan(
    search: &TableSearch<'_>,
    tables: Vec<SubjectTable>,
    flags: &PipelineFlags,
    pipelines: &mut PipelineDirectory<'_>,
) -> Result<(), ExitCode> {
    let sink = pipelines.sink();
    let mut mirrors = Vec::new();
    for file in &pipelines.existing {
        mirrors.extend(
            file.own_part(sink)
                .filter(|_| file.is_mirror(sink))
                .map(str::to_owned),
        );
    }
    let mut new = Vec::new();
    for table in tables {
        let Some(pipeline) = SubjectPipeline::propose(&table, flags, search.connection).await?
        else {
            continue;
        };
        pipelines.plan(&table.subject, pipeline.text)?;
        if pipeline.is_mirror {
            mirrors.push(table.name.clone());
        }
        new.push(table.name);
    }
    search
        .refuse_cascades(&mirrors, &new)
        .await
        .map_err(search_failure)
}

/// The configuration for one subject.
struct SubjectPipeline {
    text: Text,
    /// Whether it has a key and a ledger, so that it can remove rows.
    is_mirror: bool,
}

impl SubjectPipeline {
    /// Prints a line about the subject. `None`: the subject is left out.
    async fn propose(
        table: &SubjectTable,
        flags: &PipelineFlags,
        connection: &Connection,
    ) -> Result<Option<Self>, ExitCode> {
        let subject = &table.subject;
        let leave_out = |reason: String| {
            report(&format!("Left out {subject}: {reason}"));
            Ok(None)
        };
        let draft = flags.for_subject(subject, &table.name)?;
        let mut text = draft.for_file();
        if table.debezium.is_some() {
            text.set_default("transform", "rules", DEBEZIUM_RULES);
        } else if table.existing.as_ref().is_some_and(has_builtin_columns) {
            report(&format!("{subject}: table {}", table.name));
            return Ok(Some(Self {
                text,
                is_mirror: false,
            }));
        }
        let settings = text.load()?.settings;
        let is_decoded = settings
            .gate
            .transform
            .debezium_subjects()
            .any(|rule| rule.matches(subject));
        if table.debezium.is_some() && !is_decoded {
            return leave_out("its rule in transform.rules needs decode = \"debezium\"".to_owned());
        }
        let proposer =
            ColumnProposer::open(&settings).map_err(|error| fail(EXIT_CONFIG, &chain(&error)))?;
        let proposal = proposer.propose_for(
            table.existing.as_ref(),
            connection,
            &settings,
            DEFAULT_SAMPLE_SIZE,
        );
        let proposal = match proposal.await {
            Ok(proposal) => proposal,
            Err(SampleError::Nats(error)) => return Err(server_failure(error)),
            Err(error @ (SampleError::Empty(_) | SampleError::NonePasses(_))) => {
                return leave_out(error.to_string());
            }
        };
        if let Some(misfit) = &proposal.misfit {
            return leave_out(misfit.to_string());
        }
        let has_key = !proposal.key.is_empty() || settings.sink.chosen().record_key().is_some();
        if table.debezium.is_some() && !has_key {
            return leave_out(format!(
                "its events do not supply the primary key of table {}",
                table.name
            ));
        }
        if table.existing.is_some() {
            text.set_default("delivery", "give_up_after", WAIT_FOR_PARENTS);
        }
        text.add_proposal(settings.sink.name(), &proposal);
        report_proposal(table, &proposal);
        Ok(Some(Self {
            text,
            is_mirror: has_key && proposal.ledger.is_some(),
        }))
    }
}

fn report_proposal(table: &SubjectTable, proposal: &Proposal) {
    let kind = if table.existing.is_some() {
        "table"
    } else {
        "new table"
    };
    let mut line = format!("{}: {kind} {}", table.subject, table.name);
    if !proposal.key.is_empty() {
        line += &format!(", with the key {}", proposal.key.join(", "));
    }
    report(&line);
    for note in &proposal.notes {
        report(&format!("Note: {note}"));
    }
}

fn server_failure(error: NatsError) -> ExitCode {
    SurveyError::from(error).report()
}

fn search_failure(error: TableSearchError) -> ExitCode {
    let code = match error {
        TableSearchError::Nats(error) => return server_failure(error),
        TableSearchError::Database(_) => EXIT_UNAVAILABLE,
        TableSearchError::TooManySubjects(_) | TableSearchError::Cascades(_) => EXIT_CONFIG,
    };
    fail(code, &format!("Nothing was written: {error}"))
}
