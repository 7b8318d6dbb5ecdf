//! The clients of the buckets that hold a table's files.
//!
//! A *grant* holds the endpoints and credentials that the catalog, as their *vendor*, has sent.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use jetsink_base::value::Url;
use jetsink_diagnostics::Detail;
use jetsink_sinks_kit::tls::TlsFiles;
use jetsink_sinks_web::bucket::{
    Checksums, Connector, S3Encryption, S3Options, demands_checksum, fault, has_status, is_denied,
};
use jetsink_sinks_web::cloud_variables::{self, InvalidVariable};
use object_store::aws::AwsCredential;
use object_store::azure::{AzureCredential, MicrosoftAzureBuilder, split_sas};
use object_store::gcp::{GcpCredential, GoogleCloudStorageBuilder};
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt as _, StaticCredentialProvider};
use parking_lot::Mutex;

use super::StorageError;
use super::grant::{Grant, Vendor};
use super::location::Bucket;
use super::policy::Policy;
use super::settings::StorageSettings;

/// Opens clients as they are needed, and replaces them when their credentials change.
pub(crate) struct Buckets {
    settings: StorageSettings,
    tls: TlsFiles,
    proxy: Option<Url>,
    /// The region of an AWS catalog, which keeps its tables there unless it says otherwise.
    catalog_region: Option<String>,
    vendor: Option<Arc<dyn Vendor>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    grant: Grant,
    /// Outlives the clients, so that new credentials need no new connections.
    connector: Option<Connector>,
    /// By bucket and by the scope of the grant.
    clients: HashMap<(Bucket, Option<usize>), Arc<dyn ObjectStore>>,
    /// Some stores reject checksums, so uploads have them only after the store has demanded them.
    checksums: Checksums,
}

impl Buckets {
    pub(crate) fn new(
        settings: &StorageSettings,
        tls: &TlsFiles,
        proxy: Option<&Url>,
        catalog_region: Option<&str>,
        vendor: Option<Arc<dyn Vendor>>,
    ) -> Self {
        Self {
            settings: settings.clone(),
            tls: tls.clone(),
            proxy: proxy.cloned(),
            catalog_region: catalog_region.map(str::to_owned),
            vendor: vendor.filter(|_| settings.uses_vended_credentials()),
            state: Mutex::default(),
        }
    }

    pub(super) fn accept(&self, grant: Grant) {
        let mut state = self.state.lock();
        if state.grant != grant {
            state.grant = grant;
            state.clients.clear();
        }
    }

    pub(super) fn policy(&self, location: &str) -> Policy {
        Policy::of(&self.state.lock().grant, location)
    }

    /// Sends a request, and repeats it once if jetsink can remove the cause of its failure.
    pub(super) async fn request<T, Response>(
        &self,
        location: &str,
        bucket: &Bucket,
        key: &Path,
        send: impl Fn(Arc<dyn ObjectStore>, Path) -> Response + Send + Sync,
    ) -> Result<T, StorageError>
    where
        T: Send,
        Response: Future<Output = object_store::Result<T>> + Send,
    {
        let client = self.client(location, bucket)?;
        let error = match send(client, key.clone()).await {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        if !self.remove_cause(&error).await {
            return Err(self.classify(location, &error));
        }
        let client = self.client(location, bucket)?;
        let result = send(client, key.clone()).await;
        result.map_err(|error| self.classify(location, &error))
    }

    async fn remove_cause(&self, error: &Error) -> bool {
        if demands_checksum(error) {
            let mut state = self.state.lock();
            state.checksums = Checksums::Sha256;
            state.clients.clear();
            return true;
        }
        // S3 responds to an expired token with 400.
        let may_have_expired = is_denied(error) || has_status(error, 400);
        let Some(vendor) = self.vendor.as_ref().filter(|_| may_have_expired) else {
            return false;
        };
        let Some(grant) = vendor.renew().await else {
            return false;
        };
        self.accept(grant);
        true
    }

    fn classify(&self, location: &str, error: &Error) -> StorageError {
        if matches!(error, Error::NotFound { .. }) {
            return StorageError::NotFound(location.to_owned());
        }
        let fault = fault(error, "the location of the table");
        if fault.is_throttling() {
            return StorageError::Failed(fault);
        }
        // The next request reads keys and certificates again, so new ones need no restart.
        let mut state = self.state.lock();
        state.connector = None;
        state.clients.clear();
        let mut detail = format!("{location}: {}", fault.detail());
        if Policy::of(&state.grant, location).demands_remote_signing {
            detail.push_str(
                "; the catalog offers remote signing, which jetsink does not support, so let the \
                 catalog vend credentials, or set them in sink.iceberg.storage",
            );
        }
        if is_denied(error) {
            StorageError::Denied(detail)
        } else {
            StorageError::down(Detail::new(detail, fault.cause()))
        }
    }

    fn client(
        &self,
        location: &str,
        bucket: &Bucket,
    ) -> Result<Arc<dyn ObjectStore>, StorageError> {
        let mut state = self.state.lock();
        let scope = state.grant.scope_of(location);
        let key = (bucket.clone(), scope);
        if let Some(client) = state.clients.get(&key) {
            return Ok(Arc::clone(client));
        }
        let connector = match state.connector.clone() {
            Some(connector) => connector,
            None => Connector::new("iceberg", &self.tls, self.proxy.as_ref())
                .map_err(StorageError::down)?,
        };
        state.connector = Some(connector.clone());
        let granted = Granted {
            grant: &state.grant,
            scope,
            has_credentials: self.vendor.is_some(),
        };
        let encryption = Policy::of(&state.grant, location).encryption;
        let encryption = encryption.map_err(|error| StorageError::down(error.to_string()))?;
        let invalid = |error: InvalidVariable| StorageError::down(error.to_string());
        let client = match bucket {
            Bucket::S3(name) => {
                connector.open_s3(self.s3(granted, state.checksums, encryption)?, name)
            }
            Bucket::Google(name) => connector.open_google(
                google(cloud_variables::google().map_err(invalid)?, granted),
                name,
            ),
            Bucket::Azure { container, host } => connector.open_azure(
                azure(
                    cloud_variables::azure().map_err(invalid)?,
                    granted,
                    host.as_deref(),
                ),
                container,
            ),
        };
        let client = client.map_err(|error| StorageError::down(error.to_string()))?;
        state.clients.insert(key, Arc::clone(&client));
        Ok(client)
    }

    fn s3<'a>(
        &'a self,
        granted: Granted<'a>,
        checksums: Checksums,
        encryption: Option<S3Encryption>,
    ) -> Result<S3Options<'a>, StorageError> {
        let settings = &self.settings;
        let key = settings.access_key().read("sink.iceberg.storage");
        let key = key
            .map_err(StorageError::down)?
            .or_else(|| vended_key(granted));
        let endpoint = settings.endpoint.as_ref().map(Url::expose);
        let region = settings.region.as_deref();
        Ok(S3Options {
            endpoint: endpoint.or_else(|| granted.property("s3.endpoint")),
            region: region
                .or_else(|| granted.property("s3.region"))
                .or_else(|| granted.property("client.region")),
            default_region: self.catalog_region.as_deref(),
            key,
            checksums,
            encryption,
        })
    }
}

