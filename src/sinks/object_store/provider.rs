//! The stores: S3 and what is compatible with it, Google Cloud Storage, Azure.

use std::env;
use std::error::Error as _;
use std::sync::Arc;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::path::Path;
use object_store::{Error, ObjectStore, RetryConfig, StaticCredentialProvider};

use super::settings::ObjectStoreSettings;
use super::transport::Connector;

/// Which checksum an upload to S3 has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Checksums {
    /// None, unless `AWS_CHECKSUM_ALGORITHM` names one.
    Default,
    /// The signature needs this digest anyway.
    Sha256,
}

/// The provider that the scheme of a URL names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Provider {
    S3,
    Google,
    Azure,
}

impl Provider {
    /// Splits a URL such as `s3://bucket/folder` into provider, bucket and folder.
    pub(super) fn parse(url: &str) -> Option<(Self, &str, &str)> {
        let (scheme, rest) = url.split_once("://")?;
        let provider = match scheme {
            "s3" => Self::S3,
            "gs" => Self::Google,
            "az" => Self::Azure,
            _ => return None,
        };
        let (bucket, folder) = rest.split_once('/').unwrap_or((rest, ""));
        let is_plain = !bucket.is_empty() && !bucket.contains(['@', '?', ':']);
        is_plain.then_some((provider, bucket, folder.trim_matches('/')))
    }

    /// The endpoint that a setting or a variable names instead of the provider's own. It can contain a password.
    pub(super) fn endpoint(self, settings: &ObjectStoreSettings) -> Option<String> {
        match (self, &settings.endpoint) {
            (Self::S3, Some(endpoint)) => Some(endpoint.expose().to_owned()),
            (Self::S3, None) => {
                let store = AmazonS3Builder::from_env();
                let keys = [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::Endpoint];
                keys.iter().find_map(|key| store.get_config_value(key))
            }
            (Self::Google, _) => {
                GoogleCloudStorageBuilder::from_env().get_config_value(&GoogleConfigKey::BaseUrl)
            }
            (Self::Azure, _) => {
                MicrosoftAzureBuilder::from_env().get_config_value(&AzureConfigKey::Endpoint)
            }
        }
    }
}

/// Opens the bucket. Returns it with the folder of the URL.
///
/// # Errors
/// A secret cannot be read, or the settings do not fit together.
pub(super) fn open(
    settings: &ObjectStoreSettings,
    checksums: Checksums,
) -> Result<(Arc<dyn ObjectStore>, Path), String> {
    let (provider, bucket, folder) =
        Provider::parse(settings.url.expose()).ok_or("the URL is wrong")?;
    let folder = Path::parse(folder).map_err(|error| error.to_string())?;
    let (connector, options) = (Connector::new(settings)?, Connector::options());
    // jetsink tries again by itself, and signs each request anew.
    let retries = RetryConfig {
        max_retries: 0,
        ..RetryConfig::default()
    };
    // The first cause names the file or the value that is wrong.
    let refuse = |error: Error, variables: &str| {
        let cause = error
            .source()
            .map_or_else(|| error.to_string(), ToString::to_string);
        format!("{cause}; check {variables}")
    };
    let store: Arc<dyn ObjectStore> = match provider {
        Provider::S3 => {
            let store = s3(settings, checksums)?
                .with_bucket_name(bucket)
                .with_retry(retries);
            let store = store
                .with_client_options(options)
                .with_http_connector(connector)
                .build();
            Arc::new(store.map_err(|error| refuse(error, "the variables AWS_…"))?)
        }
        Provider::Google => {
            let store = GoogleCloudStorageBuilder::from_env()
                .with_bucket_name(bucket)
                .with_retry(retries);
            let store = store
                .with_client_options(options)
                .with_http_connector(connector)
                .build();
            Arc::new(store.map_err(|error| refuse(error, "the variable GOOGLE_SERVICE_ACCOUNT"))?)
        }
        Provider::Azure => {
            let store = MicrosoftAzureBuilder::from_env()
                .with_container_name(bucket)
                .with_retry(retries);
            let store = store
                .with_client_options(options)
                .with_http_connector(connector)
                .build();
            let variables =
                "the variables AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY";
            Arc::new(store.map_err(|error| refuse(error, variables))?)
        }
    };
    Ok((store, folder))
}

/// The variables `AWS_…`, overridden by the settings.
fn s3(settings: &ObjectStoreSettings, checksums: Checksums) -> Result<AmazonS3Builder, String> {
    let mut store = AmazonS3Builder::from_env();
    if let Some(endpoint) = &settings.endpoint {
        // Of the two keys for an endpoint, this one has precedence.
        store = store.with_config(AmazonS3ConfigKey::S3Endpoint, endpoint.expose());
    }
    if let Some(region) = &settings.region {
        store = store.with_region(region);
    }
    if let (Some(id), Some(secret)) = (&settings.access_key_id, settings.secret_access_key()?) {
        let is_token_for_key = is_token_for(id, env::var("AWS_ACCESS_KEY_ID").ok().as_deref());
        let token = store
            .get_config_value(&AmazonS3ConfigKey::Token)
            .filter(|_| is_token_for_key);
        let key = AwsCredential {
            key_id: id.clone(),
            secret_key: secret.expose().to_owned(),
            token,
        };
        store = store
            .with_credentials(Arc::new(StaticCredentialProvider::new(key)))
            .with_skip_signature(false);
    }
    if checksums == Checksums::Sha256 {
        store = store.with_checksum_algorithm(Checksum::SHA256);
    }
    Ok(store)
}

/// Whether `AWS_SESSION_TOKEN` belongs to the configured key. The ids of Amazon's temporary keys begin with `ASIA`.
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

    #[test]
    fn a_url_names_provider_bucket_and_folder() {
        for (url, expected) in [
            (
                "s3://events/orders/2026/",
                Some((Provider::S3, "events", "orders/2026")),
            ),
            ("gs://events", Some((Provider::Google, "events", ""))),
            ("az://events/a", Some((Provider::Azure, "events", "a"))),
            ("s3://", None),
            ("s3://key:secret@events", None),
            ("https://events.example", None),
            ("events", None),
        ] {
            assert_eq!(Provider::parse(url), expected, "{url}");
        }
    }
}
