//! `--to https://HOST/PATH`.

use url::{Position, Url};

use super::settings::HttpSettings;
use super::url::UrlError;
use crate::base::value::InvalidValue;
use crate::sinks::{Address, Destination, Forms, Shorthand};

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
/// A path segment of this length can be the token of a webhook.
const TOKEN_LENGTH: usize = 16;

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
        // An `@` anywhere, since a password with a slash in it is parsed as a path.
        let may_have_secret = address.text.contains(['@', '?', '#'])
            || url
                .path()
                .split('/')
                .any(|part| literal_length(part) >= TOKEN_LENGTH);
        Ok(if may_have_secret {
            destination.with_url_in("WEBHOOK_URL")
        } else {
            destination
        })
    }
}

/// The length of a percent-encoded path segment without its placeholders, such as `{payload.id}`.
fn literal_length(segment: &str) -> usize {
    let pieces = segment.split("%7B");
    pieces
        .map(|piece| {
            piece
                .split_once("%7D")
                .map_or(piece, |(_, rest)| rest)
                .len()
        })
        .sum()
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
