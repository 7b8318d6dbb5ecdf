//! URLs that can contain a secret: in their user information, in their query, or in their path as webhooks do.

mod postgres;

use std::fmt;

use serde::{Deserialize, Serialize, Serializer};

pub use self::postgres::PostgresUrl;
use crate::secret::REDACTED;

/// The schemes whose path is a directory of a bucket.
const BUCKETS: [&str; 3] = ["s3", "gs", "az"];
/// The schemes whose path is the name of a database. PostgreSQL's URLs have their own parser.
const DATABASES: [&str; 2] = ["mysql", "mariadb"];

/// A URL. `Display`, `Debug` and `Serialize` show only its scheme, host and port, and a database, a
/// SQLite file or the directory of a bucket. `[redacted]` stands for each other part.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct Url(String);

impl Url {
    /// The whole text, with its password. Review every caller.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// For `#[serde(skip_serializing_if)]` on a URL that has no default.
    #[must_use]
    pub const fn is_not_set(&self) -> bool {
        self.0.is_empty()
    }

    /// The scheme, the host and the port, as in `https://example.com:8443`. `None` if they cannot be
    /// told from a secret.
    pub fn origin(&self) -> Option<String> {
        let address = Shown::of(&self.0)?.address;
        Some(format!("{}://{address}", self.scheme()?))
    }

    /// The path without its first slash. `None` if it can have a secret.
    pub fn shown_path(&self) -> Option<&str> {
        Some(Shown::of(&self.0)?.path).filter(|path| *path != REDACTED)
    }

    fn scheme(&self) -> Option<&str> {
        let (scheme, _) = self.0.split_once("://")?;
        let is_name = scheme.chars().all(|letter| letter.is_ascii_alphanumeric());
        (is_name && scheme.len() < 16).then_some(scheme)
    }
}

impl From<String> for Url {
    fn from(text: String) -> Self {
        Self(text)
    }
}

/// Whether the URL of a webhook, or its path, can have a password or a token.
pub fn may_have_secret(text: &str) -> bool {
    /// A path segment of this length can be a token.
    const TOKEN_LENGTH: usize = 16;
    let url = url::Url::parse("http://localhost").and_then(|base| base.join(text));
    let has_token = |url: url::Url| {
        let mut segments = url.path().split('/');
        segments.any(|segment| literal_length(segment) >= TOKEN_LENGTH)
    };
    // An `@` anywhere, since a password with a slash in it is parsed as a path.
    text.contains(['@', '?', '#']) || url.map_or(true, has_token)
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

/// What may be shown of a URL.
struct Shown<'url> {
    has_user_info: bool,
    /// Host and port, or several between commas.
    address: String,
    /// Without its first slash.
    path: &'url str,
    has_query: bool,
}

impl<'url> Shown<'url> {
    /// `None` if no part is certainly free of secrets.
    fn of(text: &'url str) -> Option<Self> {
        if let Some(url) = PostgresUrl::split(text) {
            return url.shown();
        }
        let url = url::Url::parse(text).ok()?;
        let has_user_info = !url.username().is_empty() || url.password().is_some();
        let address = address(&url)?;
        let mut later_parts = [Some(url.path()), url.query(), url.fragment()]
            .into_iter()
            .flatten();
        if later_parts.any(|part| part.contains('@')) && may_be_credentials(&address, has_user_info)
        {
            return None;
        }
        let is_in_name = |sign: char| sign.is_ascii_alphanumeric() || "/_-".contains(sign);
        let is_database = DATABASES.contains(&url.scheme()) && url.path().chars().all(is_in_name);
        let path = if is_database || BUCKETS.contains(&url.scheme()) {
            // The sink takes the directory as it is written, without percent-decoding.
            // The path follows the third slash of `scheme://host/path`.
            text.split(['?', '#'])
                .next()?
                .splitn(4, '/')
                .nth(3)
                .unwrap_or_default()
        } else if matches!(url.path(), "" | "/") {
            ""
        } else {
            REDACTED
        };
        Some(Self {
            has_user_info,
            address,
            path,
            has_query: url.query().is_some(),
        })
    }
}

/// Host and port. `None` if the host has characters that only another part of a URL has.
fn address(url: &url::Url) -> Option<String> {
    let is_plain = |sign: char| sign.is_ascii_alphanumeric() || "-._%[]:".contains(sign);
    let host = url.host_str().filter(|host| host.chars().all(is_plain))?;
    Some(
        url.port()
            .map_or_else(|| host.to_owned(), |port| format!("{host}:{port}")),
    )
}

/// For a URL with an `@` after its address. A password with an unescaped `/`, `?` or `#` ends the user information early, and then
/// its beginning looks like an address: `https://me:12/34@host`.
fn may_be_credentials(address: &str, has_user_info: bool) -> bool {
    let host = address.split(':').next().unwrap_or_default();
    has_user_info || !(host.contains(['.', '[']) || host == "localhost")
}

