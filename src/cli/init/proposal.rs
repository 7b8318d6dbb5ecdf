//! `--propose-columns`, of `jetsink init` and `jetsink run`: adds a mirror, or the statements of
//! `--existing-row`, to the file. If the choice does not suit the messages, it prints the command with
//! a better choice.

use std::path::Path;
use std::process::ExitCode;

use clap::Args;
use jetsink_base::text::{counted, on_one_line};
use jetsink_base::value::ColumnOptions;
use jetsink_config::Settings;
use jetsink_diagnostics::{Code, Finding, Level};
use jetsink_message::proposal::column::{ColumnSyntax, ProposedColumn};
use jetsink_operations::setup::columns::{
    ChoiceObstacle, ColumnProposer, DEFAULT_SAMPLE_SIZE, ExistingRow, ExplicitNull, PartialWrite,
    Proposal, ProposalTrial, ProposedStatements, TableMisfit,
};
use jetsink_operations::setup::flags::given::{FurtherFlags, GivenFlags};
use jetsink_operations::setup::flags::{Document, Draft};

use crate::flags::{CommandLine, DocumentChecks as _, EXIT_USAGE};
use crate::{EXIT_CONFIG, columns, fail, one_of, output};

const FLAG: &str = "existing-row";
const NULL_FLAG: &str = "null-clears";

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct ExistingRowFlag {
    /// With --propose-columns: what a message does to the row with its key. replace overwrites the
    /// whole row, merge changes only the columns for which the message has a field, and keep changes
    /// nothing; these three insert a missing row. update is like merge, but waits 30 s for a missing
    /// row, and then makes a dead letter. Not set: like replace, but a message that would erase a
    /// value by lacking its field becomes a dead letter
    #[arg(id = "existing_row", long = FLAG, value_name = "CHOICE", requires = "propose_columns")]
    #[arg(value_parser = one_of(ExistingRow::ALL, ExistingRow::as_str), hide_possible_values = true)]
    pub(crate) choice: Option<ExistingRow>,
    /// With --existing-row merge or update: a field that is null clears its column. With
    /// --null-clears=false, it keeps the value, as an absent field does
    #[arg(long = NULL_FLAG, value_name = "BOOL", hide_possible_values = true, requires = "existing_row")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    null_clears: Option<bool>,
}

impl ExistingRowFlag {
    /// `None` unless the user has said what a null means.
    const fn chosen_null(self) -> Option<ExplicitNull> {
        match self.null_clears {
            Some(true) => Some(ExplicitNull::Clears),
            Some(false) => Some(ExplicitNull::Keeps),
            None => None,
        }
    }

    fn null(self) -> ExplicitNull {
        self.chosen_null().unwrap_or(ExplicitNull::Clears)
    }

    /// This flag together with the others of this process, which describe `draft`.
    pub(crate) fn with_flags_of(self, draft: &Draft) -> GivenFlags {
        let command = CommandLine::of_process();
        let since = command
            .word_of("since")
            .filter(|_| draft.has_moving_start());
        let further = FurtherFlags {
            existing_row: self.choice,
            null: self.chosen_null(),
            moving_start: since.map(str::to_owned),
            names_dead_letter: command.word_of("dead-letter").is_some(),
        };
        GivenFlags::new(draft, further)
    }

    pub(crate) fn refuse_for_pattern(self) -> Result<(), ExitCode> {
        let text = "--existing-row is for one table; name it with --table, and its messages with --subject";
        self.choice.map_or(Ok(()), |_| Err(fail(EXIT_USAGE, text)))
    }

    /// Refuses `--null-clears` beside a choice to which it would make no difference.
    pub(crate) fn check(self) -> Result<(), ExitCode> {
        let cause = match self.choice.filter(|_| self.null_clears.is_some()) {
            Some(ExistingRow::Replace) => "with replace, a null clears its column anyway",
            Some(ExistingRow::Partial(PartialWrite::Keep)) => "keep changes no existing row",
            Some(ExistingRow::Partial(PartialWrite::Merge | PartialWrite::Update)) | None => {
                return Ok(());
            }
        };
        let text = format!("--{NULL_FLAG} is for merge and update; {cause}");
        Err(fail(EXIT_USAGE, &text))
    }
}

/// What the user has asked for.
pub(crate) struct ProposalRequest<'a> {
    pub(crate) existing_row: ExistingRowFlag,
    pub(crate) given: &'a GivenFlags,
    pub(crate) command: CommandLine,
    /// The file that the command will write.
    pub(crate) out: &'a Path,
    /// Whether a person will be asked about the proposal.
    pub(crate) will_ask: bool,
}

