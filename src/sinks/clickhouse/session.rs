//! The HTTP requests to ClickHouse. A [`Server`] sends SQL, and a [`Session`] adds what jetsink has
//! read about the table.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_base::error::chain;
use jetsink_disposition::{Fault, Refusal};
use jetsink_sinks_contract::sql::failure::{SqlFailure, SqlFailureCause};
use jetsink_sinks_contract::url::UrlSettings as _;
use jetsink_sinks_table::lifecycle::{self, TableInspector as _};
use jetsink_sinks_table::{
    BatchRows, Literals, RowConverter, TableLayout, WarnedColumns, qualified,
};
use jetsink_sinks_web::client::{Auth, WebClient};
use jetsink_sinks_web::transport as web;
use reqwest::{Method, Response, Url};
use tokio::time::Instant;

use super::dialect::DIALECT;
use super::error::{Failure, Names, code_in_body};
use super::inspection::Inspection;
use super::rivals::{VersionQuery, write_literal};
use super::schema::Schema;
use super::views::{DEFAULT_QUERY_SIZE, Views};
use super::{ClickhouseSettings, row};

/// Settings of each insert. jetsink makes the batches itself, and ClickHouse confirms them when all
/// shards have them.
const INSERT_SETTINGS: [(&str, &str); 5] = [
    ("async_insert", "0"),
    // The `async_insert` of a table overrides that. The server must then not respond from memory.
    ("wait_for_async_insert", "1"),
    ("insert_distributed_sync", "1"),
    ("max_partitions_per_insert_block", "0"),
    // Otherwise a URL or a profile lets a view drop the whole batch without an error.
    ("materialized_views_ignore_errors", "0"),
];

/// Settings with which the server parses rows.
const PARSE_SETTINGS: [(&str, &str); 5] = [
    ("date_time_input_format", "best_effort"),
    // Otherwise ClickHouse stores the nearest time that fits.
    ("date_time_overflow_behavior", "throw"),
    // Otherwise errors count rows from the beginning of a part of the text.
    ("input_format_parallel_parsing", "0"),
    // Otherwise a URL or a profile lets ClickHouse skip rows that it cannot read.
    ("input_format_allow_errors_num", "0"),
    ("input_format_allow_errors_ratio", "0"),
];

/// Settings of each query that decides whether the table has a row. It must see all inserts, also
/// on another replica.
const READ_SETTINGS: [(&str, &str); 2] = [
    ("select_sequential_consistency", "1"),
    ("use_query_cache", "0"),
];

/// After this time a session is replaced, so that the materialized views are read again.
const SESSION_LIFETIME: Duration = Duration::from_secs(10);

/// The timeout of each request but that of an audit. It also ends an insert that has outlived its
/// write.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);

/// The HTTP interface of a server.
pub(super) struct Server {
    client: Arc<WebClient>,
    url: Url,
    /// The names of the table and its columns, for error messages.
    names: Names,
}

impl Server {
    pub(super) fn new(
        settings: &ClickhouseSettings,
        client: Arc<WebClient>,
    ) -> Result<Self, SqlFailure> {
        let missing_secret = |detail: String| SqlFailure {
            cause: SqlFailureCause::MissingSecret,
            fault: settings.cannot_use(detail),
        };
        let url = settings.current_url().map_err(missing_secret)?;
        let mut url =
            Url::parse(url.expose()).map_err(|error| settings.cannot_use(error.to_string()))?;
        if let Some(source) = settings.password.source() {
            let password = source
                .read()
                .map_err(|error| missing_secret(chain(&error)))?;
            if url.username().is_empty() {
                // A URL of HTTP always takes a user.
                let _infallible = url.set_username("default");
            }
            // The client decodes the password of a URL, and `set_password` does not escape `%`.
            let escaped = password.expose().replace('%', "%25");
            let _infallible = url.set_password(Some(&escaped));
        }
        let names = Names {
            table: settings.table.table.clone(),
            columns: TableLayout::new(&settings.table)
                .names()
                .map(str::to_owned)
                .collect(),
            password_hint: settings
                .password
                .source()
                .map_or("", |password| password.refusal_hint()),
        };
        Ok(Self { client, url, names })
    }

    /// Runs a query that returns something.
    pub(super) async fn query(&self, sql: String) -> Result<String, Failure> {
        self.send(self.url.clone(), sql.into()).await
    }

