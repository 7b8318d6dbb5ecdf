//! `jetsink init --table '*'`: writes a directory with a pipeline for each subject of a stream.

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use super::directory::{CLOSE_TIMEOUT, report, report_all};
use super::pipelines::PipelineDirectory;
use crate::cli::flags::{EXIT_USAGE, PipelineFlags};
use crate::cli::{Done, EXIT_CONFIG, EXIT_UNAVAILABLE, block_on, connect, fail, output, refuse};
use crate::nats::NatsError;
use crate::operations::setup::flags::SurveyError;
use crate::operations::setup::tables::subject::{SubjectError, SubjectPipeline};
use crate::operations::setup::tables::{advice, source_settings};
use crate::operations::subject_tables::{
    SubjectExclusion, SubjectTable, TableSearch, TableSearchError,
};
use crate::stages::transform::DebeziumKind;

const LOAD_SCHEMA: &str = "\
jetsink never guesses a key. Load the source's schema into the destination, and repeat this command. For example:
  pg_dump --schema-only --no-owner --no-privileges --no-publications SOURCE | psql DESTINATION
  mysqldump --no-data --skip-triggers --skip-add-drop-table SOURCE | mysql --force DESTINATION
";
const WITHOUT_SCHEMAS: &str = "Warning: Debezium sends events without their schemas, so decimals, times and JSON can \
    become dead letters; set schemas.enable=true in Debezium";

pub(super) fn run(
    flags: &PipelineFlags,
    pattern: &str,
    path: &Path,
    replica: Option<bool>,
) -> Done {
    let mut pipelines = PipelineDirectory::open(flags, path)?;
    let sink = &pipelines.settings.sink;
    let outline = sink.table_outline().unwrap_or_default();
    let Some(catalog) = sink.catalog().filter(|_| outline.supports_ledger) else {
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
    let dead_letter_stream = block_on(Box::pin(async {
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
            replica,
        };
        let tables = find_tables(&search, &mut pipelines)
            .await
            .map_err(search_failure)?;
        plan(&search, tables, flags, &mut pipelines).await?;
        connection.close(CLOSE_TIMEOUT).await;
        Ok::<_, ExitCode>(dead_letter_stream)
    }))??;
    pipelines.write(&dead_letter_stream, "subject")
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

    let mut tables = search.tables(subjects).await?;
    let running: Vec<_> = pipelines
        .files_of(search.stream)
        .into_iter()
        .filter(|file| !file.is_off)
        .filter_map(|file| file.own_part(pipelines.sink()))
        .collect();
    search.leave_out_overlaps(&mut tables, &running).await?;
    for (subject, exclusion) in &tables.left_out {
        report(&format!("Left out {subject}: {exclusion}"));
    }
    if tables
        .left_out
        .iter()
        .any(|(_, exclusion)| matches!(exclusion, SubjectExclusion::NoTable(_)))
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
    // The tables whose deletes run with foreign keys, and can therefore cascade.
    let mut ordinary_mirrors = Vec::new();
    for file in &pipelines.existing {
        if file.is_mirror(sink) && !file.is_replica(sink) {
            ordinary_mirrors.extend(file.own_part(sink).map(str::to_owned));
            if search.replica == Some(true) && !file.is_off {
                report(&format!(
                    "Warning: {}.toml does not write as a replica; add replica = true to its section [sink.{sink}]",
                    file.name
                ));
            }
        }
    }
    let mut new = Vec::new();
    let mut copies = Vec::new();
    for table in tables {
        let mut document = flags.for_subject(&table.subject, &table.name)?.for_file();
        let pipeline =
            match SubjectPipeline::propose(&table, &mut document, search.connection).await {
                Ok(pipeline) => pipeline,
                Err(SubjectError::LeftOut(reason)) => {
                    report(&format!("Left out {}: {reason}", table.subject));
                    continue;
                }
                Err(SubjectError::Invalid(error)) => return Err(document.report(&error)),
                Err(SubjectError::Unsuitable(error)) => return Err(refuse(error)),
                Err(SubjectError::Server(error)) => return Err(server_failure(error)),
            };
        report_all(&pipeline.description);
        pipelines.plan(&table.subject, document)?;
        new.push(table.name.clone());
        if pipeline.is_mirror && !table.is_replica {
            ordinary_mirrors.push(table.name.clone());
        }
        if pipeline.is_mirror && (table.is_replica || table.debezium.is_some()) {
            copies.push(table);
        }
    }
    let differences = advice::differences(search.catalog, &copies).await;
    report_all(&differences.map_err(|error| search_failure(error.into()))?);
    copies.retain(|table| table.is_replica);
    report_all(advice::late_start(&copies, &pipelines.settings).as_slice());
    output::to_stderr(&source_settings::advice_for(&copies));
    search
        .refuse_cascades(&ordinary_mirrors, &new)
        .await
        .map_err(search_failure)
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
