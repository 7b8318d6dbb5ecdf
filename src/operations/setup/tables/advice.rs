//! Names the triggers, constraints and columns that can make the copy of a table differ from its source.

use jetsink_base::text::on_one_line;
use jetsink_config::Settings;
use jetsink_sinks_contract::ReadBackError;
use jetsink_sinks_contract::sql::catalog::TableCatalog;

use crate::subject_tables::SubjectTable;

/// Returns the warnings and notes for the tables that have just got a pipeline.
pub async fn differences(
    catalog: &dyn TableCatalog,
    copies: &[SubjectTable],
) -> Result<Vec<String>, ReadBackError> {
    let mut warnings = Vec::new();
    let mut cascades = Vec::new();
    for table in copies {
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
    let mut lines = Vec::from_iter(warnings.iter().map(|text| format!("Warning: {text}")));
    let unseen = copies
        .iter()
        .filter(|table| table.is_replica)
        .find_map(|table| table.features.unseen_triggers_finding());
    lines.extend(unseen.map(|finding| format!("Note: {}", finding.text())));
    Ok(lines)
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
        listed(|table| &table.features.vector_columns).map(|names| format!(
            "jetsink cannot write MySQL's type vector, so a pipeline waits at its first value. Leave these fields \
             out with remove in the transform: {names}"
        )),
    ];
    warnings.into_iter().flatten().collect()
}

/// The warning that these new pipelines of a replica skip events, which can be the only source of rows.
pub fn late_start(copies: &[SubjectTable], settings: &Settings) -> Option<String> {
    let start = settings.consumer.start_sequence.filter(|start| *start > 1);
    let start = start.filter(|_| !copies.is_empty())?;
    Some(format!(
        "Warning: the new pipelines skip the events before sequence {start}, so their tables lack those rows \
         unless a snapshot follows that sequence. For a new table, repeat this command with the number of its \
         first use (docs/guides/replica.md#a-later-copy)."
    ))
}
