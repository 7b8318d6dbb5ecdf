//! Names the triggers, constraints and columns that can make the copy of a table differ from its source.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::text::on_one_line;
use crate::cli::init::directory::report;
use crate::config::Settings;
use crate::diagnostics::Finding;
use crate::operations::subject_tables::SubjectTable;
use crate::sinks::ReadBackError;
use crate::sinks::catalog::TableCatalog;

const USE_REPLICA: &str = "For a copy of a database, use --replica: delete any files that this \
    command writes, and repeat it with that flag.";

/// Prints the warnings for the tables that have just got a pipeline.
pub(super) async fn report_differences(
    catalog: &dyn TableCatalog,
    copies: &[SubjectTable],
    is_replica: bool,
) -> Result<(), ReadBackError> {
    let mut warnings = Vec::new();
    let mut cascades = Vec::new();
    for table in copies {
        let triggers = table.features.unavoidable_trigger_warning(&table.name);
        warnings.extend(triggers.map(|finding| finding.text()));
        if is_replica && table.debezium.is_some() && !table.origin.is_mysql {
            let findings = table.features.identity_findings(&table.name);
            warnings.extend(findings.iter().map(Finding::text));
        }
        if table.origin.is_mysql {
            let keys = catalog.cascades(&table.name).await?;
            cascades.extend(
                keys.iter()
                    .map(|key| format!("{} to {}", table.name, key.child)),
            );
        }
    }
    if !cascades.is_empty() {
        warnings.push(format!(
            "MariaDB, MySQL before 9.6, and MySQL with innodb_native_foreign_keys do not publish what a delete \
             cascades to another table. With such a source, the application must change those rows itself: {}",
            cascades.join(", ")
        ));
    }
    warnings.extend(mysql_column_warnings(copies));
    let recommends_replica = !is_replica && !copies.is_empty();
    if recommends_replica {
        warnings.extend(warnings_without_replica(copies));
    }
    for warning in warnings {
        report(&format!("Warning: {warning}"));
    }
    if recommends_replica {
        report(USE_REPLICA);
    }
    let unseen = copies
        .iter()
        .find_map(|table| table.features.unseen_triggers_finding());
    if let Some(finding) = unseen.filter(|_| is_replica) {
        report(&format!("Note: {}", finding.text()));
    }
    Ok(())
}

/// Returns a warning for each kind of MySQL's columns whose values do not always arrive.
fn mysql_column_warnings(copies: &[SubjectTable]) -> Vec<String> {
    let listed = |columns_of: fn(&SubjectTable) -> &[String]| {
        let of_table = |table: &SubjectTable| {
            let columns = columns_of(table).iter();
            Vec::from_iter(columns.map(|column| format!("{}.{column}", table.name)))
        };
        let names: Vec<_> = copies.iter().flat_map(of_table).collect();
        (!names.is_empty()).then(|| on_one_line(&names.join(", ")))
    };
    let warnings = [
        listed(|table| &table.origin.mysql_floats).map(|names| format!(
            "a snapshot keeps only six digits of a FLOAT, so 1234567.9 arrives as 1234570. If the digits matter, make \
             these columns DOUBLE in the copy and then in the source, and reload their tables: {names}"
        )),
        listed(|table| &table.features.invisible_columns).map(|names| format!(
            "a reload sets invisible columns to NULL, unless Debezium has a column.exclude.list: {names}"
        )),
        listed(|table| &table.features.zero_date_columns).map(|names| format!(
            "Debezium turns the date 0000-00-00 into NULL or 1970-01-01, and these columns have it as their \
             default: {names}"
        )),
        listed(|table| &table.features.vector_columns).map(|names| format!(
            "jetsink cannot write MySQL's type vector, so a pipeline waits at its first value. Leave these fields \
             out with remove in the transform: {names}"
        )),
    ];
    warnings.into_iter().flatten().collect()
}

/// Warns that these new pipelines of a replica skip events, which can be the only source of rows.
pub(super) fn report_late_start(copies: &[SubjectTable], settings: &Settings) {
    let start = settings.consumer.start_sequence.filter(|start| *start > 1);
    if let Some(start) = start.filter(|_| !copies.is_empty()) {
        report(&format!(
            "Warning: the new pipelines skip the events before sequence {start}, so their tables lack those rows \
             unless a snapshot follows that sequence. For a new table, repeat this command with the number of its \
             first use (docs/guides/replica.md#a-later-copy)."
        ));
    }
}

fn warnings_without_replica(copies: &[SubjectTable]) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut references = BTreeMap::new();
    for SubjectTable { name, features, .. } in copies {
        if !features.triggers.is_empty() {
            warnings.push(format!(
                "table {name} has triggers that fire a second time in the copy: {}",
                features.triggers.join(", ")
            ));
        }
        if !features.deferrable_constraints.is_empty() {
            warnings.push(format!(
                "table {name} has deferrable constraints, which can refuse a part of a source's transaction: {}",
                features.deferrable_constraints.join(", ")
            ));
        }
        references.insert(
            features.catalog_name.as_str(),
            features.referenced_tables.as_slice(),
        );
    }
    let mut in_cycles: Vec<_> = references.keys().copied().collect();
    in_cycles.retain(|table| is_in_cycle(table, &references));
    if !in_cycles.is_empty() {
        warnings.push(format!(
            "rows can wait for each other, because these tables are in a cycle of foreign keys: {}",
            in_cycles.join(", ")
        ));
    }
    warnings
}

/// Whether a chain of `references` leads from the table back to itself.
fn is_in_cycle(table: &str, references: &BTreeMap<&str, &[String]>) -> bool {
    let mut reached = BTreeSet::new();
    let mut pending = vec![table];
    while let Some(child) = pending.pop() {
        for parent in references.get(child).copied().unwrap_or_default() {
            if reached.insert(parent.as_str()) {
                pending.push(parent);
            }
        }
    }
    reached.contains(table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_that_only_refers_to_a_cycle_is_not_in_it() {
        let tables = [
            ("stores", ["staff".to_owned()], true),
            ("staff", ["stores".to_owned()], true),
            ("folders", ["folders".to_owned()], true),
            ("sales", ["staff".to_owned()], false),
            ("notes", ["unknown".to_owned()], false),
        ];
        let references = tables
            .iter()
            .map(|(name, parents, _)| (*name, parents.as_slice()))
            .collect();
        for (name, _, expected) in &tables {
            assert_eq!(is_in_cycle(name, &references), *expected, "{name}");
        }
    }
}
