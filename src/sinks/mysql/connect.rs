//! Opens a connection that behaves the same whatever the defaults of the server are.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt as _;
use jetsink_base::error::chain;
use jetsink_base::secret::SecretError;
use jetsink_base::variable::without_final_line_break;
use jetsink_diagnostics::{Code, Detail, Finding};
use jetsink_sinks_contract::sql::failure::{SqlFailure, SqlFailureCause};
use jetsink_sinks_contract::url::UrlSettings as _;
use jetsink_sinks_table::literal;
use mysql_async::prelude::Queryable as _;
use mysql_async::{Conn, Error, OptsBuilder, QueryResult, Row, TextProtocol, Value};
use tokio::time::timeout;

use super::dialect::Flavor;
use super::error::{UNSUPPORTED_AUTHENTICATION, cause_of_refusal, why_unusable};
use super::server::Server;
use super::{MysqlSettings, tls};

/// The timeout for everything from resolving the host name to setting up the session.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A connection that has been silent for so long is tested.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// The highest `max_allowed_packet` of any server.
const LARGEST_PACKET: usize = 1 << 30;
/// The first MySQL with row aliases in `INSERT`.
const OLDEST_MYSQL: [u32; 3] = [8, 0, 19];

/// The settings of the session, and a query for facts about the server.
///
/// `ANSI_QUOTES` lets the server read the SQL that all databases share. The other modes make it
/// refuse values that it would change. `NO_ZERO_DATE` is left out: jetsink writes no such date, and
/// a default can be one. Waits for locks are short, since all other messages wait meanwhile. With
/// snapshot isolation, MariaDB would refuse to update a row that has changed since jetsink read its
/// `AUTO_INCREMENT` number.
const SET_UP: &str = "SET NAMES utf8mb4; SET SESSION \
    sql_mode = 'ANSI_QUOTES,STRICT_ALL_TABLES,ERROR_FOR_DIVISION_BY_ZERO,\
    NO_AUTO_VALUE_ON_ZERO,NO_ENGINE_SUBSTITUTION', \
    time_zone = '+00:00', lc_messages = 'en_US', autocommit = 1, unique_checks = 1, \
    sql_quote_show_create = 1, sql_select_limit = 18446744073709551615, \
    lock_wait_timeout = 2, innodb_lock_wait_timeout = 2 /*M!110602 , innodb_snapshot_isolation = OFF */; \
    SELECT VERSION(), CURRENT_USER(), @@max_allowed_packet, @@innodb_flush_log_at_trx_commit";
/// The name of this variable depends on the server.
const SHOW_ISOLATION: &str = "SHOW SESSION VARIABLES LIKE 't%_isolation'";

/// A row as text. `None` is NULL.
pub(super) type TextRow = Vec<Option<String>>;

/// A connection, and what the server has said about itself.
pub(super) struct Connection {
    pub(super) client: Conn,
    pub(super) flavor: Flavor,
    /// `user@host`, as `GRANT` needs it.
    pub(super) account: String,
    /// `max_allowed_packet`. Far above it the server closes the connection without an error.
    pub(super) max_packet: usize,
    /// A commit waits for the disk.
    is_durable: bool,
}

impl Connection {
    /// Connects, without reading the table.
    pub(super) async fn open(settings: &MysqlSettings) -> Result<Self, SqlFailure> {
        let url = settings
            .current_url()
            .map_err(|detail| SqlFailure::new(SqlFailureCause::MissingSecret, detail))?;
        let failure = |cause, detail: Detail| {
            SqlFailure::new(
                cause,
                detail.reworded(format!("cannot use {url}: {detail}")),
            )
        };
        let down = |detail: String| failure(SqlFailureCause::Unclassified, detail.into());
        let server =
            Server::parse(url.expose(), &settings.tls).map_err(|invalid| down(invalid.what))?;
        let password = password(settings, &server)
            .map_err(|error| failure(SqlFailureCause::MissingSecret, chain(&error).into()))?;
        let options = options(settings, server).map_err(down)?.pass(password);
        let connect = async {
            let mut client = authenticate(options).await?;
            let mut rows = query(&mut client, &format!("{SET_UP}; {SHOW_ISOLATION}"))
                .await?
                .into_iter();
            let facts = rows.next();
            avoid_dirty_reads(&mut client, rows.as_slice()).await?;
            if let Some(zone) = &settings.time_zone {
                query(&mut client, &format!("SET time_zone = {}", literal(zone))).await?;
            }
            Ok((client, facts.unwrap_or_default()))
        };
        // The library panics if the server asks for MariaDB's ed25519 or PARSEC.
        let (client, facts) = timeout(CONNECT_TIMEOUT, AssertUnwindSafe(connect).catch_unwind())
            .await
            .map_err(|_| down(format!("no response within {CONNECT_TIMEOUT:?}")))?
            .map_err(|_| down(UNSUPPORTED_AUTHENTICATION.into()))?
            .map_err(|error: Error| {
                failure(cause_of_refusal(&error), why_unusable(settings, &error))
            })?;
        Ok(Self {
            client,
            flavor: flavor(cell(&facts, 0)).map_err(down)?,
            account: cell(&facts, 1).to_owned(),
            max_packet: cell(&facts, 2).parse().unwrap_or(usize::MAX),
            is_durable: !matches!(cell(&facts, 3), "0" | "2"),
        })
    }

