//! The stores: S3 and what is compatible with it, Google Cloud Storage, Azure.

use std::sync::Arc;

use jetsink_base::value::Url;
use jetsink_sinks_web::bucket::{Checksums, Connector, S3Options};
use jetsink_sinks_web::cloud_variables;
use object_store::ObjectStore;
use object_store::aws::AmazonS3ConfigKey;
use object_store::azure::AzureConfigKey;
use object_store::gcp::GoogleConfigKey;
use object_store::path::Path;

use super::settings::ObjectStoreSettings;

/// The provider that the scheme of a URL names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Provider {
    S3,
    Google,
    Azure,
}

impl Provider {
    /// Splits a URL such as `s3://bucket/folder` into provider, bucket and directory.
    pub(super) fn parse(url: &str) -> Option<(Self, &str, &str)> {
        let (scheme, rest) = url.split_once("://")?;
        let provider = match scheme {
            "s3" => Self::S3,
            "gs" => Self::Google,
            "az" => Self::Azure,
            _ => return None,
        };
        let (bucket, directory) = rest.split_once('/').unwrap_or((rest, ""));
        let is_plain = !bucket.is_empty() && !bucket.contains(['@', '?', ':']);
        is_plain.then_some((provider, bucket, directory.trim_matches('/')))
    }

    /// The endpoint that a setting or a variable names instead of the provider's own. It can
    /// contain a password.
    pub(super) fn endpoint(self, settings: &ObjectStoreSettings) -> Option<String> {
        match (self, &settings.endpoint) {
            (Self::S3, Some(endpoint)) => Some(endpoint.expose().to_owned()),
            (Self::S3, None) => {
                let store = cloud_variables::aws(&[]).ok()?;
                let keys = [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::Endpoint];
                keys.iter().find_map(|key| store.get_config_value(key))
            }
            (Self::Google, _) => cloud_variables::google()
                .ok()?
                .get_config_value(&GoogleConfigKey::BaseUrl),
            (Self::Azure, _) => cloud_variables::azure()
                .ok()?
                .get_config_value(&AzureConfigKey::Endpoint),
        }
    }
}

/// Opens the bucket. Returns it with the directory of the URL.
///
/// # Errors
/// A secret cannot be read, or the settings do not fit together.
pub(super) fn open(
    settings: &ObjectStoreSettings,
    checksums: Checksums,
) -> Result<(Arc<dyn ObjectStore>, Path), String> {
    let (provider, bucket, directory) =
        Provider::parse(settings.url.expose()).ok_or("the URL names no bucket")?;
    let directory = Path::parse(directory).map_err(|error| error.to_string())?;
    let connector = Connector::new("object_store", &settings.tls, settings.proxy.as_ref())?;
    let store = match provider {
        Provider::S3 => {
            let options = S3Options {
                default_region: None,
                encryption: None,
                endpoint: settings.endpoint.as_ref().map(Url::expose),
                region: settings.region.as_deref(),
                key: settings.access_key().read("sink.object_store")?,
                checksums,
            };
            connector.open_s3(options, bucket)
        }
        Provider::Google => connector.open_google(
            cloud_variables::google().map_err(|error| error.to_string())?,
            bucket,
        ),
        Provider::Azure => connector.open_azure(
            cloud_variables::azure().map_err(|error| error.to_string())?,
            bucket,
        ),
    };
    Ok((store.map_err(|error| error.to_string())?, directory))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_provider_bucket_and_directory() {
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
