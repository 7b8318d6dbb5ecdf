//! The time zone of jetsink's session. It decides what `NOW()` gives in defaults and triggers, and
//! how the server reads a value for a `timestamp` column.

use jetsink_base::value::Checks;
use jetsink_sinks_contract::hazard::Hazard;
use jetsink_sinks_sql_text::Grammar;
use jetsink_sinks_table::{TableLayout, TableProblem};
use mysql_async::Error;

use super::connect::{Connection, cell};
use super::schema::{Column, Schema};
use super::types::TypeName;

/// The beginnings of the functions that give the current time in the zone of the session.
const CLOCK_FUNCTIONS: [&str; 7] = [
    "current_date",
    "current_time",
    "curdate(",
    "curtime(",
    "localtime",
    "now(",
    "sysdate(",
];

const UTC: [&str; 2] = ["+00:00", "UTC"];

/// The zone of other clients, unless it is UTC in winter and in summer.
const SERVER_ZONE: &str = "SELECT @@global.time_zone FROM DUAL \
    WHERE CONVERT_TZ('2026-01-01', '+00:00', @@global.time_zone) <> TIMESTAMP '2026-01-01 00:00:00' \
    OR CONVERT_TZ('2026-07-01', '+00:00', @@global.time_zone) <> TIMESTAMP '2026-07-01 00:00:00'";

pub(super) fn is_local(zone: &str) -> bool {
    !UTC.contains(&zone)
}

/// Whether this SQL, in lower case, asks for the current time.
pub(super) fn reads_clock(sql: &str) -> bool {
    CLOCK_FUNCTIONS.iter().any(|name| sql.contains(name))
}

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
    zone.filter(|zone| is_local(zone))?;
    let mut columns = timestamps(schema);
    let column = &columns.find(|column| layout.can_write(&column.name))?.name;
    Some(TableProblem {
        description: format!(
            "column {column} of table {name} has the type timestamp, which jetsink can write only \
             in UTC: remove the setting time_zone"
        ),
        sql: String::new(),
    })
}

/// How jetsink writes into one table.
pub(super) struct Writer<'a> {
    pub(super) table: &'a str,
    pub(super) schema: &'a Schema,
    /// The columns, or the parameters of `sql`.
    pub(super) layout: &'a TableLayout,
    /// The user's statements for this table.
    pub(super) sql: Option<&'a str>,
}

impl Writer<'_> {
    /// The hazard of a session in a local zone. Without statements, that is a [`conflict`].
    pub(super) fn shifted_times(&self) -> Option<Hazard> {
        self.sql?;
        let is_parameter = |column: &&Column| self.layout.can_write(&column.name);
        let mut written = timestamps(self.schema).filter(|column| self.writes(column));
        Some(Hazard::ShiftedTimes {
            table: self.table.to_owned(),
            column: written.find(is_parameter)?.name.clone(),
        })
    }

    fn writes(&self, column: &Column) -> bool {
        match self.sql {
            Some(sql) => Grammar::Mysql.count_name(sql, &column.name) != Some(0),
            None => self.layout.can_write(&column.name),
        }
    }

    /// Whether the column can get the time of the session's clock, and stores it without a zone.
    fn gets_local_time(&self, column: &Column) -> bool {
        let may_get_default = match self.sql {
            // A proposed statement repeats the default.
            Some(sql) => reads_clock(&sql.to_lowercase()),
            None => self.layout.names().any(|written| {
                written.eq_ignore_ascii_case(&column.name) && self.layout.uses_default(written)
            }),
        };
        let family = TypeName::parse(&column.type_name).family;
        column.reads_clock
            && (may_get_default || !self.writes(column))
            && ["datetime", "date", "time"].contains(&family)
    }
}

/// The hazard of a session in UTC.
pub(super) async fn two_zones(
    connection: &mut Connection,
    writer: &Writer<'_>,
) -> Result<Option<Hazard>, Error> {
    let columns = writer.schema.columns.iter();
    let columns = columns.filter(|column| writer.gets_local_time(column));
    let columns = Vec::from_iter(columns.map(|column| column.name.clone()));
    if columns.is_empty() {
        return Ok(None);
    }
    let row = connection.query(SERVER_ZONE).await?.pop();
    Ok(row.map(|row| Hazard::TwoZones {
        table: writer.table.to_owned(),
        columns,
        zone: cell(&row, 0).to_owned(),
        needs_utc: timestamps(writer.schema).any(|column| writer.writes(column)),
    }))
}

fn timestamps(schema: &Schema) -> impl Iterator<Item = &Column> {
    let columns = schema.columns.iter();
    columns.filter(|column| TypeName::parse(&column.type_name).family == "timestamp")
}
