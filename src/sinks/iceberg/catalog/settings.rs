//! The keys of `[sink.iceberg]` that say where the table is, and how jetsink authenticates.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use jetsink_base::secret_setting;
use jetsink_base::value::{Checks, Url};
use jetsink_sinks_kit::tls::TlsFiles;
use jetsink_sinks_web::oauth::OAuth2Settings;
use jetsink_sinks_web::transport as web;
use reqwest::header::{AUTHORIZATION, HeaderName, HeaderValue};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::rest::RestCatalog;
use super::sqlite::{SqliteCatalog, VersionHint};
use super::{Catalog, CatalogError, TableName};
use crate::storage::{Buckets, Location, Storage, StorageSettings, Vendor};

const SQLITE_SCHEME: &str = "sqlite:";
const CATALOG_REMEDY: &str = "write it like \"https://catalog.example.com/api/catalog\", or \
                              \"sqlite:lake/catalog.db\"";

/// Put this into the settings of the sink with `#[serde(flatten)]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct CatalogSettings {
    /// The URL of a REST catalog without `/v1`, or `sqlite:` and the path of a file that jetsink
    /// uses as the catalog. Required. Example: `"sqlite:/var/lib/jetsink/lake/catalog.db"`.
    #[serde(skip_serializing_if = "Url::is_not_set")]
    pub(crate) catalog: Url,
    /// For a REST catalog, the name of the warehouse. For a SQLite catalog, the directory or bucket in
    /// which new tables are created, by default the directory of the catalog file. Example: `"lake"`.
    pub(super) warehouse: Option<String>,
    /// The table with its namespace. A name without one is in the namespace `default`. Required.
    /// Example: `"shop.orders"`.
    #[serde(skip_serializing_if = "String::is_empty")]
    table: String,
    /// Where the files go if jetsink creates the table. Not set: the catalog decides.
    /// Example: `"s3://lake/shop/orders"`.
    pub(super) location: Option<String>,
    #[serde(flatten)]
    pub(super) token: Token,
    /// Headers for each request to a REST catalog. They are not treated as secrets.
    /// Example: `{ Polaris-Realm = "shop" }`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) headers: BTreeMap<String, String>,
    /// A proxy for the catalog and the bucket. Not set: jetsink connects directly and ignores the
    /// proxy variables of the environment. Example: `"http://proxy.example:3128"`.
    pub(super) proxy: Option<Url>,
    #[serde(flatten)]
    pub(super) tls: TlsFiles,
    /// Authentication at a REST catalog with OAuth 2.0 client credentials.
    pub(super) oauth2: OAuth2Settings,
    /// Authentication at a REST catalog with AWS signatures.
    pub(super) aws: AwsSettings,
    /// How jetsink reaches the bucket of the table.
    pub(super) storage: StorageSettings,
}

secret_setting! {
    pub(super) Token, "the bearer token for a REST catalog": "token_file", "token_env", "token_credential"
}

/// `[sink.iceberg.aws]`. The credentials come from the `AWS_…` variables, or from the role of the
/// pod or machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct AwsSettings {
    /// The service to sign for: `glue` or `s3tables`. Not set: requests are not signed.
    /// Example: `"glue"`.
    pub(super) service: Option<String>,
    /// The region of the catalog, and by default of the bucket. Required with `service`.
    /// Example: `"eu-central-1"`.
    pub(super) region: Option<String>,
}

impl CatalogSettings {
    /// A SQLite catalog in this directory.
    #[cfg(test)]
    pub(crate) fn in_directory(directory: &Path, table: &str) -> Self {
        Self {
            catalog: format!("{SQLITE_SCHEME}{}/catalog.db", directory.display()).into(),
            table: table.to_owned(),
            ..Self::default()
        }
    }

    /// The name with its namespace.
    pub(crate) fn table_name(&self) -> String {
        TableName::parse(&self.table).map_or_else(|| self.table.clone(), |name| name.to_string())
    }

    /// `None` for a REST catalog.
    pub(crate) fn file(&self) -> Option<&Path> {
        sqlite_file(&self.catalog)
    }

    pub(crate) fn destination(&self) -> String {
        let catalog = &self.catalog;
        format!("into the Iceberg table {} of {catalog}", self.table_name())
    }

    /// The catalog for a sink. This sends no request and creates nothing.
    pub(crate) fn open(&self) -> Result<Arc<dyn Catalog>, CatalogError> {
        self.open_with(VersionHint::Maintain)
    }

    /// As [`open`](Self::open), but loading the table never writes a file.
    pub(crate) fn open_to_read(&self) -> Result<Arc<dyn Catalog>, CatalogError> {
        self.open_with(VersionHint::Ignore)
    }

