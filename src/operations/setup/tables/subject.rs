//! Proposes the pipeline of one subject.

use jetsink_config::{ConfigError, Settings};
use jetsink_nats::{Connection, NatsError};
use jetsink_sinks_contract::sql::features::ReplicaObstacle;
use jetsink_stages::transform::DebeziumOrigin;

use crate::setup::columns::{
    ChoiceObstacle, ColumnProposer, DEFAULT_SAMPLE_SIZE, Proposal, SampleError, Setting,
    TableMisfit, UnsuitableConfiguration, has_builtin_columns,
};
use crate::setup::flags::Document;
use crate::subject_tables::SubjectTable;

const WAIT_FOR_PARENTS: &str = "how long a row waits for the row that it refers to";
const REPLICA: &str = "the source has already run the triggers and checked the foreign keys";
const FOLLOW_SOURCE: &str =
    "each field goes into the column of its name, and a field without a column waits for one";
const LISTED_COLUMNS: &str = "only the listed columns are stored";
const FLATTENED_DELETES: &str = "its events are flattened, so a delete (__deleted) would be stored as \
    a row; remove ExtractNewRecordState from Debezium, and publish a new snapshot to an empty stream";

/// What jetsink has proposed for one subject.
pub struct SubjectPipeline {
    /// The lines that tell the user about it.
    pub description: Vec<String>,
    /// Whether it has a key and a ledger, so that it can remove rows.
    pub is_mirror: bool,
}

/// Why a subject gets no pipeline.
#[derive(Debug, thiserror::Error)]
pub enum SubjectError {
    /// The other subjects can still get theirs.
    #[error("{0}")]
    LeftOut(String),
    #[error(transparent)]
    Invalid(#[from] ConfigError),
    #[error(transparent)]
    Unsuitable(#[from] UnsuitableConfiguration),
    #[error(transparent)]
    Server(#[from] NatsError),
}

impl SubjectPipeline {
    /// Adds the proposal to the `document` of the subject's flags.
    pub async fn propose(
        table: &SubjectTable,
        document: &mut Document,
        connection: &Connection,
    ) -> Result<Self, SubjectError> {
        let (subject, is_replica) = (&table.subject, table.is_replica);
        let leave_out = |reason: String| Err(SubjectError::LeftOut(reason));
        if is_replica && table.origin.is_flattened {
            return leave_out(FLATTENED_DELETES.to_owned());
        }
        if table.debezium.is_some() {
            let rule = toml::Table::from_iter([("decode".to_owned(), "debezium".into())]);
            document
                .section("transform")
                .add_default(Setting::new("rules", vec![rule]));
        } else if table.existing.as_ref().is_some_and(has_builtin_columns) {
            return Ok(Self {
                description: vec![format!("{subject}: table {}", table.name)],
                is_mirror: false,
            });
        }
        let settings = document.check()?.settings;
        let is_decoded = settings
            .gate
            .transform
            .debezium_subjects()
            .any(|rule| rule.matches(subject));
        if table.debezium.is_some() && !is_decoded {
            return leave_out("its rule in transform.rules needs decode = \"debezium\"".to_owned());
        }
        let sink = settings.sink.name();
        // The setting needs the proposed key and ledger, so a value that has loaded is false.
        let follows_source = is_replica
            && table.debezium.is_some()
            && !document.sink_section(sink).has("follow_source");
        let proposer = ColumnProposer::open(&settings)?.following_source(follows_source);
        let proposal = proposer.propose_for(
            table.existing.as_ref(),
            connection,
            &settings,
            DEFAULT_SAMPLE_SIZE,
        );
        let proposal = match proposal.await {
            Ok(proposal) => proposal,
            Err(SampleError::Nats(error)) => return Err(error.into()),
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
        document.add_proposal(sink, &proposal);
        let proposed = document.check()?.settings;
        if table.origin.is_flattened && !recognizes_flattened_deletes(&proposed) {
            return leave_out(FLATTENED_DELETES.to_owned());
        }
        // A replica is meant to overwrite its rows, and they have the time zone of its source.
        if !is_replica && table.existing.is_some() {
            let overwritten =
                proposer.overwritten_rows(&proposal, connection, &proposed, DEFAULT_SAMPLE_SIZE);
            if let Some(rows) = Box::pin(overwritten).await? {
                return leave_out(rows.to_string());
            }
            if let Some(zone) = Box::pin(ColumnProposer::time_zone(&proposed)).await {
                document.sink_section(sink).add_default(zone);
            }
        }
        let is_mirror = has_key && proposal.ledger.is_some();
        if is_replica && is_mirror {
            if let Err(obstacle) = check_replica(table, &proposed, &proposal) {
                return leave_out(obstacle.to_string());
            }
            let section = document.sink_section(sink);
            section.add_default(Setting::new("replica", true).with_remark(REPLICA));
            let remark = if proposal.follows_source {
                FOLLOW_SOURCE
            } else {
                LISTED_COLUMNS
            };
            let follows = Setting::new("follow_source", proposal.follows_source);
            section.add_default(follows.with_remark(remark));
        } else if table.existing.is_some() {
            let wait = Setting::new("give_up_after", "24h").with_remark(WAIT_FOR_PARENTS);
            document.section("delivery").add_default(wait);
        }
        Ok(Self {
            description: describe(table, &proposal),
            is_mirror,
        })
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

fn describe(table: &SubjectTable, proposal: &Proposal) -> Vec<String> {
    let kind = if table.existing.is_some() {
        "table"
    } else {
        "new table"
    };
    let mut line = format!("{}: {kind} {}", table.subject, table.name);
    if !proposal.key.is_empty() {
        line += &format!(", with the key {}", proposal.key.join(", "));
    }
    let mut lines = vec![line];
    for note in proposal.notes.iter().chain(&proposal.own_columns_note()) {
        lines.push(format!("Note: {note}"));
    }
    if let Some(erased) = &proposal.erased {
        lines.push(format!(
            "Warning: {erased}. To keep the values, write this file with --subject, --propose-columns and --existing-row merge"
        ));
    }
    lines
}
