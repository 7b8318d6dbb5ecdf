//! Adds proposed columns or statements to the sections of a sink.

use jetsink_base::text::on_one_line;
use jetsink_message::proposal::column::ProposedColumn;

use super::Document;
use super::section::Section;
use crate::setup::columns::{
    ColumnLine, ColumnLines, LEDGER_PURPOSE, Proposal, ProposedStatements, Setting,
};

impl Document {
    /// A column that is set already wins over the proposed column of its name.
    pub fn add_proposal(&mut self, sink: &str, proposal: &Proposal) {
        let section = self.sink_section(sink);
        for setting in proposal.settings() {
            section.add(setting);
        }
        if let Some(known) = proposal.known_fields(sink) {
            section.add_default(known);
        }
        // TOML allows no section for a table that dotted keys have begun.
        let configured = section.take_map("columns");
        self.begin_columns(sink, &proposal.heading, &proposal.columns);
        for column in configured {
            self.columns_section(sink).add(column);
        }
        self.set_columns(sink, &proposal.completed);
    }

    /// Adds these columns, or replaces those of their names.
    pub fn set_columns(&mut self, sink: &str, columns: &[ProposedColumn]) {
        let section = self.columns_section(sink);
        for column in columns {
            section.add(Setting::of_column(column));
        }
    }

    /// Replaces the table, the key and the columns by statements and their parameters.
    pub fn add_statements(
        &mut self,
        sink: &str,
        proposal: &Proposal,
        statements: &ProposedStatements,
    ) {
        for key in ["table", "key", "columns"] {
            self.sink_section(sink).remove(key);
            let path = format!("sink.{sink}.{key}");
            let flags = &mut self.environment.flags;
            flags.retain(|flag| flag.path != path && !flag.path.starts_with(&format!("{path}.")));
        }
        let strict = Setting::new("strict", true)
            .with_remark("a partial message must not overtake the message that inserts its row");
        self.section("delivery").add_default(strict);

        let section = self.sink_section(sink);
        section.take_map("columns");
        let ledger = Setting::new("ledger", statements.ledger.as_str());
        section.add_default(ledger.with_remark(LEDGER_PURPOSE));
        if !statements.merge_key.is_empty() {
            let merge_key = Setting::new("merge_key", statements.merge_key.clone())
                .with_remark("a late message changes no value of a newer message");
            section.add_default(merge_key);
        }
        section.comment(&format!(
            "With these statements, {}.",
            statements.write.effect()
        ));
        for limit in statements.limits() {
            section.comment(&format!("- {limit}"));
        }
        section.comment(
            "To write a further column, add it to the statements and to the columns below.",
        );
        section.add(statements.sql.clone());
        if let Some(known) = proposal.known_fields(sink) {
            section.add_default(known);
        }
        self.begin_columns(sink, &proposal.heading, &statements.parameters);
    }

    pub fn sink_section(&mut self, sink: &str) -> &mut Section {
        self.section(&format!("sink.{sink}"))
    }

    fn columns_section(&mut self, sink: &str) -> &mut Section {
        self.section(&format!("sink.{sink}.columns"))
    }

    fn begin_columns(&mut self, sink: &str, heading: &str, columns: &ColumnLines) {
        self.may_lack_columns = false;
        let section = self.columns_section(sink);
        section.comment(&on_one_line(heading));
        for line in columns.lines() {
            match line {
                ColumnLine::Column(column) => section.add(Setting::of_column(column)),
                ColumnLine::Disabled(column) => section.comment(&column.to_string()),
                ColumnLine::Comment(comment) => section.comment(comment),
            }
        }
    }
}
