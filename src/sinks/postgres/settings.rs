//! Settings of the postgres sink.

use async_trait::async_trait;
use jetsink_base::value::{Checks, Password, Url};
use jetsink_delivery::BacklogStrategy;
use jetsink_sinks_contract::outline::DecimalStorage;
use jetsink_sinks_contract::sql::connection_limits::ServerLimits;
use jetsink_sinks_contract::sql::failure::SqlFailure;
use jetsink_sinks_contract::url::{UrlSettings, UrlSource};
use jetsink_sinks_contract::{
    BatchDefaults, ColumnLimits, DestinationCheck, FactsContext, ReadBackError, SinkAddress,
};
use jetsink_sinks_kit::tls::TlsFiles;
use jetsink_sinks_table::checked::TableCheck;
use jetsink_sinks_table::ledger::{ConnectionPurpose, LedgerConnection};
use jetsink_sinks_table::{
    AuditConnection, Database, Dialect, SqlSettings, SqlSinkProfile, TableSettings, lifecycle,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Postgres;
use super::audit::PostgresAudit;
use super::connect::connect;
use super::dialect::DIALECT;
use super::inspection::Inspection;
use super::ledger::PostgresLedger;
use super::server::Server;
use super::ssl_mode::Variables;

/// Writes each message as a row of a PostgreSQL table. See docs/guides/databases.md#postgresql.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PostgresSettings {
    /// The server and the database: `postgres://user@host:5432/database`. Separate several hosts
    /// with commas. Without `sslmode`, connections to other machines use TLS with `verify-full`.
    /// Required, unless `url_file`, `url_env` or `url_credential` is set.
    /// Example: `"postgres://jetsink@db.example:5432/app?sslmode=verify-full"`.
    #[serde(skip_serializing_if = "Url::is_not_set")]
    pub(crate) url: Url,
    #[serde(flatten)]
    pub(super) url_source: UrlSource,
    #[serde(flatten)]
    pub(super) password: Password,
    #[serde(flatten)]
    pub(super) tls: TlsFiles,
    #[serde(flatten)]
    pub(super) table: TableSettings,
}

impl UrlSettings for PostgresSettings {
    const SECTION: &'static str = "sink.postgres";
    const EXAMPLE: &'static str = "postgres://user@host:5432/database";

    fn url_keys(&self) -> (&Url, &UrlSource) {
        (&self.url, &self.url_source)
    }

    fn check_url(&self, url: &Url, checks: &mut Checks<'_>) {
        match Server::parse(url, &self.tls, &Variables::of_process()) {
            Ok(Server {
                config,
                tls,
                files,
                warnings,
                ..
            }) => {
                if files != self.tls {
                    files.check(checks);
                }
                files.check_scheme(
                    tls.is_some(),
                    "write sslmode=verify-full in the URL",
                    checks,
                );
                if tls.is_none() && super::ssl_mode::has_tls_options(&config) {
                    checks.refuse_plain_endpoint(
                        "url",
                        "sslnegotiation=direct or channel_binding=require",
                        "write sslmode=verify-full and a host that is not a socket",
                    );
                }
                warnings
                    .into_iter()
                    .for_each(|warning| checks.warn(warning));
            }
            Err(invalid) => checks.refuse("url", invalid.what, invalid.remedy),
        }
    }
}

#[async_trait]
impl SqlSettings for PostgresSettings {
    fn profile(&self) -> SqlSinkProfile {
        SqlSinkProfile {
            name: "postgres",
            // A row has 8,160 bytes, and jetsink's own columns take some.
            column_limits: ColumnLimits {
                row_width: 7700,
                width_of: super::types::bytes_in_row,
                pads_decimals: false,
                decimals: DecimalStorage::AnyLength,
                has_arrays: true,
            },
            // Each batch costs several responses of the server and one wait for its disk.
            batches: BatchDefaults {
                batch_size: Some(2000),
                ..BatchDefaults::default()
            },
            backlog_strategy: BacklogStrategy::LargeBatches,
            concurrency: 1,
            is_local: false,
        }
    }

    fn dialect(&self) -> Dialect<'static> {
        DIALECT
    }

    fn table(&self) -> &TableSettings {
        &self.table
    }

    fn table_mut(&mut self) -> &mut TableSettings {
        &mut self.table
    }

    fn check_database_values(&mut self, checks: &mut Checks<'_>) {
        self.check_url_keys(checks);
        self.tls.check(checks);
    }

    fn address(&self, pipeline: &FactsContext<'_>) -> SinkAddress {
        SinkAddress::of_server("postgres", self, self.table.shown_name().clone(), pipeline)
    }

    fn location(&self) -> String {
        self.shown_url()
    }

    async fn check_table(&self, stream: &str) -> Result<DestinationCheck, SqlFailure> {
        let (client, _connection) = connect(self).await?;
        lifecycle::inspect(&mut Inspection::new(self, &client), stream).await
    }

    fn check_table_before_opening<'a>(&'a self, stream: &'a str) -> Option<TableCheck<'a>> {
        Some(Box::pin(async move {
            let (client, connection) = connect(self).await?;
            let check = lifecycle::inspect(&mut Inspection::new(self, &client), stream).await?;
            let opening = Postgres::open(self.clone(), (client, connection));
            Ok((check, Box::pin(opening) as _))
        }))
    }

    async fn open_table(&self) -> Result<Box<dyn Database>, SqlFailure> {
        Postgres::open(self.clone(), connect(self).await?).await
    }

    async fn open_ledger(
        &self,
        _purpose: ConnectionPurpose,
    ) -> Result<Box<dyn LedgerConnection>, SqlFailure> {
        Ok(Box::new(PostgresLedger::connect(self).await?))
    }

    async fn open_audit(
        &self,
        _purpose: ConnectionPurpose,
    ) -> Result<Box<dyn AuditConnection>, ReadBackError> {
        Ok(Box::new(PostgresAudit::connect(self).await?))
    }

    fn limited_url(&self) -> Option<Url> {
        self.current_url().ok()
    }

    async fn connection_limits(&self) -> Result<ServerLimits, SqlFailure> {
        let limits = super::connection_limits::read(self);
        lifecycle::in_time(self.shown_url(), limits).await
    }
}
