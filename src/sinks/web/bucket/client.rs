//! Builds the object_store library's client for one bucket of S3, Google Cloud Storage or Azure. A
//! [`Connector`] supplies the HTTP connections.

use std::error::Error as _;
use std::sync::Arc;

use jetsink_base::secret::Secret;
use jetsink_base::variable;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{ObjectStore, RetryConfig, StaticCredentialProvider};

use super::transport::Connector;
use crate::cloud_variables::{self, InvalidVariable};

/// Which checksum an upload to S3 has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Checksums {
    /// None, unless `AWS_CHECKSUM_ALGORITHM` names one.
    #[default]
    Default,
    /// SHA-256, which costs nothing extra because the request's signature needs that digest too.
    Sha256,
}

/// The server-side encryption of an upload. The KMS variants can name the id of a key.
pub enum S3Encryption {
    Managed,
    Kms(Option<String>),
    DualLayerKms(Option<String>),
    /// The key itself, in base64.
    CustomerKey(String),
}

impl S3Encryption {
    fn apply(self, builder: AmazonS3Builder) -> AmazonS3Builder {
        // The library does not export the type of these options.
        let set = |builder: AmazonS3Builder, option: &str, value: &str| match option.parse() {
            Ok(option) => builder.with_config(option, value),
            Err(_) => builder,
        };
        let kind = "aws_server_side_encryption";
        match self {
            Self::Managed => set(builder, kind, "AES256"),
            Self::Kms(None) => set(builder, kind, "aws:kms"),
            Self::DualLayerKms(None) => set(builder, kind, "aws:kms:dsse"),
            Self::Kms(Some(id)) => builder.with_sse_kms_encryption(id),
            Self::DualLayerKms(Some(id)) => builder.with_dsse_kms_encryption(id),
            Self::CustomerKey(key) => builder.with_ssec_encryption(key),
        }
    }
}

/// The settings of a sink that override the environment variables `AWS_…`.
pub struct S3Options<'a> {
    pub endpoint: Option<&'a str>,
    pub region: Option<&'a str>,
    /// Applies if neither `region` nor the variables name a region.
    pub default_region: Option<&'a str>,
    pub key: Option<AwsCredential>,
    pub checksums: Checksums,
    pub encryption: Option<S3Encryption>,
}

/// The settings and variables of a bucket do not fit together.
#[derive(Debug, thiserror::Error)]
#[error("{cause}; check {variables}")]
pub struct BucketClientError {
    cause: String,
    variables: &'static str,
}

impl From<InvalidVariable> for BucketClientError {
    fn from(error: InvalidVariable) -> Self {
        Self {
            cause: error.to_string(),
            variables: "its value",
        }
    }
}

impl Connector {
    pub fn open_s3(
        self,
        options: S3Options<'_>,
        bucket: &str,
    ) -> Result<Arc<dyn ObjectStore>, BucketClientError> {
        // Parts of the names of overridden variables. An invalid value is no error in those.
        let mut overridden = Vec::new();
        overridden.extend(options.endpoint.map(|_| "ENDPOINT"));
        overridden.extend(options.region.map(|_| "REGION"));
        if options.key.is_some() {
            overridden.extend(["ACCESS_KEY", "TOKEN"]);
        }
        let mut builder = cloud_variables::aws(&overridden)?;
        if let Some(endpoint) = options.endpoint {
            // Of the two keys for an endpoint, this one has precedence.
            builder = builder.with_config(AmazonS3ConfigKey::S3Endpoint, endpoint);
        }
        let has_region = builder
            .get_config_value(&AmazonS3ConfigKey::Region)
            .is_some();
        let default_region = if has_region {
            None
        } else {
            options.default_region
        };
        if let Some(region) = options.region.or(default_region) {
            builder = builder.with_region(region);
        }
        if let Some(encryption) = options.encryption {
            builder = encryption.apply(builder);
        }
        if let Some(key) = options.key {
            builder = builder
                .with_credentials(Arc::new(StaticCredentialProvider::new(key)))
                .with_skip_signature(false);
        }
        if options.checksums == Checksums::Sha256 {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        let store = builder
            .with_bucket_name(bucket)
            .with_retry(no_retries())
            .with_client_options(Self::options())
            .with_http_connector(self)
            .build();
        into_client(store, "the variables AWS_…")
    }

    pub fn open_google(
        self,
        builder: GoogleCloudStorageBuilder,
        bucket: &str,
    ) -> Result<Arc<dyn ObjectStore>, BucketClientError> {
        let store = builder
            .with_bucket_name(bucket)
            .with_retry(no_retries())
            .with_client_options(Self::options())
            .with_http_connector(self)
            .build();
        into_client(store, "the variable GOOGLE_SERVICE_ACCOUNT")
    }

    pub fn open_azure(
        self,
        builder: MicrosoftAzureBuilder,
        container: &str,
    ) -> Result<Arc<dyn ObjectStore>, BucketClientError> {
        let store = builder
            .with_container_name(container)
            .with_retry(no_retries())
            .with_client_options(Self::options())
            .with_http_connector(self)
            .build();
        let variables = "the variables AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY";
        into_client(store, variables)
    }
}

/// Turns the library's retries off: jetsink retries by itself, with a new signature each time.
fn no_retries() -> RetryConfig {
    RetryConfig {
        max_retries: 0,
        ..RetryConfig::default()
    }
}

/// Wraps a built client, or adds to its error which `variables` to check.
fn into_client(
    store: object_store::Result<impl ObjectStore>,
    variables: &'static str,
) -> Result<Arc<dyn ObjectStore>, BucketClientError> {
    match store {
        Ok(store) => Ok(Arc::new(store)),
        // The first cause names the file or the value that is wrong.
        Err(error) => Err(BucketClientError {
            cause: error
                .source()
                .map_or_else(|| error.to_string(), ToString::to_string),
            variables,
        }),
    }
}

/// The key for S3 that the settings name, with the session token of the environment if that token
/// belongs to the key.
pub(super) fn configured_key(id: &str, secret: &Secret) -> AwsCredential {
    let is_token_for_key = is_token_for(id, variable::read("AWS_ACCESS_KEY_ID").as_deref());
    let token = variable::read("AWS_SESSION_TOKEN").or_else(|| variable::read("AWS_TOKEN"));
    AwsCredential {
        key_id: id.to_owned(),
        secret_key: secret.expose().to_owned(),
        token: token.filter(|token| is_token_for_key && !token.contains(char::is_control)),
    }
}

/// Whether the environment's session token belongs to the configured key. If the environment names
/// no key, any temporary key qualifies: Amazon begins their ids with `ASIA`.
fn is_token_for(configured_id: &str, id_in_environment: Option<&str>) -> bool {
    id_in_environment.map_or_else(
        || configured_id.starts_with("ASIA"),
        |id| id == configured_id,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_token_goes_only_with_its_key() {
        assert!(is_token_for("ASIA1", None) && is_token_for("temporary", Some("temporary")));
        assert!(!is_token_for("AKIA1", None) && !is_token_for("ASIA1", Some("ASIA2")));
    }
}
