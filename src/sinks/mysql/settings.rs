//! Settings of the mysql sink.

use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::Mysql;
use super::connect::cell;
use super::dialect::Flavor;
use super::requirements::Inspection;
use super::server::Server;
use crate::base::value::{Checks, Password, Url};
use crate::delivery::{BoxFuture, Sink};
use crate::disposition::{Fault, PartialOutages, Refusal};
use crate::jetstream::preflight::Past;
use crate::message::envelope::{Envelope, SourceNames};
use crate::message::record::Record;
use crate::sinks::kit::table::{TableReader, TableSettings, TableSink, check_tables};
use crate::sinks::kit::tls::TlsFiles;
use crate::sinks::kit::url::{UrlSettings, UrlSource};
use crate::sinks::{
    BatchDefaults, DestinationCheck, OpenError, ReadBack, ReadBackError, RowValue, Shorthand,
    SinkSettings, TableRows,
};

/// For connecting and for reading or creating one table.
const INSPECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// Writes each message as a row of a table in MySQL or MariaDB. See docs/guides/mysql-sink.md.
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
    #[serde(flatten)]
    pub(super) table: TableSettings,
}

impl MysqlSettings {
    /// For each table, the settings of a sink that writes only there.
    fn each_table(&self, source: &SourceNames) -> Vec<Self> {
        let alone = |table| Self {
            table,
            ..self.clone()
        };
        let tables = self.table.each_table(&source.stream);
        tables.into_iter().map(alone).collect()
    }

    async fn check_table(&self, source: &SourceNames) -> Result<DestinationCheck, Fault> {
        let mut inspection = Inspection::connect(self).await?;
        let mut check = DestinationCheck {
            findings: inspection.warnings(),
            past: Past::New {
                empty_directory: None,
            },
            ..DestinationCheck::default()
        };
        if let Some(missing) = inspection.missing() {
            if inspection.can_create() {
                check.to_be_created.push(self.table.in_words());
            } else {
                check.findings.push(missing);
            }
        } else {
            inspection.check_access().await?;
            let sql = inspection.layout.has_rows(&inspection.name, &source.stream);
            let rows = inspection.connection.query(&sql).await;
            let rows = rows.map_err(|error| inspection.fault(&error))?;
            if rows.iter().any(|row| cell(row, 0) != "0") {
                check.past = Past::Unknown;
            }
        }
        inspection.connection.close().await;
        Ok(check)
    }

    async fn in_time<T>(
        &self,
        step: impl Future<Output = Result<T, Fault>> + Send,
    ) -> Result<T, Fault> {
        timeout(INSPECTION_TIMEOUT, Box::pin(step))
            .await
            .unwrap_or_else(|_| {
                let url = self.shown_url();
                Err(Fault::sink_down(format!(
                    "cannot use {url}: no response within {INSPECTION_TIMEOUT:?}"
                )))
            })
    }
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
            }
            Err(wrong) => checks.refuse("url", wrong.what, wrong.remedy),
        }
    }
}

impl SinkSettings for MysqlSettings {
    fn check_values(&mut self, checks: &mut Checks<'_>) {
        self.check_url_keys(checks);
        self.tls.check(checks);
        self.table.check(checks);
    }

    /// Each batch costs several round trips and one wait for the server's disk.
    fn batch_defaults(&self) -> BatchDefaults {
        BatchDefaults {
            batch_size: Some(2000),
            ..BatchDefaults::default()
        }
    }

    fn shorthand(&self) -> Option<Shorthand> {
        Some(super::shorthand::SHORTHAND)
    }

    fn destination(&self) -> String {
        format!("into table {} of {}", self.table.table, self.shown_url())
    }

    fn partial_outages(&self) -> PartialOutages {
        PartialOutages::of_template(self.table.table_names().len() > 1)
    }

    fn keys_reading_body(&self) -> Vec<String> {
        self.table.keys_reading_body()
    }

    fn refuses(&self, envelope: &Envelope) -> Option<Refusal> {
        self.table.refuses(envelope)
    }

    fn row(&self, record: &Record) -> Result<Vec<RowValue>, Refusal> {
        Ok(self.rows(record)?.unwrap_or_default().into_first())
    }

    /// Both servers have the same types.
    fn rows(&self, record: &Record) -> Result<Option<TableRows>, Refusal> {
        Flavor::Mysql
            .dialect()
            .preview(&self.table, record)
            .map(Some)
    }

    fn takes_markers(&self, stream: &str) -> bool {
        self.table.takes_markers(stream)
    }

    fn check_destination<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, DestinationCheck> {
        let check = |settings: Self| async move {
            let check = settings.in_time(settings.check_table(source)).await;
            check.unwrap_or_else(|fault| DestinationCheck::down(fault.detail()))
        };
        let tables = self.each_table(source).into_iter();
        Box::pin(check_tables(tables.map(check).collect()))
    }

    fn read_back(&self, source: &SourceNames) -> Result<Box<dyn ReadBack>, ReadBackError> {
        let reader = TableReader::new(self.clone(), &self.table, &source.stream)?;
        Ok(Box::new(reader))
    }

    fn open<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>> {
        Box::pin(async move {
            let mut databases = Vec::new();
            for settings in self.each_table(source) {
                let database = self.in_time(Mysql::open(settings)).await;
                databases
                    .push(database.map_err(|fault| OpenError::Down(fault.detail().to_owned()))?);
            }
            Ok(Arc::new(TableSink::new(databases, &self.table, source)) as _)
        })
    }
}
