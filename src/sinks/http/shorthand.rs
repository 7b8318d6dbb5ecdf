//! `--to https://HOST/PATH`.

use jetsink_base::value::{InvalidValue, may_have_secret};
use jetsink_sinks_contract::{Address, Destination, Forms, Shorthand};
use url::{Position, Url};

use super::settings::HttpSettings;
use super::url::UrlError;

/// A query parameter with one of these in its name is taken for a credential.
const CREDENTIALS: [&str; 8] = [
    "auth",
    "code",
    "credential",
    "key",
    "pass",
    "secret",
    "sig",
    "token",
];

impl Shorthand for HttpSettings {
    fn forms(&self) -> Forms {
        Forms {
            takes_headers: true,
            formats: &[
                ("ndjson", &[("batch", "ndjson"), ("compression", "none")]),
                ("ndjson.gz", &[("batch", "ndjson"), ("compression", "gzip")]),
                ("text", &[("compression", "none")]),
                ("text.gz", &[("compression", "gzip")]),
            ],
            ..Forms::new("https://HOST/PATH", &["http", "https"])
        }
    }

    fn read(&self, address: &Address<'_>) -> Result<Destination, InvalidValue> {
        let url = Url::parse(address.text).map_err(|_| {
            InvalidValue::new(UrlError::Invalid.to_string(), UrlError::Invalid.remedy())
        })?;
        let destination = Destination::new(identity(&url)).with("url", address.text);
        Ok(if may_have_secret(address.text) {
            destination.with_url_in("WEBHOOK_URL")
        } else {
            destination
        })
    }
}

/// Identifies the destination by host, path and the query parameters that are not credentials.
/// Parameters can choose the destination, and two destinations must not share a durable.
fn identity(url: &Url) -> String {
    let is_credential = |name: &str| {
        let name = name.to_lowercase();
        CREDENTIALS.iter().any(|word| name.contains(word))
    };
    let mut parts: Vec<_> = url
        .query_pairs()
        .filter(|(name, _)| !is_credential(name))
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    parts.sort();
    let location = &url[Position::BeforeHost..Position::AfterPath];
    format!("{location}?{}", parts.join("&"))
}
