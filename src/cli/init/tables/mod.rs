//! `--table '*'`: writes a directory with a pipeline for each subject of a stream.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use jetsink_base::subject::SubjectPattern;
use jetsink_base::text::on_one_line;
use jetsink_jetstream::api::StreamConfig;
use jetsink_nats::NatsError;
use jetsink_operations::setup::flags::SurveyError;
use jetsink_operations::setup::flags::given::GivenFlags;
use jetsink_operations::setup::init::existing_files;
use jetsink_operations::setup::tables::coverage::{Selection, covering_filters};
use jetsink_operations::setup::tables::subject::{SubjectError, SubjectPipeline};
use jetsink_operations::setup::tables::{advice, source_settings};
use jetsink_operations::subject_tables::{
    SubjectExclusion, SubjectTable, TableSearch, TableSearchError, has_id,
};
use jetsink_pipeline::memory::Peak;
use jetsink_stages::transform::DebeziumKind;

use super::directory::{CLOSE_TIMEOUT, report, report_all};
use super::pipelines::PipelineDirectory;
use crate::flags::{
    DocumentChecks as _, DraftChecks as _, EXIT_USAGE, NEEDS_DATABASE, PipelineFlags, Report as _,
};
use crate::{
    CommandConnection, Done, EXIT_CONFIG, EXIT_UNAVAILABLE, block_on, connect, fail, output, refuse,
};

/// A run creates its tables at once, so it takes only this many new subjects that seem to have ids.
const MAX_SUBJECTS_WITH_IDS: usize = 10;
const UNIT: &str = "subject";
const LOAD_SCHEMA: &str = "\
jetsink never guesses a key. Load the source's schema into the destination, and repeat this command. For example:
  pg_dump --schema-only --no-owner --no-privileges --no-publications SOURCE | psql DESTINATION
  mysqldump --no-data --skip-triggers --skip-add-drop-table SOURCE | mysql --force DESTINATION
";
const WITHOUT_SCHEMAS: &str = "Warning: Debezium sends events without their schemas, so decimals, times and JSON can \
    become dead letters; set schemas.enable=true in Debezium";

/// What the user has asked for.
pub(crate) struct TableRequest<'a> {
    pub(crate) flags: &'a PipelineFlags,
    pub(crate) pattern: &'a str,
    pub(crate) path: &'a Path,
    pub(crate) replica: Option<bool>,
    pub(crate) given: &'a GivenFlags,
    /// Whether the directory runs before anybody has read its files.
    pub(crate) is_run: bool,
}

/// The files of the new subjects, before they are written.
pub(crate) struct PlannedTables<'a> {
    request: &'a TableRequest<'a>,
    pipelines: PipelineDirectory<'a>,
    dead_letter_stream: String,
}

impl TableRequest<'_> {
    /// `jetsink init`.
    pub(super) fn write(&self) -> Done {
        let mut planned = self.plan()?;
        let peak = planned.write_files()?;
        planned.pipelines.conclude(UNIT, peak)
    }

    pub(crate) fn plan(&self) -> Result<PlannedTables<'_>, ExitCode> {
        let flags = self.flags;
        let mut pipelines = PipelineDirectory::open(flags, self.path)?;
        let sink = &pipelines.settings.sink;
        let outline = sink.table_outline().unwrap_or_default();
        let Some(catalog) = sink.catalog().filter(|_| outline.supports_ledger) else {
            return Err(fail(EXIT_USAGE, NEEDS_DATABASE));
        };
        pipelines.refuse_settings("consumer", &["durable"])?;
        if flags.names_durable() {
            return Err(fail(
                EXIT_USAGE,
                "each subject needs its own durable; remove --durable",
            ));
        }
        let stream = self.survey()?;
        let covering = covering_filters(&pipelines.existing, &stream.name, pipelines.sink());
        let filters = &pipelines.settings.consumer.filter_subjects;
        let mut at_risk = subjects_at_risk(&stream, filters, &covering);
        if at_risk.iter().any(|subject| !subject.is_literal()) {
            return Err(refuse_interest(&stream.name, "a new subject"));
        }
        let (dead_letter_stream, planned) = block_on(Box::pin(async {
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
                stream: &stream.name,
                captured: &stream.subjects,
                catalog: &*catalog,
                pattern: self.pattern,
                taken: &taken,
                replica: self.replica,
            };
            let subjects = self
                .new_subjects(&search, &covering, &mut pipelines)
                .await?;
            let tables = find_tables(&search, subjects, &pipelines)
                .await
                .map_err(search_failure)?;
            let planned = plan(&search, tables, flags, &mut pipelines).await?;
            connection.close(CLOSE_TIMEOUT).await;
            Ok::<_, ExitCode>((dead_letter_stream, planned))
        }))??;
        at_risk.retain(|subject| !planned.iter().any(|planned| subject.matches(planned)));
        if let Some(subject) = at_risk.first() {
            let subject = format!("{}, which gets no table now,", subject.as_str());
            return Err(refuse_interest(&stream.name, &subject));
        }
        Ok(PlannedTables {
            request: self,
            pipelines,
            dead_letter_stream,
        })
    }

    fn stream(&self) -> &str {
        self.flags.stream().unwrap_or_default()
    }

    fn survey(&self) -> Result<StreamConfig, ExitCode> {
        let stream = self.stream();
        let mut draft = self.flags.with_stream(stream)?;
        match draft.survey(&CommandConnection::new("setup")?)? {
            Ok(survey) => Ok(survey.stream),
            Err(SurveyError::WorkQueue(_)) => {
                let text = format!(
                    "stream {stream} is a work queue, where new durables would take the workers' messages; if that \
                     is what you want, write each file with --subject, --table NAME and --durable"
                );
                Err(fail(EXIT_CONFIG, &text))
            }
            Err(error) => Err(error.report()),
        }
    }

    /// The selected subjects that no file covers.
    async fn new_subjects(
        &self,
        search: &TableSearch<'_>,
        covering: &[SubjectPattern],
        pipelines: &mut PipelineDirectory<'_>,
    ) -> Result<BTreeSet<String>, ExitCode> {
        let filters = &pipelines.settings.consumer.filter_subjects;
        let subjects = search.subjects(filters, covering).await;
        let subjects = subjects.map_err(search_failure)?;
        pipelines.covered = subjects.covered;
        if subjects.uncovered.is_empty() && covering.is_empty() {
            report(&format!(
                "Stream {} has no message with a selected subject; publish some first.",
                search.stream
            ));
        }
        let with_ids = Vec::from_iter(subjects.uncovered.iter().filter(|subject| has_id(subject)));
        if let Some(example) = with_ids.get(MAX_SUBJECTS_WITH_IDS).filter(|_| self.is_run) {
            let text = format!(
                "{} subjects seem to have ids in them, such as {example}, and each would get a table. Name one table \
                 for all, or choose some with --subject. If you mean it, use jetsink init in place of run",
                with_ids.len()
            );
            return Err(fail(EXIT_CONFIG, &on_one_line(&text)));
        }
        Ok(subjects.uncovered)
    }
}

