//! `[sink.iceberg.storage]`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::base::value::secret::secret_setting;
use crate::base::value::{Checks, Url};
use crate::sinks::kit::web;

/// How jetsink reaches the bucket of the table. These settings override what the catalog says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(in crate::sinks::iceberg) struct StorageSettings {
    /// The address of an S3-compatible store. Example: `"https://s3.example.com:9000"`.
    pub(super) endpoint: Option<Url>,
    /// The region of an S3 bucket. Not set: the region that the catalog names, or `AWS_REGION`.
    /// Example: `"eu-central-1"`.
    pub(super) region: Option<String>,
    /// The access key id for S3. Not set: the credentials from the catalog, the `AWS_…` variables,
    /// or the machine's cloud identity. Example: `"jetsink"`.
    pub(super) access_key_id: Option<String>,
    #[serde(flatten)]
    pub(super) secret_access_key: SecretAccessKey,
    /// Whether jetsink asks a REST catalog for credentials for the bucket, if `access_key_id` is
    /// not set.
    vended_credentials: bool,
}

secret_setting! {
    pub(super) SecretAccessKey, "the secret access key":
    "secret_access_key_file", "secret_access_key_env", "secret_access_key_credential"
}

impl Default for StorageSettings {
    fn default() -> Self {
        Self {
            endpoint: None,
            region: None,
            access_key_id: None,
            secret_access_key: SecretAccessKey::default(),
            vended_credentials: true,
        }
    }
}

impl StorageSettings {
    pub(in crate::sinks::iceberg) const fn uses_vended_credentials(&self) -> bool {
        self.vended_credentials && self.access_key_id.is_none()
    }

    pub(in crate::sinks::iceberg) fn check(&self, checks: &mut Checks<'_>) {
        if let Some(endpoint) = &self.endpoint {
            web::check_url(
                "storage.endpoint",
                endpoint,
                "http://127.0.0.1:9000",
                checks,
            );
        }
        checks.require(
            self.access_key_id.is_some() == self.secret_access_key.source().is_some(),
            &["storage.access_key_id", "storage.secret_access_key_file"],
            "is only one of the two parts of an access key",
            "set access_key_id and secret_access_key_file, or neither",
        );
    }
}