    /// Runs a query that contains rows, and parses them as an insert does.
    pub(super) async fn parse_rows(
        &self,
        sql: Bytes,
        settings: &[(&str, &str)],
    ) -> Result<(), Failure> {
        self.send(self.url_with(&[&PARSE_SETTINGS, settings].concat()), sql)
            .await
            .map(drop)
    }

    /// The URL with these settings, instead of those that it has under the same names.
    fn url_with(&self, settings: &[(&str, &str)]) -> Url {
        let kept = self
            .url
            .query_pairs()
            .filter(|(name, _)| settings.iter().all(|(set, _)| set != name));
        let mut url = self.url.clone();
        url.query_pairs_mut()
            .clear()
            .extend_pairs(kept)
            .extend_pairs(settings);
        url
    }

    /// Runs a query whose result can have any size. An error can still follow in the body.
    pub(super) async fn stream(&self, sql: String) -> Result<Response, Failure> {
        let response = self
            .post(self.url_with(&READ_SETTINGS), sql.into(), None)
            .await?;
        if response.status().is_success() {
            return Ok(response);
        }
        self.text(response).await?;
        Err(Fault::sink_down("the server does not respond like ClickHouse").into())
    }

    async fn send(&self, url: Url, body: Bytes) -> Result<String, Failure> {
        self.text(self.post(url, body, Some(REQUEST_TIMEOUT)).await?)
            .await
    }

    async fn post(
        &self,
        url: Url,
        body: Bytes,
        timeout: Option<Duration>,
    ) -> Result<Response, Fault> {
        let request = self.client.request(Method::POST, url).body(body);
        Ok(self
            .client
            .send(request, &Auth::None, timeout)
            .await?
            .response)
    }

    async fn text(&self, response: Response) -> Result<String, Failure> {
        let status = response.status();
        let code = response
            .headers()
            .get("x-clickhouse-exception-code")
            .and_then(|code| code.to_str().ok()?.parse().ok());
        // A part of the response could name a sequence that the table does not have.
        let body = web::body(response).await?;
        let text = String::from_utf8_lossy(&body);
        // The server can fail after it has sent its status and headers.
        let code = code.or_else(|| code_in_body(&text));
        if status.is_success() && code.is_none() {
            return Ok(text.into_owned());
        }
        Err(Failure::of(status, code, &text, &self.names))
    }
}

/// A server, with the SQL and the conversions for the table as it was last read.
pub(super) struct Session {
    server: Server,
    pub(super) layout: TableLayout,
    nullable_with_default: Vec<usize>,
    /// The table in SQL.
    pub(super) table: String,
    schema: Schema,
    converter: RowConverter,
    views: Views,
    pub(super) version_query: VersionQuery,
    pub(super) has_created_table: bool,
    created_at: Instant,
}

impl Session {
    /// Inspects the table. With `may_create`, a missing table is created if jetsink knows its
    /// columns.
    pub(super) async fn connect(
        settings: &ClickhouseSettings,
        client: Arc<WebClient>,
        warned: WarnedColumns,
        may_create: bool,
    ) -> Result<Self, SqlFailure> {
        let server = Server::new(settings, client)?;
        let mut inspection = Inspection::new(settings, &server);
        let has_created_table = lifecycle::prepare(&mut inspection, may_create).await?;
        let views = lifecycle::in_time(inspection.sink().location(), inspection.views()).await?;
        let layout = inspection.layout();
        let schema = inspection.schema;
        let table = schema.table.clone().unwrap_or_default();
        Ok(Self {
            views,
            server,
            table: qualified(&settings.table.table),
            version_query: VersionQuery::new(&layout, &table),
            nullable_with_default: row::nullable_with_default(&layout, &table),
            has_created_table,
            converter: RowConverter::new(&layout, &table, DIALECT.text).with_warned(warned),
            schema,
            layout,
            created_at: Instant::now(),
        })
    }

    /// Whether the session is recent and the table unchanged. After a change of type, ClickHouse
    /// would silently store a wrong value for a number that no longer fits.
    pub(super) async fn is_current(&self, settings: &ClickhouseSettings) -> bool {
        let read = Schema::read(&self.server, &settings.table.table, &self.layout);
        self.created_at.elapsed() < SESSION_LIFETIME
            && read.await.is_ok_and(|schema| schema == self.schema)
    }

    /// Whether the materialized views accept these lines. This stores nothing.
    pub(super) async fn try_views(&self, lines: &[u8]) -> Result<(), Failure> {
        self.views.accept(&self.server, lines).await
    }