impl fmt::Display for Url {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A file has no credentials.
        if self.0.starts_with("sqlite:") && !self.0.contains(['@', '?']) {
            return formatter.write_str(&self.0);
        }
        let Some(scheme) = self.scheme() else {
            return formatter.write_str(REDACTED);
        };
        write!(formatter, "{scheme}://")?;
        let Some(Shown {
            has_user_info,
            address,
            path,
            has_query,
        }) = Shown::of(&self.0)
        else {
            return formatter.write_str(REDACTED);
        };
        if has_user_info {
            write!(formatter, "{REDACTED}@")?;
        }
        formatter.write_str(&address)?;
        if !path.is_empty() {
            write!(formatter, "/{path}")?;
        }
        if has_query {
            write!(formatter, "?{REDACTED}")?;
        }
        Ok(())
    }
}

impl fmt::Debug for Url {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

/// Writes the URL without its secrets, for `show-config`. Nothing else serializes settings.
impl Serialize for Url {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert, proptest};

    use super::*;

    #[track_caller]
    fn assert_shown(cases: &[(&str, &str)]) {
        for (text, shown) in cases {
            let url = Url((*text).into());
            assert_eq!([url.to_string(), format!("{url:?}")], [*shown; 2], "{text}");
            assert_eq!(serde_json::to_value(&url).unwrap(), *shown);
        }
    }

    #[test]
    fn an_endpoint_shows_scheme_host_and_port() {
        assert_shown(&[
            ("http://127.0.0.1:8123/", "http://127.0.0.1:8123"),
            ("mqtts://[::1]:8883", "mqtts://[::1]:8883"),
            ("sqlite:lake/catalog.db", "sqlite:lake/catalog.db"),
            ("sqlite:catalog.db?key=hunter2", "[redacted]"),
            ("https://hunter2@host", "https://[redacted]@host"),
            ("https://:hun@ter2@host#hunter2", "https://[redacted]@host"),
            (
                "https://host/hook?key=hunter2",
                "https://host/[redacted]?[redacted]",
            ),
            ("https://host\\hunter2", "https://host/[redacted]"),
            (
                "wss://host/mqtt?token=hunter2",
                "wss://host/[redacted]?[redacted]",
            ),
            (
                "https://a.example/hun@ter2/{payload.id}",
                "https://a.example/[redacted]",
            ),
            (
                "http://localhost:8123/?user=me@shop&password=hunter2",
                "http://localhost:8123?[redacted]",
            ),
        ]);
    }

    #[test]
    fn a_database_and_the_directory_of_a_bucket_are_shown() {
        assert_shown(&[
            ("postgres://db:5432/app", "postgres://db:5432/app"),
            (
                "postgres://me:hun@ter#2@db/app",
                "postgres://[redacted]@db/app",
            ),
            (
                "postgresql://me@a:1,[::1]:2,c/app",
                "postgresql://[redacted]@a:1,[::1]:2,c/app",
            ),
            (
                "postgres://%2Frun%2Fpostgresql/app",
                "postgres://%2Frun%2Fpostgresql/app",
            ),
            (
                "postgres://me@/app?host=/run/postgresql",
                "postgres://[redacted]@/app?[redacted]",
            ),
            (
                "postgres://db.example/app?user=a@b&password=hunter2",
                "postgres://db.example/app?[redacted]",
            ),
            (
                "postgres://db/app&password=hunter2",
                "postgres://db/[redacted]",
            ),
            ("mysql://me:hunter2@db/app", "mysql://[redacted]@db/app"),
            ("mysql://db/app&password=hunter2", "mysql://db/[redacted]"),
            ("s3://events/größe/dt=1", "s3://events/größe/dt=1"),
            ("az://events?sig=hunter2", "az://events?[redacted]"),
        ]);
    }

    #[test]
    fn possible_part_of_a_password_is_not_taken_for_a_host() {
        assert_shown(&[
            ("postgres://me:hun/te?r@2@db/app", "postgres://[redacted]"),
            ("postgres://me:12?a=b@db/app", "postgres://[redacted]"),
            ("postgres://me:hunter2", "postgres://[redacted]"),
            ("https://me:12/34@host", "https://[redacted]"),
            ("https://me:a@b.c/d@host", "https://[redacted]"),
            ("https://host&key=hunter2", "https://[redacted]"),
            ("me:hunter2@proxy:3128", "[redacted]"),
            ("hunter2", "[redacted]"),
            ("hunter2hunter2hunter2://host", "[redacted]"),
        ]);
    }

    proptest! {
        #[test]
        fn no_part_of_a_secret_is_shown(secret in "(canary|[@/?#:&=,.%\\[\\]1 \\\\]){1,8}") {
            for text in [
                format!("postgres://me:{secret}@db.example/app"),
                format!("postgres://me@db.example/app?password={secret}"),
                format!("postgres://db.example/app?password={secret}"),
                format!("mysql://me:{secret}@db.example/app"),
                format!("https://me:{secret}@a.example/"),
                format!("https://a.example/{secret}"),
                format!("https://a.example?{secret}"),
            ] {
                let shown = Url(text).to_string();
                prop_assert!(!shown.contains("canary"), "{}", shown);
            }
        }
    }
}
