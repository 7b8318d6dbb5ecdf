//! Settings of the postgres sink.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Postgres;
use super::connect::connect;
use super::dialect::DIALECT;
use super::fill::PostgresUpdater;
use super::inspection::Inspection;
use super::server::Server;
use super::ssl_mode::Variables;
use crate::base::value::{Checks, Password, Url};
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

/// Writes each message as a row of a PostgreSQL table. See docs/guides/databases.md#postgresql.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PostgresSettings {
    /// The server and the database: `postgres://user@host:5432/database`. Separate several hosts
    /// with commas. Without `sslmode`, connections to other machines use TLS with `verify-full`.
    /// Required, unless `url_file`, `url_env` or `url_credential` is set.
    /// Example: `"postgres://jetsink@db.example:5432/app?sslmode=verify-full"`.
    #[serde(skip_serializing_if = "Url::is_not_set")]
    pub url: Url,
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
                warnings
                    .into_iter()
                    .for_each(|warning| checks.warn(warning));
            }
            Err(invalid) => checks.refuse("url", invalid.what, invalid.remedy),
        }
    }
}

impl SqlSettings for PostgresSettings {
    const SHORTHAND: Shorthand = super::shorthand::SHORTHAND;
    const BACKLOG_STRATEGY: BacklogStrategy = BacklogStrategy::LargeBatches;
    /// A row has 8,160 bytes, and jetsink's own columns take some.
    const COLUMN_LIMITS: ColumnLimits = ColumnLimits {
        row_width: 7700,
        width_of: super::types::bytes_in_row,
        pads_decimals: false,
        rounds_decimals: false,
        has_arrays: true,
    };

    fn dialect() -> Dialect<'static> {
        DIALECT
    }

    /// Each batch costs several responses of the server and one wait for its disk.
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
    }

    fn shown_table(&self) -> String {
        format!("{} of {}", self.table.shown_name(), self.shown_url())
    }

    async fn check_table(self, source: &Arc<SourceNames>) -> Result<DestinationCheck, Fault> {
        let (client, _connection) = connect(&self).await?;
        lifecycle::inspect(&mut Inspection::new(&self, &client), &source.stream).await
    }

    async fn open_table(self) -> Result<impl Database + 'static, Fault> {
        Postgres::open(self).await
    }

    async fn open_updater(&self, layout: &TableLayout) -> Result<Box<dyn Updater>, ReadBackError> {
        Ok(Box::new(PostgresUpdater::open(self, layout).await?))
    }
}
