//! Words the harms that a sink finds in its destination.

use jetsink_base::text::on_one_line;
use jetsink_sinks_contract::hazard::Hazard;

use super::acceptance::Scope;
use super::harm::{Harm, HarmKind};
use super::review::Review;

impl Review<'_> {
    /// The harms that the destination proves. If it is down, the review notes that outage.
    pub(super) async fn hazards(&mut self) -> Vec<Harm> {
        if matches!(self.destination, Some(None)) {
            return Vec::new();
        }
        let (settings, is_new) = (self.settings, self.is_new());
        let search = || Box::pin(settings.sink.hazards(&settings.consumer.stream, is_new));
        let mut found = search().await;
        // The destination can have come back in between, or have room for only one connection.
        if found.is_none() && self.destination().await.is_some() {
            self.checked = None;
            found = search().await;
        }
        let mut hazards = found.unwrap_or_default();
        if settings.sink.abilities().sql.is_some() {
            hazards.extend(
                self.destination()
                    .await
                    .into_iter()
                    .flat_map(|state| state.hazards),
            );
        }
        let hazards = hazards.into_iter();
        Vec::from_iter(hazards.map(|hazard| harm_of(hazard, settings.sink.name())))
    }
}

fn harm_of(hazard: Hazard, sink: &str) -> Harm {
    let (kind, scope, seen, remedy) = match hazard {
        Hazard::Triggers {
            table,
            names,
            removal,
        } => (
            HarmKind::TriggersFire,
            Scope::Lasting,
            format!(
                "MySQL cannot turn off the triggers of table {table} ({}), so they would fire a second time, and the \
                 copy would differ from its source",
                names.join(", ")
            ),
            format!("in the copy, run:\n  {}", on_one_line(&removal)),
        ),
        Hazard::TwoZones {
            table,
            columns,
            zone,
            needs_utc,
        } => (
            HarmKind::ZoneUndecided,
            Scope::Unacceptable,
            format!(
                "the server fills column {} of table {table} with the current time, which would be in UTC for jetsink \
                 and in the time zone {zone} for other clients",
                columns.join(", ")
            ),
            choice_of_zone(sink, &zone, needs_utc),
        ),
        Hazard::ShiftedTimes { table, column } => (
            HarmKind::TimesShifted,
            Scope::Lasting,
            format!(
                "column {column} of table {table} has the type timestamp, so the server would take jetsink's times, which \
                 are in UTC, for local times"
            ),
            format!("set sink.{sink}.time_zone = \"+00:00\""),
        ),
        Hazard::Unlogged { tables, repair } => (
            HarmKind::TableUnlogged,
            Scope::Lasting,
            format!(
                "table {} is UNLOGGED, so a crash of PostgreSQL would remove the rows that jetsink has acknowledged",
                tables.join(", ")
            ),
            format!("in the database, run:\n  {}", on_one_line(&repair)),
        ),
        Hazard::UnmarkedDeletes { table, repair } => (
            HarmKind::DeletesUnmarked,
            Scope::Lasting,
            format!(
                "table {table} has no boolean column deleted, so the row of a deleted key would look alive, with NULLs \
                 as its values"
            ),
            match repair {
                Some(sql) => format!("in the database, run:\n  {}", on_one_line(&sql)),
                None => {
                    "rename its column deleted, or make that a boolean without a default".to_owned()
                }
            },
        ),
        Hazard::OtherType {
            column,
            configured,
            stored,
            object,
        } => (
            HarmKind::TypeChanged,
            Scope::name(&column),
            format!(
                "column {column} has the type {configured}, but {stored} in the stored object {object}, so a query over \
                 old and new objects would round its values or fail"
            ),
            "give the column a new name, or write to a new directory".to_owned(),
        ),
    };
    Harm {
        kind,
        scope,
        seen: on_one_line(&seen),
        remedy,
    }
}

fn choice_of_zone(sink: &str, zone: &str, needs_utc: bool) -> String {
    let local = if needs_utc {
        "give the column the type timestamp, because jetsink writes another such column and must stay in UTC".to_owned()
    } else {
        format!("set sink.{sink}.time_zone = \"{zone}\"")
    };
    format!("{local}. If the column's times are in UTC, set sink.{sink}.time_zone = \"+00:00\"")
}