    pub(super) fn durability_warning(&self) -> Option<Finding> {
        (!self.is_durable).then(|| {
            Finding::warning(
                Code::SinkTable,
                "the server does not sync each commit: a power cut loses rows that jetsink has acknowledged",
                "set innodb_flush_log_at_trx_commit = 1 at the server",
            )
        })
    }

    /// The rows of all statements in `sql`.
    pub(super) async fn query(&mut self, sql: &str) -> Result<Vec<TextRow>, Error> {
        query(&mut self.client, sql).await
    }

    /// The rows of each statement in `sql`, which needs only one round trip.
    pub(super) async fn query_each(&mut self, sql: &str) -> Result<Vec<Vec<TextRow>>, Error> {
        query_each(&mut self.client, sql).await
    }

    /// Disconnects gracefully, so that the server does not log an aborted connection.
    pub(super) async fn close(self) {
        drop(timeout(CONNECT_TIMEOUT, self.client.disconnect()).await);
    }
}

/// The packet has one more byte for the command, and must stay below the limit.
pub(super) const fn fits_packet(sql: &[u8], max_packet: usize) -> bool {
    sql.len() + 1 < max_packet
}

/// jetsink acknowledges a message whose row it finds, so it must see only committed rows. Other
/// isolation levels stay, since the user's triggers run in them.
async fn avoid_dirty_reads(client: &mut Conn, levels: &[TextRow]) -> Result<(), Error> {
    if levels.iter().any(|row| cell(row, 1) == "READ-UNCOMMITTED") {
        query(
            client,
            "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
        )
        .await?;
    }
    Ok(())
}

/// Tries the password as it is, and then without a final line break. The container images of MySQL
/// and MariaDB keep such a line break in a password that they get from a variable.
async fn authenticate(options: OptsBuilder) -> Result<Conn, Error> {
    const ACCESS_DENIED: u16 = 1045;
    let verbatim = mysql_async::Opts::from(options.clone());
    let trimmed = verbatim.pass().map(without_final_line_break);
    match Conn::new(verbatim.clone()).await {
        Err(Error::Server(error)) if error.code == ACCESS_DENIED && trimmed != verbatim.pass() => {
            Conn::new(options.pass(trimmed)).await
        }
        result => result,
    }
}

fn password(settings: &MysqlSettings, server: &Server) -> Result<Option<String>, SecretError> {
    Ok(match (settings.password.source(), &server.password) {
        (Some(source), _) => Some(source.read_verbatim()?.expose().to_owned()),
        (None, Some(password)) => Some(password.to_string()),
        (None, None) => std::env::var("MYSQL_PWD").ok(),
    })
}

fn options(settings: &MysqlSettings, server: Server) -> Result<OptsBuilder, String> {
    let tls = server
        .tls
        .map(|verify_mode| tls::options(&settings.tls, verify_mode));
    Ok(OptsBuilder::default()
        .ip_or_hostname(server.host)
        .tcp_port(server.port)
        .socket(server.socket)
        // The library would otherwise move to a socket that the server names.
        .prefer_socket(false)
        // These spare the library its own query. jetsink keeps to the server's limit itself.
        .max_allowed_packet(Some(LARGEST_PACKET))
        .wait_timeout(Some(usize::MAX))
        // An update that changes no value has still found its row.
        .client_found_rows(settings.table.needs_found_rows())
        .tcp_keepalive(Some(KEEPALIVE_INTERVAL))
        .ssl_opts(tls.transpose()?)
        .user(Some(server.user))
        .db_name(Some(server.database)))
}

fn flavor(version: &str) -> Result<Flavor, String> {
    if version.contains("MariaDB") {
        return Ok(Flavor::Mariadb);
    }
    let numbers = version
        .split(['.', '-'])
        .map_while(|part| part.parse::<u32>().ok());
    if numbers.lt(OLDEST_MYSQL) {
        return Err(format!(
            "the server has version {version}, and jetsink needs MySQL 8.0.19 or newer, or MariaDB"
        ));
    }
    Ok(Flavor::Mysql)
}

async fn query(client: &mut Conn, sql: &str) -> Result<Vec<TextRow>, Error> {
    let result_sets = query_each(client, sql).await?;
    Ok(result_sets.into_iter().flatten().collect())
}

async fn query_each(client: &mut Conn, sql: &str) -> Result<Vec<Vec<TextRow>>, Error> {
    result_sets(client.query_iter(sql).await?).await
}

/// Reads the rows of each statement of a request.
pub(super) async fn result_sets(
    mut results: QueryResult<'_, '_, TextProtocol>,
) -> Result<Vec<Vec<TextRow>>, Error> {
    let mut result_sets = Vec::new();
    while !results.is_empty() {
        let mut rows = Vec::new();
        while let Some(row) = results.next().await? {
            rows.push(texts(&row));
        }
        result_sets.push(rows);
    }
    // This reports the error of a later statement.
    results.drop_result().await?;
    Ok(result_sets)
}

pub(super) fn texts(row: &Row) -> TextRow {
    let text = |column| {
        let Value::Bytes(bytes) = row.as_ref(column)? else {
            return None;
        };
        Some(String::from_utf8_lossy(bytes).into_owned())
    };
    (0..row.len()).map(text).collect()
}

/// One value of a row; empty for NULL.
pub(super) fn cell(row: &[Option<String>], column: usize) -> &str {
    row.get(column)
        .and_then(Option::as_deref)
        .unwrap_or_default()
}
