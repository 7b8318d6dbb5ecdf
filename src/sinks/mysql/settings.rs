//! Settings of the mysql sink.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Mysql;
use super::dialect::Flavor;
use super::fill::MysqlUpdater;
use super::requirements::Inspection;
use super::server::Server;
use super::time_zone;
use crate::base::value::{Checks, Password, Url};
use crate::base::variable;
use crate::delivery::BacklogStrategy;
use crate::disposition::Fault;
use crate::message::envelope::SourceNames;
use crate::sinks::connection_limits::LimitedServer;
use crate::sinks::kit::table::ledger::LedgerSetup;
use crate::sinks::kit::table::{
    Database, Dialect, SqlSettings, TableLayout, TableSettings, Updater, lifecycle,
};
use crate::sinks::kit::tls::TlsFiles;
use crate::sinks::kit::url::{UrlSettings, UrlSource};
use crate::sinks::{BatchDefaults, ColumnLimits, DestinationCheck, ReadBackError, Shorthand};

/// Writes each message as a row of a table in MySQL or MariaDB. See docs/guides/databases.md#mysql-and-mariadb.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct MysqlSettings {
    /// The server and the database: `mysql://user@host:3306/database`. Without `ssl-mode`,
    /// connections to other machines use TLS with `VERIFY_IDENTITY`.
    /// Required, unless `url_file`, `url_env` or `url_credential` is set.
    /// Example: `"mysql://jetsink@db.example:3306/app"`.
    #[serde(skip_serializing_if = "Url::is_not_set")]
    pub url: Url,
    #[serde(flatten)]
    pub(super) url_source: UrlSource,
    #[serde(flatten)]
    pub(super) password: Password,
    #[serde(flatten)]
    pub(super) tls: TlsFiles,
    /// The time zone in which the server fills defaults such as `CURRENT_TIMESTAMP`, and runs
    /// triggers. The times that jetsink writes stay in UTC. Not set: UTC. See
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
                    checks.warn(
                        "the mysql sink does not read MYSQL_TCP_PORT; write the port in the URL",
                    );
                }
            }
            Err(invalid) => checks.refuse("url", invalid.what, invalid.remedy),
        }
    }
}

impl SqlSettings for MysqlSettings {
    const SHORTHAND: Shorthand = super::shorthand::SHORTHAND;
    const BACKLOG_STRATEGY: BacklogStrategy = BacklogStrategy::LargeBatches;
    /// A row has 8,126 bytes, and the unique index takes some.
    const COLUMN_LIMITS: ColumnLimits = ColumnLimits {
        row_width: 6800,
        width_of: super::types::bytes_in_row,
        pads_decimals: true,
        rounds_decimals: false,
        has_arrays: false,
    };

    /// MySQL and MariaDB have the same types.
    fn dialect() -> Dialect<'static> {
        Flavor::Mysql.dialect()
    }

    /// Each batch costs several round trips and one wait for the server's disk.
    fn preferred_batches() -> BatchDefaults {
        BatchDefaults {
            batch_size: Some(2000),
            ..BatchDefaults::default()
        }
    }

    fn ledger_setup(&self) -> Option<&dyn LedgerSetup> {
        Some(self)
    }

    fn limited_server(&self) -> Option<Arc<dyn LimitedServer>> {
        Some(Arc::new(self.clone()))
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

    fn shown_table(&self) -> String {
        format!("{} of {}", self.table.shown_name(), self.shown_url())
    }

    async fn check_table(self, source: &Arc<SourceNames>) -> Result<DestinationCheck, Fault> {
        let mut inspection = Inspection::connect(&self).await?;
        let check = lifecycle::inspect(&mut inspection, &source.stream).await?;
        inspection.connection.close().await;
        Ok(check)
    }

    async fn open_table(self) -> Result<impl Database + 'static, Fault> {
        Mysql::open(self).await
    }

    async fn open_updater(&self, layout: &TableLayout) -> Result<Box<dyn Updater>, ReadBackError> {
        Ok(Box::new(MysqlUpdater::open(self, layout).await?))
    }
}