impl ProposalRequest<'_> {
    /// Returns the document of the file, and the proposal that it has.
    pub(crate) fn propose(&self, draft: &Draft) -> Result<(Document, Proposal), ExitCode> {
        let settings = draft.for_run().load()?.settings;
        let sink = settings.sink.name();
        let has_key = settings.sink_facts().key.is_some();
        let proposer = ColumnProposer::open(&settings).map(|proposer| {
            proposer
                .mirroring_buckets()
                .with_row_choice(self.existing_row.choice.is_some())
                .needing_table(self.existing_row.choice.is_some() || self.command.is_run())
        });
        let proposal = columns::propose(proposer, &settings, DEFAULT_SAMPLE_SIZE)?;
        self.refuse_nested_row(&proposal)?;
        let statements = match self.existing_row.choice {
            Some(ExistingRow::Partial(write)) => Some(self.statements(write, &proposal)?),
            Some(choice @ ExistingRow::Replace) if !has_key && proposal.key.is_empty() => {
                return Err(refuse(choice, &proposal.missing_key()));
            }
            Some(ExistingRow::Replace) | None => {
                self.require_mirror(&proposal)?;
                None
            }
        };
        let with_proposal = |mut document: Document| {
            match &statements {
                Some(statements) => document.add_statements(sink, &proposal, statements),
                None => document.add_proposal(sink, &proposal),
            }
            document
        };
        let proposed = with_proposal(draft.for_run()).load()?.settings;
        let trial = columns::try_proposal(&proposal, &settings, &proposed, DEFAULT_SAMPLE_SIZE)?;
        refuse_unfit_values(&trial)?;
        if self.existing_row.choice.is_none() {
            columns::refuse_overwrites(&trial)?;
        }
        match &statements {
            Some(statements) => describe_statements(statements, &proposal),
            None => self.describe_mirror(&proposal),
        }
        note_added_columns(&proposal, &settings, self.will_ask);
        columns::warn(trial.describe_refusals());
        self.report_findings(&trial.findings, &proposal, &proposed);
        let mut document = with_proposal(draft.for_file());
        self.given.record_in(&mut document);
        if let Some(zone) = trial.time_zone {
            document.sink_section(sink).add_default(zone);
        }
        Ok((document, proposal))
    }

    /// Stops if the rows are in a nested object, and prints a command for each object that can have them.
    fn refuse_nested_row(&self, proposal: &Proposal) -> Result<(), ExitCode> {
        let Some(
            misfit @ TableMisfit::NestedRow {
                objects, messages, ..
            },
        ) = &proposal.misfit
        else {
            return Ok(());
        };
        let mut lines = vec![format!("{}.", on_one_line(&misfit.to_string()))];
        for object in objects {
            let mut command = self.command.clone();
            object
                .columns
                .iter()
                .for_each(|column| add_column(&mut command, column));
            lines.push(command.advice(&format!(
                "To store {}, which has the key in {} of {}",
                on_one_line(&object.path),
                object.messages,
                counted(*messages, "sampled message")
            )));
        }
        lines.push("Otherwise name the key's value yourself, as in --column id=payload.id, or choose another --key.".to_owned());
        Err(fail(EXIT_CONFIG, &lines.join("\n")))
    }

    /// Prints the SQL that gives the table jetsink's own columns. Before a question, it also prints the
    /// warnings that the run would give only after the answer.
    fn report_findings(&self, findings: &[Finding], proposal: &Proposal, proposed: &Settings) {
        let warnings = findings
            .iter()
            .filter(|finding| finding.level == Level::Warning);
        let mut warnings: Vec<_> = warnings
            .filter(|finding| finding.code == Code::SinkTable)
            .collect();
        if let Some(note) = proposal.own_columns_note() {
            match warnings.pop() {
                Some(problem) => {
                    output::to_stderr(&format!("Before the first run: {}\n", problem.text()))
                }
                None => columns::note(&note),
            }
        }
        if self.will_ask {
            let texts = warnings.into_iter().map(Finding::text);
            texts
                .chain(proposed.warnings.clone())
                .for_each(|text| columns::warn(Some(text)));
        }
    }

    fn require_mirror(&self, proposal: &Proposal) -> Result<(), ExitCode> {
        self.require_fit(proposal)?;
        let can_merge = self.can_write(proposal, PartialWrite::Merge);
        // `init` only warns, because its user can still read the file before any row changes.
        if let Some(erased) = proposal.erased.as_ref().filter(|_| self.command.is_run()) {
            let mut lines = vec![on_one_line(&erased.to_string())];
            if can_merge {
                lines.push(
                    self.choosing(ExistingRow::Partial(PartialWrite::Merge))
                        .advice("To keep these values"),
                );
            }
            lines.push(
                self.choosing(ExistingRow::Replace)
                    .advice("To replace the rows anyway"),
            );
            return Err(fail(EXIT_CONFIG, &lines.join("\n")));
        }
        Ok(())
    }

    fn describe_mirror(&self, proposal: &Proposal) {
        for setting in proposal.settings() {
            let (assignment, purpose) = (setting.assignment(), setting.remark.unwrap_or_default());
            output::to_stderr(&format!("With {assignment}: {purpose}.\n"));
        }
        columns::report_notes(proposal);
        if self.existing_row.choice.is_none() && self.can_write(proposal, PartialWrite::Merge) {
            output::to_stderr(&match proposal.erased {
                Some(_) => self.merge_advice(),
                None => format!("To treat existing rows in another way, add --{FLAG}.\n"),
            });
        }
    }

    fn statements(
        &self,
        write: PartialWrite,
        proposal: &Proposal,
    ) -> Result<ProposedStatements, ExitCode> {
        let choice = ExistingRow::Partial(write);
        let statements = proposal
            .statements(write, self.existing_row.null())
            .map_err(|obstacle| refuse(choice, &obstacle))?;
        // Only an insert needs the table's other columns.
        if write != PartialWrite::Update {
            self.require_fit(proposal)?;
        }
        Ok(statements)
    }

    fn can_write(&self, proposal: &Proposal, write: PartialWrite) -> bool {
        proposal.statements(write, self.existing_row.null()).is_ok()
    }

    /// A file that cannot run would only stand in the way of the corrected command.
    fn require_fit(&self, proposal: &Proposal) -> Result<(), ExitCode> {
        let Some(misfit) = &proposal.misfit else {
            return Ok(());
        };
        let problem = format!("{misfit}; add --column NAME=EXPRESSION, or choose another --table");
        let mut lines = vec![on_one_line(&problem)];
        lines.extend(self.insert_advice(misfit));
        if self.can_write(proposal, PartialWrite::Update) {
            let purpose = "To change only rows that exist, which needs no further value";
            lines.push(
                self.choosing(ExistingRow::Partial(PartialWrite::Update))
                    .advice(purpose),
            );
        }
        Err(fail(EXIT_CONFIG, &lines.join("\n")))
    }

    /// The command with a value for each required column. The user fills in those that are not evident.
    fn insert_advice(&self, misfit: &TableMisfit) -> Option<String> {
        let TableMisfit::Unsupplied { columns, .. } = misfit else {
            return None;
        };
        let mut command = self.command.clone();
        for column in columns {
            let field = column.probable_field().unwrap_or("payload.FIELD");
            let column = ProposedColumn::new(&column.name, field, ColumnOptions::default());
            add_column(&mut command, &column);
        }
        let evident = columns
            .iter()
            .filter_map(|column| column.probable_field())
            .count();
        match evident {
            0 => None,
            _ if evident == columns.len() => Some(command.advice("If you mean that")),
            _ => Some(command.advice("To insert rows, with the name of a field for each FIELD")),
        }
    }

    /// The file of this command will exist, and no proposal replaces a file.
    fn merge_advice(&self) -> String {
        let mut command = self.choosing(ExistingRow::Partial(PartialWrite::Merge));
        if self.out.as_os_str() != "-" {
            let stem = self.out.with_extension("");
            command.set("output", &format!("{}-merge.toml", stem.display()));
        }
        command.advice("To keep these values") + "\n"
    }

    fn choosing(&self, choice: ExistingRow) -> CommandLine {
        let mut command = self.command.clone();
        command.set(FLAG, choice.as_str());
        command
    }
}

