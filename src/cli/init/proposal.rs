//! `jetsink init --propose-columns`: adds a mirror, or the statements of `--existing-row`, to the
//! file. If the choice does not suit the messages, it prints the command with a better choice.

use std::path::Path;
use std::process::ExitCode;

use crate::base::text::on_one_line;
use crate::base::value::ColumnOptions;
use crate::cli::flags::{CommandLine, Text};
use crate::cli::{EXIT_CONFIG, columns, fail, output};
use crate::config::Settings;
use crate::message::proposal::column::{ColumnSyntax, ProposedColumn};
use crate::operations::columns::{
    ChoiceObstacle, ColumnProposer, DEFAULT_SAMPLE_SIZE, ExistingRow, PartialWrite, Proposal,
    TableMisfit,
};

const FLAG: &str = "existing-row";

/// What the user has asked for.
pub(super) struct ProposalRequest<'a> {
    pub(super) existing_row: Option<ExistingRow>,
    pub(super) command: CommandLine,
    /// The file that `init` will write.
    pub(super) out: &'a Path,
}

impl ProposalRequest<'_> {
    pub(super) fn add_to(&self, text: &mut Text, settings: Settings) -> Result<(), ExitCode> {
        let sink = settings.sink.name();
        let has_key = settings.sink.chosen().record_key().is_some();
        let proposer = ColumnProposer::open(&settings).map(|proposer| {
            proposer
                .mirroring_buckets()
                .with_row_choice(self.existing_row.is_some())
        });
        let proposal = columns::propose(proposer, settings, DEFAULT_SAMPLE_SIZE)?;
        match self.existing_row {
            Some(ExistingRow::Partial(write)) => self.add_statements(text, sink, write, &proposal),
            Some(choice @ ExistingRow::Replace) if !has_key && proposal.key.is_empty() => {
                Err(refuse(choice, &ChoiceObstacle::NoKey))
            }
            Some(ExistingRow::Replace) | None => self.add_mirror(text, sink, &proposal),
        }
    }

    fn add_mirror(&self, text: &mut Text, sink: &str, proposal: &Proposal) -> Result<(), ExitCode> {
        self.require_fit(proposal)?;
        for setting in proposal.settings() {
            output::to_stderr(&format!(
                "With {} = {}: {}.\n",
                setting.key, setting.value, setting.purpose
            ));
        }
        columns::report_notes(proposal);
        if self.existing_row.is_none() && proposal.statements(PartialWrite::Merge).is_ok() {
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
            .statements(write)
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
        text.add_statements(sink, &proposal.heading, &statements);
        Ok(())
    }

    /// A file that cannot run would only stand in the way of the corrected command.
    fn require_fit(&self, proposal: &Proposal) -> Result<(), ExitCode> {
        let Some(misfit) = &proposal.misfit else {
            return Ok(());
        };
        let problem = format!("{misfit}; add --column NAME=EXPRESSION, or choose another --table");
        let mut lines = vec![on_one_line(&problem)];
        if let Some(command) = self.with_probable_fields(misfit) {
            lines.push(advice("If you mean that", &command));
        }
        if proposal.statements(PartialWrite::Update).is_ok() {
            let purpose = "To change only rows that exist, which needs no further value";
            lines.push(advice(purpose, &self.choosing(PartialWrite::Update)));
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
            for (flag, value) in column.print(ColumnSyntax::Flags { key: "" }) {
                command.add(&flag, Some(&value));
            }
        }
        Some(command)
    }

    fn merge_advice(&self) -> String {
        let mut command = self.choosing(PartialWrite::Merge);
        // The file of the mirror will exist, and `init` replaces no file.
        if self.out.as_os_str() != "-" {
            let stem = self.out.with_extension("");
            command.remove("output");
            command.add("output", Some(&format!("{}-merge.toml", stem.display())));
        }
        advice("To keep these values", &command) + "\n"
    }

    fn choosing(&self, write: PartialWrite) -> CommandLine {
        let mut command = self.command.clone();
        command.remove(FLAG);
        command.add(FLAG, Some(ExistingRow::Partial(write).as_str()));
        command
    }
}

fn advice(purpose: &str, command: &CommandLine) -> String {
    format!("{purpose}, {}:\n  {command}", command.instruction())
}

fn refuse(choice: ExistingRow, obstacle: &ChoiceObstacle) -> ExitCode {
    let problem = format!("--{FLAG} {} {obstacle}", choice.as_str());
    fail(EXIT_CONFIG, &on_one_line(&problem))
}