impl PlannedTables<'_> {
    pub(crate) const fn count(&self) -> usize {
        self.pipelines.new_count()
    }

    /// For a run, which needs no advice about the next steps.
    pub(crate) fn save(&mut self) -> Result<(), ExitCode> {
        self.write_files()?;
        if self.count() > 0 {
            self.pipelines.report_limits()?;
        }
        Ok(())
    }

    fn write_files(&mut self) -> Result<Peak, ExitCode> {
        let (request, pipelines) = (self.request, &mut self.pipelines);
        // The stream may have lost all messages of the subjects that have files.
        if pipelines.files_of(request.stream()).is_empty() {
            pipelines.require_pipeline(UNIT)?;
        }
        let peak = pipelines.write_files(&self.dead_letter_stream, Some(request.given))?;
        let selection = Selection::read(request.path);
        let filters = &pipelines.settings.consumer.filter_subjects;
        selection.add(request.stream(), filters).map_err(|error| {
            fail(
                1,
                &format!("cannot write {}: {error}", selection.path().display()),
            )
        })?;
        Ok(peak)
    }
}

/// The selected subjects that no file covers, if the stream drops a message that no durable wants.
fn subjects_at_risk(
    stream: &StreamConfig,
    filters: &[String],
    covering: &[SubjectPattern],
) -> Vec<SubjectPattern> {
    if stream.retention != "interest" {
        return Vec::new();
    }
    let has_only_own_subjects = stream.sources.is_empty() && stream.subject_transform.is_none();
    let selected = match filters {
        [] if has_only_own_subjects => &stream.subjects,
        filters => filters,
    };
    let mut selected = Vec::from_iter(selected.iter().flat_map(|text| SubjectPattern::parse(text)));
    if selected.is_empty() {
        selected.push(SubjectPattern::everything());
    }
    selected.retain(|subject| !covering.iter().any(|filter| filter.covers(subject)));
    selected
}

fn refuse_interest(stream: &str, subject: &str) -> ExitCode {
    let text = format!(
        "stream {stream} has interest retention, so it would drop the messages of {subject} before a table could \
         store them. Name one table for all subjects, or list the subjects without wildcards in --subject"
    );
    fail(EXIT_CONFIG, &on_one_line(&text))
}

/// The tables of these subjects. Names the subjects that have none.
async fn find_tables(
    search: &TableSearch<'_>,
    subjects: BTreeSet<String>,
    pipelines: &PipelineDirectory<'_>,
) -> Result<Vec<SubjectTable>, TableSearchError> {
    let mut tables = search.tables(subjects).await?;
    let running =
        existing_files::running_parts(&pipelines.existing, search.stream, pipelines.sink());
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

/// Returns the subjects that get a pipeline.
async fn plan(
    search: &TableSearch<'_>,
    tables: Vec<SubjectTable>,
    flags: &PipelineFlags,
    pipelines: &mut PipelineDirectory<'_>,
) -> Result<Vec<String>, ExitCode> {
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
    let mut subjects = Vec::new();
    let mut new = Vec::new();
    let mut copies = Vec::new();
    let mut reported = BTreeSet::new();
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
        // The tables share most of their notes.
        let lines = pipeline.description.iter();
        lines
            .filter(|line| reported.insert((*line).clone()))
            .for_each(|line| report(line));
        pipelines.plan(&table.subject, document)?;
        subjects.push(table.subject.clone());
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
        .map_err(search_failure)?;
    Ok(subjects)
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