fn describe_statements(statements: &ProposedStatements, proposal: &Proposal) {
    let write = statements.write;
    output::to_stderr(&format!(
        "With --{FLAG} {} and the key {}: {}.\nThe file has the SQL and its limits.\n",
        ExistingRow::Partial(write).as_str(),
        on_one_line(&statements.key.join(", ")),
        write.effect()
    ));
    let notes = proposal.notes.iter().chain(&statements.notes);
    notes.for_each(|note| columns::note(note));
}

/// Stops if the table would take none of the sampled messages.
fn refuse_unfit_values(trial: &ProposalTrial) -> Result<(), ExitCode> {
    let Some(refusals) = trial
        .describe_refusals()
        .filter(|_| trial.refuses_everything())
    else {
        return Ok(());
    };
    let text = format!(
        "{}.\nGive such a column another value with --column NAME=EXPRESSION, or change its type in the table. To leave \
         it out, remove its field with --set 'transform.rules=[{{ remove = [\"payload.FIELD\"] }}]' \
         --set dead_letter.include_payload=true",
        on_one_line(&refusals)
    );
    Err(fail(EXIT_CONFIG, &text))
}

/// Users can take `--column` for a selection.
fn note_added_columns(proposal: &Proposal, settings: &Settings, will_ask: bool) {
    let configured = settings.sink.table_outline().unwrap_or_default();
    if !proposal.adds_fields_to(&configured) {
        return;
    }
    let selection = match proposal.table {
        _ if will_ask => "answer e, and delete the other lines",
        Some(_) => "save the file with jetsink init, and delete the other lines",
        None => "give each a type, and leave out --propose-columns",
    };
    columns::note(&format!(
        "--column adds to the proposal, which also stores other fields; to store only the named fields, {selection}"
    ));
}

fn add_column(command: &mut CommandLine, column: &ProposedColumn) {
    for (flag, value) in column.print(ColumnSyntax::Flags { key: "" }) {
        command.add(&flag, Some(&value));
    }
}

fn refuse(choice: ExistingRow, obstacle: &ChoiceObstacle) -> ExitCode {
    let problem = format!("--{FLAG} {} {obstacle}", choice.as_str());
    fail(EXIT_CONFIG, &on_one_line(&problem))
}
