//! Proposes the pipeline of one subject.

use std::process::ExitCode;

use super::server_failure;
use crate::base::error::chain;
use crate::cli::flags::{PipelineFlags, Text};
use crate::cli::init::directory::report;
use crate::cli::{EXIT_CONFIG, fail};
use crate::config::Settings;
use crate::nats::Connection;
use crate::operations::columns::{
    ChoiceObstacle, ColumnProposer, DEFAULT_SAMPLE_SIZE, Proposal, SampleError, TableMisfit,
    has_builtin_columns,
};
use crate::operations::subject_tables::SubjectTable;
use crate::sinks::table_features::ReplicaObstacle;
use crate::stages::transform::DebeziumOrigin;

const DEBEZIUM_RULES: &str = r#"[{ decode = "debezium" }]"#;
const WAIT_FOR_PARENTS: &str = r#""24h"  # how long a row waits for the row that it refers to"#;
const REPLICA: &str =
    "true  # the source has already run the triggers and checked the foreign keys";
const FOLLOW_SOURCE: &str = "true  # each field goes into the column of its name, and a field without a column waits for one";
const LISTED_COLUMNS: &str = "false  # only the listed columns are stored";
const FLATTENED_DELETES: &str = "its events are flattened, so a delete (__deleted) would be stored as \
    a row; remove ExtractNewRecordState from Debezium, and publish a new snapshot to an empty stream";

/// The configuration for one subject.
pub(super) struct SubjectPipeline {
    pub(super) text: Text,
    /// Whether it has a key and a ledger, so that it can remove rows.
    pub(super) is_mirror: bool,
}

impl SubjectPipeline {
    /// Prints a line about the subject. `None`: the subject is left out.
    pub(super) async fn propose(
        table: &SubjectTable,
        flags: &PipelineFlags,
        connection: &Connection,
    ) -> Result<Option<Self>, ExitCode> {
        let (subject, is_replica) = (&table.subject, table.is_replica);
        let leave_out = |reason: String| {
            report(&format!("Left out {subject}: {reason}"));
            Ok(None)
        };
        if is_replica && table.origin.is_flattened {
            return leave_out(FLATTENED_DELETES.to_owned());
        }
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
        let section = format!("sink.{}", settings.sink.name());
        // The setting needs the proposed key and ledger, so a value that has loaded is false.
        let follows_source =
            is_replica && table.debezium.is_some() && !text.has_key(&section, "follow_source");
        let proposer = ColumnProposer::open(&settings)
            .map_err(|error| fail(EXIT_CONFIG, &chain(&error)))?
            .following_source(follows_source);
        let proposal = proposer.propose_for(
            table.existing.as_ref(),
            connection,
            &settings,
            DEFAULT_SAMPLE_SIZE,
        );
        let proposal = match proposal.await {
            Ok(proposal) => proposal,
            Err(SampleError::Nats(error)) => return Err(server_failure(error)),
            Err(
                error
                @ (SampleError::Empty(_) | SampleError::NonePasses(_) | SampleError::Table(_)),
            ) => {
                return leave_out(error.to_string());
            }
        };
        if let Some(misfit) = &proposal.misfit {
            return leave_out(misfit.to_string());
        }
        let has_key = !proposal.key.is_empty() || settings.sink_facts().key.is_some();
        if table.debezium.is_some() && !has_key {
            let name = table.name.clone();
            return leave_out(if proposal.missing_key() == ChoiceObstacle::TooManyFields {
                TableMisfit::TooManyFields(name).to_string()
            } else {
                format!("its events do not supply the primary key of table {name}")
            });
        }
        text.add_proposal(settings.sink.name(), &proposal);
        let proposed = text.load()?.settings;
        if table.origin.is_flattened && !recognizes_flattened_deletes(&proposed) {
            return leave_out(FLATTENED_DELETES.to_owned());
        }
        // A replica is meant to overwrite its rows, and they have the time zone of its source.
        if !is_replica && table.existing.is_some() {
            let overwritten =
                proposer.overwritten_rows(&proposal, connection, &proposed, DEFAULT_SAMPLE_SIZE);
            if let Some(rows) = Box::pin(overwritten).await.map_err(server_failure)? {
                return leave_out(rows.to_string());
            }
            if let Some(zone) = Box::pin(ColumnProposer::time_zone(&proposed)).await {
                text.set_default(&section, "time_zone", &zone);
            }
        }
        let is_mirror = has_key && proposal.ledger.is_some();
        if is_replica && is_mirror {
            if let Err(obstacle) = check_replica(table, &proposed, &proposal) {
                return leave_out(obstacle.to_string());
            }
            text.set_default(&section, "replica", REPLICA);
            let value = if proposal.follows_source {
                FOLLOW_SOURCE
            } else {
                LISTED_COLUMNS
            };
            text.set_default(&section, "follow_source", value);
        } else if table.existing.is_some() {
            text.set_default("delivery", "give_up_after", WAIT_FOR_PARENTS);
        }
        report_proposal(table, &proposal);
        Ok(Some(Self { text, is_mirror }))
    }
}

/// Whether the table stores the field that marks a flattened delete, or the user has defined
/// which messages are deletes.
fn recognizes_flattened_deletes(settings: &Settings) -> bool {
    let columns = settings.sink.table_outline().unwrap_or_default().values;
    let mut values = columns.iter().map(|(_, value)| value.to_string());
    values.any(|value| value.contains(DebeziumOrigin::DELETED_FIELD))
        || settings
            .sink_facts()
            .keys_reading_body
            .iter()
            .any(|key| key == "delete_when")
        || settings.gate.transform.makes_deletes()
}

fn check_replica(
    table: &SubjectTable,
    settings: &Settings,
    proposal: &Proposal,
) -> Result<(), ReplicaObstacle> {
    let outline = settings.sink.table_outline().unwrap_or_default();
    let columns: Vec<_> = outline
        .values
        .iter()
        .map(|(name, _)| name)
        .chain(&proposal.supplied_columns)
        .map(String::as_str)
        .collect();
    table.features.check_replica(&table.name, &columns)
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
    for note in proposal.notes.iter().chain(&proposal.own_columns_note()) {
        report(&format!("Note: {note}"));
    }
    if let Some(erased) = &proposal.erased {
        report(&format!(
            "Warning: {erased}. To keep the values, write this file with --subject, --propose-columns and --existing-row merge"
        ));
    }
}
