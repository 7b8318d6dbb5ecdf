//! The time zone of jetsink's session. It decides what `NOW()` gives in defaults and triggers, and
//! how the server reads a value for a `timestamp` column.

use super::connect::{Connection, cell};
use super::schema::{Column, Schema};
use super::types::TypeName;
use crate::base::value::Checks;
use crate::diagnostics::{Code, Finding};
use crate::sinks::kit::table::{TableLayout, TableProblem};

const UTC: [&str; 2] = ["+00:00", "UTC"];

/// The zone of other clients, unless it is UTC in winter and in summer.
const SERVER_ZONE: &str = "SELECT @@global.time_zone FROM DUAL \
    WHERE CONVERT_TZ('2026-01-01', '+00:00', @@global.time_zone) <> TIMESTAMP '2026-01-01 00:00:00' \
    OR CONVERT_TZ('2026-07-01', '+00:00', @@global.time_zone) <> TIMESTAMP '2026-07-01 00:00:00'";

pub(super) fn check(zone: Option<&str>, checks: &mut Checks<'_>) {
    let is_allowed =
        |character: char| character.is_ascii_alphanumeric() || "+-:/_".contains(character);
    checks.require(
        zone.is_none_or(|zone| !zone.is_empty() && zone.chars().all(is_allowed)),
        &["time_zone"],
        "is not a time zone",
        "write it like \"+09:00\" or \"Europe/Berlin\", or \"SYSTEM\" for that of the server's machine",
    );
}

/// Why jetsink cannot write into the table `name` with this zone. Converting its times to the zone
/// would not do, since one hour of each year can be ambiguous.
pub(super) fn conflict(
    zone: Option<&str>,
    name: &str,
    schema: &Schema,
    layout: &TableLayout,
) -> Option<TableProblem> {
    zone.filter(|zone| !UTC.contains(zone))?;
    let column = &written_timestamp(schema, layout)?.name;
    Some(TableProblem {
        description: format!(
            "column {column} of table {name} has the type timestamp, which jetsink can write only \
             in UTC: remove the setting time_zone"
        ),
        sql: String::new(),
    })
}

/// Warns if the server would fill a column with a time in UTC for jetsink, and with a local time
/// for other clients.
pub(super) async fn warning(
    connection: &mut Connection,
    name: &str,
    schema: &Schema,
    layout: &TableLayout,
) -> Option<Finding> {
    let is_local_time = |column: &&Column| {
        let uses_default = layout.names().any(|written| {
            written.eq_ignore_ascii_case(&column.name) && layout.uses_default(written)
        });
        let is_written = layout.can_write(&column.name) && !uses_default;
        let family = TypeName::parse(&column.type_name).family;
        column.reads_clock && !is_written && ["datetime", "date", "time"].contains(&family)
    };
    let columns = schema.columns.iter().filter(is_local_time);
    let columns: Vec<_> = columns.map(|column| column.name.as_str()).collect();
    if columns.is_empty() {
        return None;
    }
    let row = connection.query(SERVER_ZONE).await.ok()?.pop()?;
    let zone = cell(&row, 0);
    let description = format!(
        "the server fills column {} of table {name} with the current time, which is in UTC for \
         jetsink and in the time zone {zone} for other clients",
        columns.join(", ")
    );
    let change = if written_timestamp(schema, layout).is_some() {
        "give the column the type timestamp".to_owned()
    } else {
        format!("set sink.mysql.time_zone = \"{zone}\"")
    };
    let remedy = format!("{change}; if your other clients use UTC, set time_zone = \"+00:00\"");
    Some(Finding::warning(Code::SinkTable, description, remedy))
}

fn written_timestamp<'a>(schema: &'a Schema, layout: &TableLayout) -> Option<&'a Column> {
    let mut written = schema
        .columns
        .iter()
        .filter(|column| layout.can_write(&column.name));
    written.find(|column| TypeName::parse(&column.type_name).family == "timestamp")
}
