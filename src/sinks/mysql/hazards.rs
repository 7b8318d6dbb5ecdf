//! Finds the triggers and the time zones with which a write would change the meaning of a table.

use jetsink_sinks_contract::hazard::Hazard;
use jetsink_sinks_contract::sql::failure::SqlFailure;
use jetsink_sinks_contract::url::UrlSettings as _;
use jetsink_sinks_sql_text::Grammar;
use jetsink_sinks_table::lifecycle::in_time;
use jetsink_sinks_table::{SqlSettings, qualified};
use mysql_async::Error;

use super::MysqlSettings;
use super::catalog::select_triggers;
use super::connect::{Connection, cell};
use super::error::{cannot_use, is_denied};
use super::schema::Schema;
use super::time_zone::{self, Writer};

/// See [`SqlSettings::find_hazards`]. A pipeline that has run without
/// `time_zone` goes on in UTC, as its earlier rows are.
pub(crate) async fn find(
    settings: &MysqlSettings,
    stream: &str,
    is_new: bool,
) -> Option<Vec<Hazard>> {
    let must_choose_zone = is_new && settings.time_zone.is_none();
    let compares_zones = must_choose_zone || settings.has_local_zone();
    if !compares_zones && !settings.table.is_replica() {
        return Some(Vec::new());
    }
    let search = async {
        let mut connection = Connection::open(settings).await?;
        let failure = |error| cannot_use(settings, &error);
        let mut hazards = Vec::new();
        if compares_zones {
            let found = of_zones(&mut connection, settings, stream).await;
            hazards.extend(found.map_err(failure)?);
        }
        if settings.table.is_replica() {
            let found = triggers(&mut connection, &settings.table.table).await;
            hazards.extend(found.map_err(failure)?);
        }
        connection.close().await;
        Ok::<_, SqlFailure>(hazards)
    };
    in_time(settings.shown_url(), search).await.ok()
}

async fn of_zones(
    connection: &mut Connection,
    settings: &MysqlSettings,
    stream: &str,
) -> Result<Vec<Hazard>, Error> {
    let mut hazards = Vec::new();
    for (name, layout, sql) in settings.table.written_tables(stream, Grammar::Mysql) {
        let schema = match Schema::read(connection, &qualified(&name)).await {
            Ok(Some(schema)) => schema,
            // Opening the sink creates the table, or names what is missing.
            Ok(None) => continue,
            Err(error) if is_denied(&error) => continue,
            Err(error) => return Err(error),
        };
        let writer = Writer {
            table: &name,
            schema: &schema,
            layout: &layout,
            sql: sql.as_deref(),
        };
        hazards.extend(match settings.time_zone {
            Some(_) => writer.shifted_times(),
            None => time_zone::two_zones(connection, &writer).await?,
        });
    }
    Ok(hazards)
}

async fn triggers(connection: &mut Connection, table: &str) -> Result<Option<Hazard>, Error> {
    let rows = connection.query(&select_triggers(table)).await?;
    let column = |at| Vec::from_iter(rows.iter().map(|row| cell(row, at).to_owned()));
    Ok((!rows.is_empty()).then(|| Hazard::Triggers {
        table: table.to_owned(),
        names: column(0),
        removal: column(1).join(" "),
    }))
}
