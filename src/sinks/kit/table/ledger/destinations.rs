//! Lists the tables into which a sink writes, with or without the setting `sql`.

use std::collections::BTreeMap;

use crate::sinks::kit::table::{TableLayout, TableSettings};
use crate::sinks::sql_text::{Grammar, WrittenStatement};

impl TableSettings {
    /// Returns the name and the columns of each table. With `sql`, the columns are the parameters,
    /// and the third part has the statements that begin with an insert into the table, or its update.
    pub(in crate::sinks) fn written_tables(
        &self,
        stream: &str,
        grammar: Grammar,
    ) -> Vec<(String, TableLayout, Option<String>)> {
        let layout_of = |settings: &Self| TableLayout::new(settings).into_parameters();
        if !self.has_sql() {
            let tables = self.each_table(stream).into_iter();
            return Vec::from_iter(tables.map(|one| (one.table.clone(), layout_of(&one), None)));
        }
        let mut statements = BTreeMap::<_, Vec<_>>::new();
        for setting in &self.mapping.ledger.sql {
            if let Some(name) = WrittenStatement::new(setting.text(), grammar).table(grammar) {
                statements.entry(name).or_default().push(setting.text());
            }
        }
        let tables = statements.into_iter();
        Vec::from_iter(tables.map(|(name, sql)| (name, layout_of(self), Some(sql.join("\n")))))
    }
}
