//! `[sink.iceberg.storage]`.

use jetsink_base::value::{Checks, Url};
use jetsink_sinks_web::bucket::{AccessKey, AccessKeyId, SecretAccessKey};
use jetsink_sinks_web::{cloud_variables, transport as web};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How jetsink reaches the bucket of the table. These settings override what the catalog says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct StorageSettings {
    /// The address of an S3-compatible store. Example: `"https://s3.example.com:9000"`.
    pub(super) endpoint: Option<Url>,
    /// The region of an S3 bucket. Not set: the region that the catalog names, or `AWS_REGION`.
    /// Example: `"eu-central-1"`.
    pub(super) region: Option<String>,
    /// The access key id for S3. Not set: the credentials from the catalog, the `AWS_…` variables,
    /// or the machine's cloud identity. Example: `"jetsink"`.
    pub(super) access_key_id: Option<String>,
    #[serde(flatten)]
    access_key_id_source: AccessKeyId,
    #[serde(flatten)]
    secret_access_key: SecretAccessKey,
    /// Whether jetsink asks a REST catalog for credentials for the bucket, if `access_key_id` is
    /// not set.
    vended_credentials: bool,
}

impl Default for StorageSettings {
    fn default() -> Self {
        Self {
            endpoint: None,
            region: None,
            access_key_id: None,
            access_key_id_source: AccessKeyId::default(),
            secret_access_key: SecretAccessKey::default(),
            vended_credentials: true,
        }
    }
}

impl StorageSettings {
    pub(super) fn access_key(&self) -> AccessKey<'_> {
        AccessKey {
            written_id: self.access_key_id.as_deref(),
            id: &self.access_key_id_source,
            secret: &self.secret_access_key,
        }
    }

    pub(crate) fn uses_vended_credentials(&self) -> bool {
        self.vended_credentials && !self.access_key().has_id()
    }

    pub(crate) fn check(&self, checks: &mut Checks<'_>) {
        if let Some(endpoint) = &self.endpoint {
            web::check_url(
                "storage.endpoint",
                endpoint,
                "http://127.0.0.1:9000",
                checks,
            );
            cloud_variables::check_aws_allows_http("storage.endpoint", endpoint.expose(), checks);
        }
        self.access_key().check("storage.", checks);
    }
}
