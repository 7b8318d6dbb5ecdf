//! Says what Debezium and the source database must be set to, so that a replica equals its source.
//! The events do not show these settings.

use jetsink_base::text::on_one_line;

use crate::subject_tables::SubjectTable;

const ALL_SOURCES: &str = "\
The copy equals its source only if Debezium Server has these settings (docs/guides/replica.md). If it has
debezium.transforms already, append keys to that list.
  debezium.format.value.replace.null.with.default=false
  debezium.source.skipped.operations=none
  debezium.transforms=keys
  debezium.transforms.keys.type=org.apache.kafka.connect.transforms.DropHeaders
  debezium.transforms.keys.headers=__debezium.newkey,__debezium.oldkey
";
const MYSQL: &str = "  debezium.source.bigint.unsigned.handling.mode=precise
  debezium.source.driver.connectionTimeZone=UTC
  debezium.source.driver.forceConnectionTimeZoneToSession=true
  debezium.source.column.exclude.list=none
Leave the last line out if Debezium has a list of columns already. In a MySQL source, binlog_row_value_options
must be empty.
";
const POSTGRES: &str = "  debezium.source.interval.handling.mode=string
  debezium.source.driver.stringtype=unspecified
In the source, run ALTER TABLE ... REPLICA IDENTITY FULL for each table with values above 2 kB. Otherwise an
update omits such a value: with a vector or most arrays it becomes a dead letter, and a reload can miss rows.
";

/// Returns whole lines. `copies` are the tables that have just got a replica's pipeline.
pub fn advice_for(copies: &[SubjectTable]) -> String {
    let of_debezium = || copies.iter().filter(|table| table.debezium.is_some());
    if of_debezium().next().is_none() {
        return String::new();
    }
    let mut text = ALL_SOURCES.to_owned();
    if of_debezium().any(|table| table.origin.is_mysql) {
        text.push_str(MYSQL);
    }
    if of_debezium().any(|table| !table.origin.is_mysql) {
        text.push_str(POSTGRES);
    }
    for table in of_debezium().filter(|table| table.has_unique_key && !table.origin.is_mysql) {
        let line = format!(
            "Table {} has no primary key, so its source refuses updates and deletes until you run there: \
             ALTER TABLE {} REPLICA IDENTITY FULL;",
            table.name,
            name_in_source(table)
        );
        text += &format!("{}\n", on_one_line(&line));
    }
    text
}

/// Debezium's subject ends with the name that the table has in the source.
fn name_in_source(table: &SubjectTable) -> String {
    let name = table.subject.rsplit('.').next();
    let parts = table.origin.schema.as_deref().into_iter().chain(name);
    let quoted: Vec<_> = parts
        .map(|part| format!("\"{}\"", part.replace('"', "\"\"")))
        .collect();
    quoted.join(".")
}
