//! Settings of the postgres sink.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Postgres;
use super::connect::connect;
use super::faults::cannot_use;
use super::schema::{DIALECT, Schema, rows};
use super::server::Server;
use super::ssl_mode::Variables;
use crate::base::value::{Checks, Password, Url};
use crate::delivery::{BoxFuture, Sink};
use crate::disposition::{Fault, PartialOutages, Refusal};
use crate::jetstream::preflight::Past;
use crate::message::envelope::{Envelope, SourceNames};
use crate::message::record::Record;
use crate::sinks::kit::table::{
    Layout, TableReader, TableSettings, TableSink, check_tables, qualified,
};
use crate::sinks::kit::tls::TlsFiles;
use crate::sinks::kit::url::{UrlSettings, UrlSource};
use crate::sinks::{
    BatchDefaults, DestinationCheck, OpenError, ReadBack, ReadBackError, RowValue, Shorthand,
    SinkSettings, TableRows,
};

/// Writes each message as a row of a PostgreSQL table. See docs/guides/postgres-sink.md.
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

impl PostgresSettings {
    /// For each table, the settings of a sink that writes only there.
    fn each_table(&self, source: &SourceNames) -> Vec<Self> {
        let alone = |table| Self {
            table,
            ..self.clone()
        };
        let tables = self.table.each_table(&source.stream);
        tables.into_iter().map(alone).collect()
    }

    async fn look(&self, source: &SourceNames) -> Result<DestinationCheck, Fault> {
        let mut check = DestinationCheck::default();
        let (client, _connection) = connect(self).await?;
        let (name, layout) = (&self.table.table, Layout::new(&self.table));
        let schema = Schema::read(&client, name, &layout).await;
        let schema = schema.map_err(|error| cannot_use(self, &error))?;
        let layout = layout.for_table(schema.table.as_ref());
        check.findings = schema.warnings(name, &layout);
        let deletes = DIALECT.delete_findings(&qualified(name), schema.table.as_ref(), &layout);
        check.findings.extend(deletes);
        check.past = Past::New {
            empty_directory: None,
        };
        if schema.can_create(&layout) {
            check.to_be_created.push(self.table.in_words());
            return Ok(check);
        }
        if let Some(missing) = schema.missing(name, &layout) {
            check.findings.push(missing);
            return Ok(check);
        }
        let has_rows = rows(&client, &layout.has_rows(&qualified(name), &source.stream)).await;
        if has_rows.map_err(|error| cannot_use(self, &error))? != [["f"]] {
            check.past = Past::Unknown;
        }
        Ok(check)
    }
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
            Err(wrong) => checks.refuse("url", wrong.what, wrong.remedy),
        }
    }
}

impl SinkSettings for PostgresSettings {
    fn check_values(&mut self, checks: &mut Checks<'_>) {
        self.check_url_keys(checks);
        self.tls.check(checks);
        self.table.check(checks);
    }

    /// Each batch costs several answers of the server and one wait for its disk.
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
        DIALECT
            .preview(&self.table, record)
            .map(TableRows::into_first)
    }

    fn rows(&self, record: &Record) -> Result<Option<TableRows>, Refusal> {
        DIALECT.preview(&self.table, record).map(Some)
    }

    fn takes_markers(&self, stream: &str) -> bool {
        self.table.takes_markers(stream)
    }

    fn check_destination<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, DestinationCheck> {
        let check = |settings: Self| async move {
            let check = settings.look(source).await;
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
                let database = Postgres::open(settings).await;
                databases
                    .push(database.map_err(|fault| OpenError::Down(fault.detail().to_owned()))?);
            }
            Ok(Arc::new(TableSink::new(databases, &self.table, source)) as _)
        })
    }
}