/// The part of a grant that applies to one location.
#[derive(Clone, Copy)]
struct Granted<'a> {
    grant: &'a Grant,
    scope: Option<usize>,
    /// False if the settings turn the catalog's credentials off.
    has_credentials: bool,
}

impl<'a> Granted<'a> {
    fn property(self, name: &str) -> Option<&'a str> {
        self.grant.property(self.scope, name)
    }

    fn credential(self, name: &str) -> Option<String> {
        let value = self.property(name).filter(|_| self.has_credentials);
        value.map(str::to_owned)
    }
}

fn vended_key(granted: Granted<'_>) -> Option<AwsCredential> {
    Some(AwsCredential {
        key_id: granted.credential("s3.access-key-id")?,
        secret_key: granted.credential("s3.secret-access-key")?,
        token: granted.credential("s3.session-token"),
    })
}

fn google(builder: GoogleCloudStorageBuilder, granted: Granted<'_>) -> GoogleCloudStorageBuilder {
    let Some(bearer) = granted.credential("gcs.oauth2.token") else {
        return builder;
    };
    let provider = StaticCredentialProvider::new(GcpCredential { bearer });
    builder.with_credentials(Arc::new(provider))
}

fn azure(
    builder: MicrosoftAzureBuilder,
    granted: Granted<'_>,
    host: Option<&str>,
) -> MicrosoftAzureBuilder {
    let Some(host) = host else {
        return builder;
    };
    let account = host.split('.').next().unwrap_or(host);
    let builder = builder.with_account(account);
    let token = granted
        .credential(&format!("adls.sas-token.{host}"))
        .or_else(|| granted.credential(&format!("adls.sas-token.{account}")));
    let Some(parameters) = token.and_then(|token| split_sas(&token).ok()) else {
        return builder;
    };
    let provider = StaticCredentialProvider::new(AzureCredential::SASToken(parameters));
    builder.with_credentials(Arc::new(provider))
}

/// Exactly these bytes of an object. Neighbouring ranges share a request.
pub(super) async fn ranges(
    store: Arc<dyn ObjectStore>,
    key: Path,
    ranges: Vec<Range<u64>>,
) -> object_store::Result<Vec<Bytes>> {
    let fetch = |range: Range<u64>| {
        let store = Arc::clone(&store);
        let key = key.clone();
        async move {
            let length = range.end.saturating_sub(range.start);
            let part = store.get_range(&key, range).await?;
            // The library returns less than was asked for, or panics while it cuts the parts.
            if u64::try_from(part.len()) != Ok(length) {
                return Err(Error::Generic {
                    store: "bucket",
                    source: "the object is shorter than its metadata says".into(),
                });
            }
            Ok(part)
        }
    };
    let largest_gap = object_store::OBJECT_STORE_COALESCE_DEFAULT;
    object_store::coalesce_ranges(&ranges, fetch, largest_gap).await
}