    /// Inserts lines. They are stored when this returns.
    pub(super) async fn insert(&self, lines: Bytes) -> Result<(), Failure> {
        let columns = self.layout.columns_in_sql();
        let sql = format!("INSERT INTO {} ({columns}) FORMAT JSONEachRow", self.table);
        let mut url = self
            .server
            .url_with(&[INSERT_SETTINGS.as_slice(), &PARSE_SETTINGS].concat());
        // A new token for each insert switches deduplication off. Otherwise ClickHouse drops rows
        // that were deleted and come again.
        let Timestamp(now) = SystemClock.now();
        url.query_pairs_mut()
            .append_pair("insert_deduplication_token", &now.to_string())
            .append_pair("query", &sql);
        if self.server.send(url, lines).await?.trim().is_empty() {
            return Ok(());
        }
        Err(
            Fault::transient("the response to an insert is not empty, so its outcome is unknown")
                .into(),
        )
    }

    pub(super) async fn query(&self, sql: String) -> Result<String, Failure> {
        self.server
            .send(self.server.url_with(&READ_SETTINGS), sql.into())
            .await
    }

    /// The versions of the newest rows with the `keys` of these rows, a line for each. Empty for a
    /// table without `key`.
    pub(super) async fn newest_versions(
        &self,
        rows: &BatchRows,
        numbers: Range<usize>,
        keys: &[u8],
    ) -> Result<String, Failure> {
        let query = &self.version_query;
        let Some(sql) = query.sql(&self.table, &self.layout, rows, numbers, keys) else {
            return Ok(String::new());
        };
        let size = (sql.len() + 1).max(DEFAULT_QUERY_SIZE).to_string();
        // The query contains values of messages, so it stays out of the server's query log.
        let settings = [("max_query_size", size.as_str()), ("log_queries", "0")];
        let url = self.server.url_with(&[READ_SETTINGS, settings].concat());
        self.server.send(url, sql.into()).await
    }

    /// Runs a query, or an insert of what a query reads. It can contain values of messages, so it
    /// stays out of the server's query log.
    pub(super) async fn run(&self, sql: String) -> Result<String, Failure> {
        let size = (sql.len() + 1).max(DEFAULT_QUERY_SIZE).to_string();
        let settings = [("max_query_size", size.as_str()), ("log_queries", "0")];
        let settings = [INSERT_SETTINGS.as_slice(), &READ_SETTINGS, &settings].concat();
        let url = self.server.url_with(&settings);
        self.server.send(url, sql.into()).await
    }

    pub(super) fn literals(&self, rows: &BatchRows) -> Literals {
        self.converter.literals(rows, |_, value| {
            let mut literal = Vec::new();
            write_literal(value, &mut literal);
            Ok(String::from_utf8_lossy(&literal).into_owned())
        })
    }

    /// Runs a query that returns a number.
    pub(super) async fn number(&self, sql: &str) -> Result<u64, Failure> {
        let response = self.query(sql.to_owned()).await?;
        response
            .trim()
            .parse()
            .map_err(|_| Fault::sink_down("the server does not respond like ClickHouse").into())
    }

    /// The lines of the messages at these positions, without the rows that are stored already.
    /// `refuse` gets each message with a row that does not fit the table.
    pub(super) fn lines(
        &self,
        rows: &BatchRows,
        positions: Range<usize>,
        stored: &HashSet<usize>,
        refuse: impl Fn(usize, Refusal),
    ) -> Lines {
        let mut text = Vec::new();
        let mut written = Vec::new();
        let mut keys = Vec::new();
        let mut values = Vec::new();
        for position in positions {
            let (bytes, lines) = (text.len(), written.len());
            for row in rows
                .of_message(position)
                .filter(|row| !stored.contains(row))
            {
                if let Err(refusal) = self.converter.convert(rows, row, &mut values) {
                    refuse(position, refusal);
                    text.truncate(bytes);
                    written.truncate(lines);
                    break;
                }
                let nullable = &self.nullable_with_default;
                row::write(&values, (rows, row), &self.layout, nullable, &mut text);
                self.version_query.write_key(&values, &mut keys);
                written.push(row);
            }
        }
        Lines {
            text: text.into(),
            rows: written,
            keys,
        }
    }
}

/// Rows that are ready for an insert.
pub(super) struct Lines {
    pub(super) text: Bytes,
    /// The row of each line.
    pub(super) rows: Vec<usize>,
    /// Their keys, as SQL lists them.
    pub(super) keys: Vec<u8>,
}
