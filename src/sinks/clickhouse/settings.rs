//! Settings of the clickhouse sink.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jetsink_base::value::{Checks, ConfigDuration, Password, Url};
use jetsink_delivery::BacklogStrategy;
use jetsink_diagnostics::Detail;
use jetsink_disposition::Fault;
use jetsink_sinks_contract::sql::failure::SqlFailure;
use jetsink_sinks_contract::url::{UrlSettings, UrlSource};
use jetsink_sinks_contract::{
    BatchDefaults, ColumnLimits, DestinationCheck, FactsContext, ReadBackError, SinkAddress,
};
use jetsink_sinks_kit::tls::TlsFiles;
use jetsink_sinks_table::ledger::ConnectionPurpose;
use jetsink_sinks_table::{
    AuditConnection, Database, Dialect, SqlSettings, SqlSinkProfile, TableSettings, lifecycle,
};
use jetsink_sinks_web::client::{Protocol, WebClient};
use jetsink_sinks_web::transport as web;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Clickhouse;
use super::audit::ClickhouseAudit;
use super::dialect::DIALECT;
use super::inspection::Inspection;
use super::session::Server;

/// Writes each message as a row of a ClickHouse table. See docs/guides/databases.md#clickhouse.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ClickhouseSettings {
    /// The URL of the server's HTTP interface, including the user name. You can add ClickHouse
    /// settings as query parameters. Required, unless `url_file`, `url_env` or `url_credential` is
    /// set. Example: `"https://jetsink@clickhouse.example:8443"`.
    #[serde(skip_serializing_if = "Url::is_not_set")]
    pub(crate) url: Url,
    #[serde(flatten)]
    pub(super) url_source: UrlSource,
    #[serde(flatten)]
    pub(super) password: Password,
    /// A proxy. Not set: jetsink connects directly and ignores the proxy variables of the
    /// environment. Example: `"http://proxy.example:3128"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) proxy: Option<Url>,
    #[serde(flatten)]
    pub(super) tls: TlsFiles,
    #[serde(flatten)]
    pub(super) table: TableSettings,
}

impl ClickhouseSettings {
    /// The fault when jetsink cannot look at the table.
    pub(super) fn cannot_use(&self, detail: impl Into<Detail>) -> Fault {
        let detail = detail.into();
        Fault::sink_down(detail.reworded(format!("cannot use {}: {detail}", self.shown_url())))
    }

    /// ClickHouse takes the database from the query, which is otherwise not shown.
    fn database_in_url(&self) -> Option<String> {
        let url = url::Url::parse(self.current_url().ok()?.expose()).ok()?;
        let (_, name) = url
            .query_pairs()
            .find(|(parameter, _)| parameter == "database")?;
        name.chars()
            .all(|character| character.is_alphanumeric() || "-_".contains(character))
            .then(|| name.into_owned())
    }

    pub(super) fn client(&self) -> Result<Arc<WebClient>, Fault> {
        let client = WebClient::new(
            "clickhouse",
            &self.tls,
            self.proxy.as_ref(),
            Protocol::Http1,
        );
        client
            .map(Arc::new)
            .map_err(|fault| self.cannot_use(fault.detail()))
    }
}

impl UrlSettings for ClickhouseSettings {
    const SECTION: &'static str = "sink.clickhouse";
    const EXAMPLE: &'static str = "http://localhost:8123";

    fn url_keys(&self) -> (&Url, &UrlSource) {
        (&self.url, &self.url_source)
    }

    fn check_url(&self, url: &Url, checks: &mut Checks<'_>) {
        if web::check_url("url", url, Self::EXAMPLE, checks) {
            self.tls.check_scheme(
                url.expose().starts_with("https://"),
                "write the URL with https://",
                checks,
            );
        }
    }
}

#[async_trait]
impl SqlSettings for ClickhouseSettings {
    fn profile(&self) -> SqlSinkProfile {
        SqlSinkProfile {
            name: "clickhouse",
            column_limits: ColumnLimits::DEFAULT,
            // Each insert makes a part of the table, which ClickHouse must merge with others. It
            // wants few and large ones.
            batches: BatchDefaults {
                batch_size: Some(5000),
                linger: Some(ConfigDuration(Duration::from_secs(1))),
                ..BatchDefaults::default()
            },
            backlog_strategy: BacklogStrategy::Ordinary,
            concurrency: usize::MAX,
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
        web::check_proxy(self.proxy.as_ref(), checks);
        self.tls.check(checks);
        // In the names and texts of ClickHouse's SQL, a backslash begins an escape.
        let description = "has a name with a backslash";
        let remedy = "choose a name without one";
        let mut tables = self.table.table_names().iter();
        checks.require(
            !tables.any(|name| name.contains('\\')),
            &["table"],
            description,
            remedy,
        );
        checks.require(
            !self.table.values().keys().any(|name| name.contains('\\')),
            &["columns"],
            description,
            remedy,
        );
    }

    fn address(&self, pipeline: &FactsContext<'_>) -> SinkAddress {
        SinkAddress::of_server(
            "clickhouse",
            self,
            self.table.shown_name().clone(),
            pipeline,
        )
    }

    async fn find_repair_risks(&self) -> Vec<String> {
        self.read_repair_risks().await.unwrap_or_default()
    }

    fn location(&self) -> String {
        self.shown_url()
    }

    fn shown_table(&self) -> String {
        let table = &self.table.table;
        let database = self.database_in_url().filter(|_| !table.contains('.'));
        let database = database.map(|name| format!("{name}.")).unwrap_or_default();
        format!("{database}{table} of {}", self.shown_url())
    }

    async fn check_table(&self, stream: &str) -> Result<DestinationCheck, SqlFailure> {
        let server = Server::new(self, self.client()?)?;
        lifecycle::inspect(&mut Inspection::new(self, &server), stream).await
    }

    async fn open_table(&self) -> Result<Box<dyn Database>, SqlFailure> {
        Ok(Box::new(Clickhouse::open(self.clone()).await?))
    }

    async fn open_audit(
        &self,
        purpose: ConnectionPurpose,
    ) -> Result<Box<dyn AuditConnection>, ReadBackError> {
        Ok(Box::new(ClickhouseAudit::new(self, purpose)?))
    }
}