    fn open_with(&self, hint: VersionHint) -> Result<Arc<dyn Catalog>, CatalogError> {
        let table = TableName::parse(&self.table)
            .ok_or_else(|| CatalogError::Down("sink.iceberg.table names no table".into()))?;
        let Some(file) = sqlite_file(&self.catalog) else {
            return Ok(Arc::new(RestCatalog::new(self, table)?));
        };
        let location = self.new_table_location().ok_or_else(|| {
            CatalogError::Down("cannot determine the directory of sink.iceberg.catalog".into())
        })?;
        let storage = self.open_storage(None);
        Ok(Arc::new(SqliteCatalog::new(
            file, table, location, storage, hint,
        )))
    }

    pub(super) fn open_storage(&self, vendor: Option<Arc<dyn Vendor>>) -> Storage {
        let proxy = self.proxy.as_ref();
        let region = self.aws.region.as_deref();
        Storage::new(Buckets::new(
            &self.storage,
            &self.tls,
            proxy,
            region,
            vendor,
        ))
    }

    /// Where a SQLite catalog creates the table. `None` for a REST catalog.
    pub(crate) fn new_table_location(&self) -> Option<String> {
        let file = sqlite_file(&self.catalog)?;
        if let Some(location) = &self.location {
            return Some(location.trim_end_matches('/').to_owned());
        }
        let warehouse = match &self.warehouse {
            Some(location) if Location::parse(location).is_ok() => location.clone(),
            Some(relative) => file_location(Path::new(relative))?,
            None => file_location(std::path::absolute(file).ok()?.parent()?)?,
        };
        let directory = TableName::parse(&self.table)?.directory();
        Some(format!("{}/{directory}", warehouse.trim_end_matches('/')))
    }

    pub(crate) fn check(&mut self, checks: &mut Checks<'_>) {
        self.check_table(checks);
        if self.catalog.is_not_set() {
            checks.missing("catalog", CATALOG_REMEDY);
        } else if let Some(file) = sqlite_file(&self.catalog).map(PathBuf::from) {
            self.check_sqlite(file, checks);
        } else {
            self.check_rest(checks);
        }
        web::check_proxy(self.proxy.as_ref(), checks);
        self.tls.check(checks);
        self.storage.check(checks);
    }

    fn check_table(&self, checks: &mut Checks<'_>) {
        let remedy = "write it like \"shop.orders\": letters, digits, _ and -, with a dot after \
                      the namespace";
        if self.table.is_empty() {
            checks.missing("table", remedy);
        } else if TableName::parse(&self.table).is_none() {
            checks.refuse("table", "is not the name of a table", remedy);
        }
        if let Some(location) = &self.location {
            check_location("location", location, checks);
        }
    }

    fn check_sqlite(&mut self, mut file: PathBuf, checks: &mut Checks<'_>) {
        let text = file.to_string_lossy();
        if text.ends_with('/') || text.contains(':') || file.is_dir() {
            return checks.refuse("catalog", "names no local file", CATALOG_REMEDY);
        }
        checks.path("catalog", &mut file, CATALOG_REMEDY);
        self.catalog = format!("{SQLITE_SCHEME}{}", file.display()).into();
        if let Some(warehouse) = &mut self.warehouse {
            if warehouse.contains(':') {
                checks.replace_instance("warehouse", warehouse);
                check_location("warehouse", warehouse, checks);
            } else {
                let mut directory = PathBuf::from(warehouse.as_str());
                checks.path("warehouse", &mut directory, "name a directory or a bucket");
                *warehouse = directory.display().to_string();
            }
        }
        let headers = (!self.headers.is_empty()).then_some("headers");
        if let Some(key) = self.authentication_keys().first().copied().or(headers) {
            checks.refuse(key, "applies only to a REST catalog", "remove it");
        }
    }

    fn check_rest(&self, checks: &mut Checks<'_>) {
        let url = url::Url::parse(self.catalog.expose()).ok();
        let url = url.filter(|url| matches!(url.scheme(), "http" | "https"));
        match url {
            None => checks.refuse("catalog", "names no catalog", CATALOG_REMEDY),
            Some(url) if url.query().is_some() || url.fragment().is_some() => checks.refuse(
                "catalog",
                "has a query or a fragment",
                "remove it; sink.iceberg.warehouse names the warehouse",
            ),
            Some(url) if url.scheme() == "http" && self.tls.is_set() => checks.warn(
                "sink.iceberg names TLS files, but sink.iceberg.catalog has no TLS, so they apply \
                 only to the bucket; write the catalog with https://",
            ),
            Some(_) => {}
        }
        for (name, value) in &self.headers {
            match (HeaderName::try_from(name), HeaderValue::try_from(value)) {
                (Ok(name), Ok(_)) if name == AUTHORIZATION => {
                    checks.refuse("headers", "has a secret", "put the token into token_file");
                }
                (Ok(_), Ok(_)) => {}
                _ => checks.refuse(
                    "headers",
                    "has an invalid header",
                    "use letters, digits and - in a name, and no line break in a value",
                ),
            }
        }
        let keys = self.authentication_keys();
        if keys.len() > 1 {
            let what = "the catalog has more than one kind of authentication";
            checks.refuse_together(&keys, what, "keep one of token_file, oauth2 and aws");
        }
        self.oauth2.check("iceberg", &self.tls, checks);
        match (&self.aws.service, &self.aws.region) {
            (Some(_), None) => checks.missing("aws.region", "write it like \"eu-central-1\""),
            (None, Some(_)) => checks.missing("aws.service", "write \"glue\" or \"s3tables\""),
            (Some(_), Some(_)) | (None, None) => {}
        }
    }

