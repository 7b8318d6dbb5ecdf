//! Reads the limits on connections of the server, the role and the database.

use jetsink_sinks_contract::sql::connection_limits::{ConnectionLimit, ServerLimits};
use jetsink_sinks_contract::sql::failure::SqlFailure;
use tokio::time::Instant;

use super::PostgresSettings;
use super::connect::connect;
use super::error::cannot_use;
use super::query::rows;

/// The id of the session's process, and its age in seconds.
const PROCESS: &str = "SELECT pid, extract(epoch FROM clock_timestamp() - backend_start) \
    FROM pg_stat_activity WHERE pid = pg_backend_pid()";

/// A row for each limit; -1 stands for none. Applications cannot use the reserved connections.
/// An ordinary user does not see the `backend_type` of other users.
const LIMITS: &str = "
    WITH others AS (
        SELECT usename, datname FROM pg_stat_activity
        WHERE pid <> pg_backend_pid() AND usename IS NOT NULL AND datname IS NOT NULL
            AND coalesce(backend_type, 'client backend') = 'client backend'
    )
    SELECT extract(epoch FROM pg_postmaster_start_time()), * FROM (
        SELECT 'max_connections, less the reserved ones',
            current_setting('max_connections')::int - sum(setting::int),
            (SELECT count(*) FROM others)
        FROM pg_settings WHERE name LIKE '%reserved_connections'
        UNION ALL
        SELECT 'CONNECTION LIMIT of role ' || rolname, rolconnlimit,
            (SELECT count(*) FROM others WHERE usename = session_user)
        FROM pg_roles WHERE rolname = session_user AND NOT rolsuper
        UNION ALL
        SELECT 'CONNECTION LIMIT of database ' || datname, datconnlimit,
            (SELECT count(*) FROM others WHERE datname = current_database())
        FROM pg_database WHERE datname = current_database()
    ) AS limits";

pub(super) async fn read(settings: &PostgresSettings) -> Result<ServerLimits, SqlFailure> {
    let (client, connection) = connect(settings).await?;
    let unusable = |error| cannot_use(settings, &error);
    let limits = rows(&client, LIMITS).await.map_err(unusable)?;
    let process = rows::<1>(&client, PROCESS).await.map_err(unusable)?;
    drop(client);
    let _closed = connection.await;
    if is_pooled(settings, process.as_flattened()).await {
        return Ok(ServerLimits::Pooled);
    }
    let limits = limits
        .into_iter()
        .filter_map(|[server_id, name, allowed, used]| {
            Some(ConnectionLimit {
                server_id,
                name,
                allowed: allowed.parse().ok()?,
                used: used.parse().ok()?,
            })
        });
    Ok(ServerLimits::Direct(limits.collect()))
}

/// A pooler does not announce itself. But it gives a new connection a process that existed before,
/// which PostgreSQL never does.
async fn is_pooled(settings: &PostgresSettings, earlier_processes: &[String]) -> bool {
    let began = Instant::now();
    let Ok((client, _connection)) = connect(settings).await else {
        return false;
    };
    let process = rows(&client, PROCESS).await.unwrap_or_default();
    let age_of_connection = began.elapsed().as_secs_f64();
    process.iter().any(|[id, age]| {
        earlier_processes.contains(id) || age.parse().is_ok_and(|age: f64| age > age_of_connection)
    })
}
