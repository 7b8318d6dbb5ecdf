//! Says how to widen the application's integer columns that are configured for fractions or texts.

use std::collections::BTreeMap;

use jetsink_disposition::Fault;
use jetsink_sinks_sql_text::Grammar;

use super::session::{LedgerContext, LedgerSession};
use crate::dependents::Dependence;
use crate::layout::LayoutColumn;
use crate::widening::NarrowColumn;
use crate::{TableLayout, TableSchema, first_texts};

impl LedgerSession {
    pub(super) async fn add_type_findings(&mut self, context: &LedgerContext) -> Result<(), Fault> {
        if let Some(table) = self.target().cloned() {
            let layout = &context.parameters;
            return self
                .review_table(context, &table.name, &table.schema, layout)
                .await;
        }
        for (name, layout) in self.stored_layouts(context)? {
            if let Some(table) = self.written_tables.schema(&name).cloned() {
                self.review_table(context, &name, &table, &layout).await?;
            }
        }
        Ok(())
    }

    /// Returns the tables of the user's statements, each with the columns that store a parameter,
    /// and the options of that parameter.
    fn stored_layouts(
        &self,
        context: &LedgerContext,
    ) -> Result<BTreeMap<String, TableLayout>, Fault> {
        let (grammar, all) = (context.dialect.grammar, &context.parameters);
        let statements = context.user_statements()?;
        let mut tables = BTreeMap::new();
        for stored in self.written_tables.stored_parameters(&statements, grammar) {
            let layout = tables.entry(stored.table.to_owned());
            let layout = layout.or_insert_with(|| TableLayout {
                columns: Vec::new(),
                ..all.clone()
            });
            let name = &stored.column.name;
            if !layout.names().any(|known| known == name)
                && let Some(statement) = statements.get(stored.statement)
                && let Some(position) = statement.columns.get(stored.placeholder)
                && let Some(parameter) = all.columns.get(*position)
            {
                layout.columns.push(LayoutColumn {
                    name: name.clone(),
                    ..parameter.clone()
                });
            }
        }
        Ok(tables)
    }

    async fn review_table(
        &mut self,
        context: &LedgerContext,
        name: &str,
        table: &TableSchema,
        layout: &TableLayout,
    ) -> Result<(), Fault> {
        let dialect = self.connection.dialect();
        let name_in_sql = (dialect.syntax.table_name)(name);
        let columns = dialect.narrow_columns(name, table, layout).into_iter();
        for mut narrow in columns.filter(NarrowColumn::is_integer) {
            let rows = self.select(&dialect.dependents_query(name, &narrow)).await;
            if rows.is_err() {
                self.connection.roll_back().await?;
            }
            let grant = self.connection.missing_trigger_grant(name).await;
            let hidden = grant.map(Dependence::hidden_without);
            let rows =
                rows.map(|rows| Vec::from_iter(rows.into_iter().map(first_texts).chain(hidden)));
            add_risks_of_ledger(&mut narrow, context);
            let rows = rows.as_deref().ok();
            let finding = dialect.widening_finding(&name_in_sql, table, layout, narrow, rows);
            self.findings.push(finding);
        }
        Ok(())
    }
}

fn add_risks_of_ledger(narrow: &mut NarrowColumn, context: &LedgerContext) {
    let (settings, grammar) = (context.settings.table(), context.dialect.grammar);
    let (column, seen) = (&narrow.column, &mut narrow.finding.seen);
    if settings.has_sql() && grammar == Grammar::Postgres && column.default.is_some() {
        seen.push_str(". If a statement repeats the default in a CAST, change the type there too");
    }
    let mut key = settings
        .key
        .iter()
        .chain(&settings.mapping.ledger.merge_key);
    // The ledger's hash of a key depends on the key's type.
    if key.any(|name| name.eq_ignore_ascii_case(&column.name)) {
        seen.push_str(
            ". With another type, the ledger takes each key for a new one, so an older message that is redriven, restored \
             or repaired would overwrite newer values. First, with the earlier type in columns, redrive or delete the dead \
             letters whose keys are whole numbers",
        );
    }
}
