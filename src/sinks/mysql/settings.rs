//! Settings of the mysql sink.

use async_trait::async_trait;
use jetsink_base::value::{Checks, Password, Url};
use jetsink_base::variable;
use jetsink_delivery::BacklogStrategy;
use jetsink_sinks_contract::hazard::Hazard;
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

use super::audit::MysqlAudit;
use super::dialect::Flavor;
use super::ledger::MysqlLedger;
use super::requirements::Inspection;
use super::server::Server;
use super::{Mysql, time_zone};

/// Writes each message as a row of a table in MySQL or MariaDB. See docs/guides/databases.md#mysql-and-mariadb.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct MysqlSettings {
    /// The server and the database: `mysql://user@host:3306/database`. Without `ssl-mode`,
    /// connections to other machines use TLS with `VERIFY_IDENTITY`.
    /// Required, unless `url_file`, `url_env` or `url_credential` is set.
    /// Example: `"mysql://jetsink@db.example:3306/app"`.
    #[serde(skip_serializing_if = "Url::is_not_set")]
    pub(crate) url: Url,
    #[serde(flatten)]
    pub(super) url_source: UrlSource,
    #[serde(flatten)]
    pub(super) password: Password,
    #[serde(flatten)]
    pub(super) tls: TlsFiles,
    /// The time zone in which the server fills defaults such as `CURRENT_TIMESTAMP`, and runs
    /// triggers. The times that jetsink writes stay in UTC. Not set: UTC, but a new pipeline must
    /// choose if a column would get times of two zones. See
    /// docs/guides/databases.md#time-zones.
    /// Example: `"+09:00"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) time_zone: Option<String>,
    #[serde(flatten)]
    pub(super) table: TableSettings,
}

impl UrlSettings for MysqlSettings {
    const SECTION: &'static str = "sink.mysql";
    const EXAMPLE: &'static str = "mysql://user@host:3306/database";

    fn url_keys(&self) -> (&Url, &UrlSource) {
        (&self.url, &self.url_source)
    }

    fn check_url(&self, url: &Url, checks: &mut Checks<'_>) {
        match Server::parse(url.expose(), &self.tls) {
            Ok(server) => {
                let remedy = "remove ssl-mode from the URL";
                self.tls.check_scheme(server.tls.is_some(), remedy, checks);
                let has_port = url::Url::parse(url.expose()).is_ok_and(|url| url.port().is_some());
                let port = variable::read("MYSQL_TCP_PORT")
                    .filter(|_| !has_port && server.socket.is_none());
                if port.is_some_and(|port| port != server.port.to_string()) {
                    checks.warn_of_environment(
                        "the mysql sink does not read MYSQL_TCP_PORT; write the port in the URL",
                    );
                }
            }
            Err(invalid) => checks.refuse("url", invalid.what, invalid.remedy),
        }
    }
}

#[async_trait]
impl SqlSettings for MysqlSettings {
    fn profile(&self) -> SqlSinkProfile {
        SqlSinkProfile {
            name: "mysql",
            // A row has 8,126 bytes, and the unique index takes some.
            column_limits: ColumnLimits {
                row_width: 6800,
                width_of: super::types::bytes_in_row,
                pads_decimals: true,
                decimals: DecimalStorage::Sized,
                has_arrays: false,
            },
            // Each batch costs several round trips and one wait for the server's disk.
            batches: BatchDefaults {
                batch_size: Some(2000),
                ..BatchDefaults::default()
            },
            backlog_strategy: BacklogStrategy::LargeBatches,
            concurrency: 1,
            is_local: false,
        }
    }

    /// MySQL and MariaDB have the same types.
    fn dialect(&self) -> Dialect<'static> {
        Flavor::Mysql.dialect()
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
        time_zone::check(self.time_zone.as_deref(), checks);
    }

    fn address(&self, pipeline: &FactsContext<'_>) -> SinkAddress {
        SinkAddress::of_server("mysql", self, self.table.shown_name().clone(), pipeline)
    }

    fn has_local_zone(&self) -> bool {
        self.time_zone.as_deref().is_some_and(time_zone::is_local)
    }

    async fn find_hazards(&self, stream: &str, is_new: bool) -> Option<Vec<Hazard>> {
        super::hazards::find(self, stream, is_new).await
    }

    fn location(&self) -> String {
        self.shown_url()
    }

    async fn check_table(&self, stream: &str) -> Result<DestinationCheck, SqlFailure> {
        let mut inspection = Inspection::connect(self).await?;
        let check = lifecycle::inspect(&mut inspection, stream).await?;
        inspection.connection.close().await;
        Ok(check)
    }

    fn check_table_before_opening<'a>(&'a self, stream: &'a str) -> Option<TableCheck<'a>> {
        Some(Box::pin(async move {
            let mut inspection = Inspection::connect(self).await?;
            let check = lifecycle::inspect(&mut inspection, stream).await?;
            let opening = Mysql::open(self.clone(), inspection.connection);
            Ok((check, Box::pin(opening) as _))
        }))
    }

    async fn open_table(&self) -> Result<Box<dyn Database>, SqlFailure> {
        let connection = Inspection::connect(self).await?.connection;
        Mysql::open(self.clone(), connection).await
    }

    async fn open_ledger(
        &self,
        _purpose: ConnectionPurpose,
    ) -> Result<Box<dyn LedgerConnection>, SqlFailure> {
        Ok(Box::new(MysqlLedger::connect(self).await?))
    }

    async fn open_audit(
        &self,
        purpose: ConnectionPurpose,
    ) -> Result<Box<dyn AuditConnection>, ReadBackError> {
        Ok(Box::new(MysqlAudit::connect(self, purpose).await?))
    }

    fn limited_url(&self) -> Option<Url> {
        self.current_url().ok()
    }

    async fn connection_limits(&self) -> Result<ServerLimits, SqlFailure> {
        let limits = super::connection_limits::read(self);
        lifecycle::in_time(self.shown_url(), limits).await
    }
}
