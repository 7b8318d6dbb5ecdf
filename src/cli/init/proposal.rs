//! `--propose-columns`, of `jetsink init` and `jetsink run`: adds a mirror, or the statements of
//! `--existing-row`, to the file. If the choice does not suit the messages, it prints the command with
//! a better choice.

use std::path::Path;
use std::process::ExitCode;

use clap::Args;

use crate::base::text::on_one_line;
use crate::base::value::ColumnOptions;
use crate::cli::flags::{CommandLine, Draft, EXIT_USAGE, Text};
use crate::cli::{EXIT_CONFIG, block_on, columns, fail, one_of, output};
use crate::diagnostics::{Code, Level};
use crate::message::proposal::column::{ColumnSyntax, ProposedColumn};
use crate::operations::columns::{
    ChoiceObstacle, ColumnProposer, DEFAULT_SAMPLE_SIZE, ExistingRow, ExplicitNull, PartialWrite,
    Proposal, TableMisfit,
};
use crate::pipeline::check_sink;

const FLAG: &str = "existing-row";
const NULL_FLAG: &str = "null-clears";

#[derive(Clone, Copy, Debug, Args)]
pub(in crate::cli) struct ExistingRowFlag {
    /// With --propose-columns: what a message does to the row with its key. replace, the default,
    /// overwrites the whole row, merge changes only the columns for which the message has a value, and
    /// keep changes nothing; these three insert a missing row. update is like merge, but waits 30 s
    /// for a missing row, and then makes a dead letter
    #[arg(id = "existing_row", long = FLAG, value_name = "CHOICE", requires = "propose_columns")]
    #[arg(value_parser = one_of(ExistingRow::ALL, ExistingRow::as_str), hide_possible_values = true)]
    pub(in crate::cli) choice: Option<ExistingRow>,
    /// With --existing-row merge or update: a field that is null clears its column, and only an
    /// absent field keeps the value
    #[arg(long = NULL_FLAG, requires = "existing_row")]
    null_clears: bool,
}

impl ExistingRowFlag {
    pub(in crate::cli) const fn null(self) -> ExplicitNull {
        if self.null_clears {
            ExplicitNull::Clears
        } else {
            ExplicitNull::Keeps
        }
    }