    /// One key for each kind of authentication that is set.
    fn authentication_keys(&self) -> Vec<&'static str> {
        let kinds = [
            ("token_file", self.token.source().is_some()),
            ("oauth2.token_url", self.oauth2.is_set()),
            ("aws.service", self.aws.service.is_some()),
        ];
        let set = kinds.into_iter().filter(|(_, is_set)| *is_set);
        set.map(|(key, _)| key).collect()
    }
}

fn check_location(key: &str, location: &str, checks: &mut Checks<'_>) {
    if Location::parse(location).is_err() {
        let remedy = "write it like \"s3://bucket/folder\", with gs:// or abfss://, or as an \
                      absolute path";
        checks.refuse(key, "is not a location that jetsink supports", remedy);
    }
}

/// Also reads `sqlite:///path`, and `sqlite:////path` as pyiceberg spells it. The result never
/// begins with two slashes, so it means the same when it is read again.
fn sqlite_file(catalog: &Url) -> Option<&Path> {
    let path = catalog.expose().strip_prefix(SQLITE_SCHEME)?;
    let mut path = path.strip_prefix("//").unwrap_or(path);
    while path.starts_with("//") {
        path = path.strip_prefix('/')?;
    }
    Some(Path::new(path))
}

/// The metadata of a table has only absolute locations.
fn file_location(directory: &Path) -> Option<String> {
    let absolute = std::path::absolute(directory).ok()?;
    Some(format!("file://{}", absolute.to_str()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(text: &str) -> (CatalogSettings, Vec<String>) {
        let mut settings: CatalogSettings = toml::from_str(text).unwrap();
        let mut checks = Checks::new("sink.iceberg", Vec::new());
        settings.check(&mut checks);
        let mistakes = checks.into_findings().0.into_iter();
        (
            settings,
            mistakes.flat_map(|mistake| mistake.keys).collect(),
        )
    }

    #[test]
    fn each_mistake_names_its_key() {
        for (text, key) in [
            ("", "catalog"),
            ("catalog = 'lake'", "catalog"),
            ("catalog = 'sqlite:lake/'", "catalog"),
            ("catalog = 'sqlite::memory:'", "catalog"),
            ("catalog = 'https://c?warehouse=w'", "catalog"),
            (
                "catalog = 'sqlite:c.db'\nwarehouse = 'hdfs://a/b'",
                "warehouse",
            ),
            ("catalog = 'sqlite:c.db'\ntoken_env = 'T'", "token_file"),
            ("catalog = 'https://c'\nheaders.'a b' = 'c'", "headers"),
            ("catalog = 'https://c'\nlocation = 'relative'", "location"),
            ("catalog = 'https://c'\naws.service = 'glue'", "aws.region"),
            (
                "catalog = 'https://c'\nstorage.access_key_id = 'k'",
                "storage.access_key_id",
            ),
        ] {
            let (_, keys) = checked(&format!("table = 'shop.orders'\n{text}"));
            assert_eq!(keys.first(), Some(&format!("sink.iceberg.{key}")), "{text}");
        }
    }

    #[test]
    fn each_spelling_of_an_absolute_path_names_the_same_file() {
        for slashes in ["/", "///", "////"] {
            let (settings, _) = checked(&format!("catalog = 'sqlite:{slashes}lake/c.db'"));
            assert_eq!(
                sqlite_file(&settings.catalog),
                Some(Path::new("/lake/c.db"))
            );
        }
    }

    #[test]
    fn a_new_table_is_beside_the_file_unless_a_setting_says_otherwise() {
        for (more, location) in [
            ("", "file:///lake/shop/orders"),
            ("warehouse = 's3://lake/'", "s3://lake/shop/orders"),
            ("location = 's3://lake/orders/'", "s3://lake/orders"),
        ] {
            let text = format!("catalog = 'sqlite:///lake/c.db'\ntable = 'shop.orders'\n{more}");
            let (settings, mistakes) = checked(&text);
            assert!(mistakes.is_empty(), "{mistakes:?}");
            assert_eq!(settings.new_table_location().unwrap(), location);
        }
    }
}
