//! Reads the limits on connections of the server and of the user.

use jetsink_sinks_contract::sql::connection_limits::{ConnectionLimit, ServerLimits};
use jetsink_sinks_contract::sql::failure::SqlFailure;

use super::MysqlSettings;
use super::connect::{Connection, cell};
use super::error::cannot_use;

/// Two rows, which need no privilege. In a session, `max_user_connections` is the account's own
/// limit if it has one.
const LIMITS: &str = "SELECT CONNECTION_ID(), CONCAT(@@hostname, ':', @@port), @@max_connections, \
    @@max_user_connections, COUNT(*) FROM information_schema.PROCESSLIST \
    WHERE USER = LEFT(USER(), CHAR_LENGTH(USER()) - LOCATE('@', REVERSE(USER()))); \
    SHOW GLOBAL STATUS LIKE 'Threads_connected'";

pub(super) async fn read(settings: &MysqlSettings) -> Result<ServerLimits, SqlFailure> {
    let mut connection = Connection::open(settings).await?;
    let rows = connection.query(LIMITS).await;
    let id_in_handshake = connection.client.id().to_string();
    let user_limit = format!("max_user_connections of {}", connection.account);
    connection.close().await;

    let row = rows.map_err(|error| cannot_use(settings, &error))?.concat();
    let [
        id,
        server_id,
        max_of_server,
        max_of_user,
        used_by_user,
        _,
        used_by_all,
    ] = std::array::from_fn(|column| cell(&row, column));
    // A pooler numbers its connections itself.
    if id != id_in_handshake {
        return Ok(ServerLimits::Pooled);
    }
    let limit = |name: &str, allowed: &str, used: &str| {
        Some(ConnectionLimit {
            server_id: server_id.to_owned(),
            name: name.to_owned(),
            allowed: allowed.parse().ok().filter(|allowed| *allowed > 0)?,
            used: used.parse::<usize>().ok()?.saturating_sub(1),
        })
    };
    let limits = [
        limit("max_connections", max_of_server, used_by_all),
        limit(&user_limit, max_of_user, used_by_user),
    ];
    Ok(ServerLimits::Direct(limits.into_iter().flatten().collect()))
}