    /// Refuses `--null-clears` beside a choice to which it would make no difference.
    pub(in crate::cli) fn check(self) -> Result<(), ExitCode> {
        let cause = match self.choice.filter(|_| self.null_clears) {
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
pub(in crate::cli) struct ProposalRequest<'a> {
    pub(in crate::cli) existing_row: ExistingRowFlag,
    pub(in crate::cli) command: CommandLine,
    /// The file that the command will write.
    pub(in crate::cli) out: &'a Path,
}

impl ProposalRequest<'_> {
    /// Returns the text of the file, and the proposal that it has.
    pub(in crate::cli) fn propose(&self, draft: &Draft) -> Result<(Text, Proposal), ExitCode> {
        let settings = draft.for_run().load()?.settings;
        let sink = settings.sink.name();
        let has_key = settings.sink.chosen().record_key().is_some();
        let proposer = ColumnProposer::open(&settings).map(|proposer| {
            proposer
                .mirroring_buckets()
                .with_row_choice(self.existing_row.choice.is_some())
                .needing_table(self.existing_row.choice.is_some() || self.command.is_run())
        });
        let proposal = columns::propose(proposer, &settings, DEFAULT_SAMPLE_SIZE)?;
        self.refuse_nested_row(&proposal)?;
        let mut text = draft.for_file();
        match self.existing_row.choice {
            Some(ExistingRow::Partial(write)) => {
                self.add_statements(&mut text, sink, write, &proposal)?
            }
            Some(choice @ ExistingRow::Replace) if !has_key && proposal.key.is_empty() => {
                return Err(refuse(choice, &proposal.missing_key()));
            }
            Some(ExistingRow::Replace) | None => self.add_mirror(&mut text, sink, &proposal)?,
        }
        if let Some(note) = proposal.own_columns_note() {
            report_missing_sql(draft, sink, &proposal, &note)?;
        }
        Ok((text, proposal))
    }

    /// Stops if the rows are in a nested object, and prints the command that reads them there.
    fn refuse_nested_row(&self, proposal: &Proposal) -> Result<(), ExitCode> {
        let Some(misfit @ TableMisfit::NestedRow { columns, .. }) = &proposal.misfit else {
            return Ok(());
        };
        let mut command = self.command.clone();
        columns
            .iter()
            .for_each(|column| add_column(&mut command, column));
        let text = format!(
            "{}.\n{}\nOtherwise name the key's value yourself, as in --column id=payload.id, or choose another --key.",
            on_one_line(&misfit.to_string()),
            command.advice("To store that object")
        );
        Err(fail(EXIT_CONFIG, &text))
    }

    fn add_mirror(&self, text: &mut Text, sink: &str, proposal: &Proposal) -> Result<(), ExitCode> {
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
        for setting in proposal.settings() {
            output::to_stderr(&format!(
                "With {} = {}: {}.\n",
                setting.key, setting.value, setting.purpose
            ));
        }
        columns::report_notes(proposal);
        if self.existing_row.choice.is_none() && can_merge {
            output::to_stderr(&match proposal.erased {
                Some(_) => self.merge_advice(),
                None => format!("To treat existing rows in another way, add --{FLAG}.\n"),
            });
        }
        text.add_proposal(sink, proposal);
        Ok(())
    }

    fn add_statements(
        &self,
        text: &mut Text,
        sink: &str,
        write: PartialWrite,
        proposal: &Proposal,
    ) -> Result<(), ExitCode> {
        let choice = ExistingRow::Partial(write);
        let statements = proposal
            .statements(write, self.existing_row.null())
            .map_err(|obstacle| refuse(choice, &obstacle))?;
        // Only an insert needs the table's other columns.
        if write != PartialWrite::Update {
            self.require_fit(proposal)?;
        }
        output::to_stderr(&format!(
            "With --{FLAG} {} and the key {}: {}.\nThe file has the SQL and its limits.\n",
            choice.as_str(),
            on_one_line(&statements.key.join(", ")),
            write.effect()
        ));
        let notes = proposal.notes.iter().chain(&statements.notes);
        notes.for_each(|note| columns::note(note));
        if write != PartialWrite::Keep && self.existing_row.null() == ExplicitNull::Keeps {
            self.warn_of_ignored_nulls(&proposal.nulled_columns);
        }
        text.add_statements(sink, &proposal.heading, &statements);
        Ok(())
    }

    fn can_write(&self, proposal: &Proposal, write: PartialWrite) -> bool {
        proposal.statements(write, self.existing_row.null()).is_ok()
    }

    /// Some publishers send null for "unchanged", so only the user can decide.
    fn warn_of_ignored_nulls(&self, columns: &[String]) {
        if columns.is_empty() {
            return;
        }
        let mut command = self.command.clone();
        command.add(NULL_FLAG, None);
        output::to_stderr(&format!(
            "Warning: some messages have null where an earlier message of their key has a value. A null counts as \
             a missing value, so these columns keep their old values: {}\n{}\n",
            on_one_line(&columns.join(", ")),
            self.with_other_file(command, "nulls")
                .advice("To let a null clear them")
        ));
    }

    /// A file that cannot run would only stand in the way of the corrected command.
    fn require_fit(&self, proposal: &Proposal) -> Result<(), ExitCode> {
        let Some(misfit) = &proposal.misfit else {
            return Ok(());
        };
        let problem = format!("{misfit}; add --column NAME=EXPRESSION, or choose another --table");
        let mut lines = vec![on_one_line(&problem)];
        if let Some(command) = self.with_probable_fields(misfit) {
            lines.push(command.advice("If you mean that"));
        }
        if self.can_write(proposal, PartialWrite::Update) {
            let purpose = "To change only rows that exist, which needs no further value";
            lines.push(
                self.choosing(ExistingRow::Partial(PartialWrite::Update))
                    .advice(purpose),
            );
        }
        Err(fail(EXIT_CONFIG, &lines.join("\n")))
    }

    /// The command with a field for each required column, if each has one that is probably meant.
    fn with_probable_fields(&self, misfit: &TableMisfit) -> Option<CommandLine> {
        let TableMisfit::Unsupplied { columns, .. } = misfit else {
            return None;
        };
        let mut command = self.command.clone();
        for column in columns {
            let field = column.probable_field()?;
            let column = ProposedColumn::new(&column.name, field, ColumnOptions::default());
            add_column(&mut command, &column);
        }
        Some(command)
    }

    fn merge_advice(&self) -> String {
        let command = self.choosing(ExistingRow::Partial(PartialWrite::Merge));
        self.with_other_file(command, "merge")
            .advice("To keep these values")
            + "\n"
    }

    /// The file of this command will exist, and no proposal replaces a file.
    fn with_other_file(&self, mut command: CommandLine, suffix: &str) -> CommandLine {
        if self.out.as_os_str() != "-" {
            let stem = self.out.with_extension("");
            command.set("output", &format!("{}-{suffix}.toml", stem.display()));
        }
        command
    }

    fn choosing(&self, choice: ExistingRow) -> CommandLine {
        let mut command = self.command.clone();
        command.set(FLAG, choice.as_str());
        command
    }
}

/// Prints the SQL that gives the table jetsink's own columns, or else the `note` about it.
fn report_missing_sql(
    draft: &Draft,
    sink: &str,
    proposal: &Proposal,
    note: &str,
) -> Result<(), ExitCode> {
    let mut text = draft.for_run();
    text.add_proposal(sink, proposal);
    let settings = text.load()?.settings;
    let findings = block_on(Box::pin(check_sink(&settings)))?
        .destination
        .findings;
    let mut problems = findings
        .iter()
        .filter(|finding| finding.code == Code::SinkTable && finding.level == Level::Warning);
    match problems.next_back() {
        Some(problem) => output::to_stderr(&format!("Before the first run: {}\n", problem.text())),
        None => columns::note(note),
    }
    Ok(())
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
