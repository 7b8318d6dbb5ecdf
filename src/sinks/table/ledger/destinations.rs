//! Lists the tables into which a sink writes, with or without the setting `sql`.

use std::collections::{BTreeMap, BTreeSet};

use jetsink_sinks_sql_text::Grammar;

use super::statements::Statement;
use crate::{TableLayout, TableSettings};

impl TableSettings {
    /// Returns the name and the columns of each table. With `sql`, the columns are the parameters,
    /// and the third part has the statements that store one of them in the table.
    pub fn written_tables(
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
        let parameters = layout_of(self);
        for (index, setting) in self.mapping.ledger.sql.iter().enumerate() {
            let parsed = Statement::of_user(index, setting, &parameters, grammar);
            let stores = parsed.iter().flat_map(|one| grammar.stores(&one.text));
            for table in BTreeSet::from_iter(stores.map(|store| store.table)) {
                statements.entry(table).or_default().push(setting.text());
            }
        }
        let tables = statements.into_iter();
        Vec::from_iter(tables.map(|(name, sql)| (name, layout_of(self), Some(sql.join("\n")))))
    }
}
