//! A destination in one word, as `--to` takes it: `postgres://…`, `sqlite:orders.db`, `archive`.
//!
//! Each sink declares its form in a [`Shorthand`], and translates it into keys of its table. The configuration checks these keys like those of a file.

use std::fmt;
use std::path::{Path, PathBuf};

use jetsink_base::input::expand_home;
use jetsink_base::secret::Secret;
use jetsink_base::value::address::is_loopback;
use jetsink_base::value::{InvalidValue, PostgresUrl};
use percent_encoding::percent_decode_str;

/// A sink that `--to` can name.
pub trait Shorthand: Sync {
    fn forms(&self) -> Forms;

    /// Translates an address with one of the schemes. Its errors must not quote the address.
    fn read(&self, address: &Address<'_>) -> Result<Destination, InvalidValue>;
}

/// The keys of a sink that a value of `--format` sets.
pub(crate) type FormatKeys = (&'static str, &'static [(&'static str, &'static str)]);

/// How flags name a sink, and what they mean for its keys.
#[derive(Clone, Copy, Debug)]
pub struct Forms {
    /// The form, for a person: `sqlite:FILE`.
    pub form: &'static str,
    /// What can stand before the first colon. An empty text stands for a path, and `-` for itself.
    pub schemes: &'static [&'static str],
    /// A path chooses this sink if `--format` has this value.
    pub format_of_paths: Option<&'static str>,
    pub formats: &'static [FormatKeys],
    /// The address is a directory, below which each stream can have its own.
    pub has_directories: bool,
    /// The keys that can name the directory, table or index of one pipeline.
    pub own_part_keys: &'static [&'static str],
    /// The sink takes the headers of `--header`.
    pub takes_headers: bool,
    /// `--key` names the id of the sink's documents, and not columns.
    pub has_documents: bool,
}

impl Forms {
    /// For a sink that can write payloads as they are.
    pub const ONLY_TEXT: &'static [FormatKeys] = &[("text", &[])];

    pub const fn new(form: &'static str, schemes: &'static [&'static str]) -> Self {
        Self {
            form,
            schemes,
            format_of_paths: None,
            formats: &[],
            has_directories: false,
            own_part_keys: &["table"],
            takes_headers: false,
            has_documents: false,
        }
    }
}

/// What the command line says about the destination.
pub struct Address<'a> {
    /// The value of `--to`. It can contain a secret.
    pub text: &'a str,
    /// The value of `--table`, or a name made from that of the stream.
    pub table: &'a str,
}

/// The keys of a sink that an address stands for.
#[derive(Clone)]
pub struct Destination {
    /// The normalized address, from which the name of the durable is derived.
    identity: String,
    keys: Vec<(&'static str, String)>,
    /// The keys whose values are not text.
    values: Vec<(&'static str, toml::Value)>,
    /// The keys that count as given by `--set`, so that both spellings have the same durable.
    settings: Vec<(&'static str, Secret)>,
    secret: Option<UrlSecret>,
    warning: Option<String>,
    /// The scheme, if it leads to another host without TLS and does not say so.
    pub implicitly_plain: Option<String>,
}

/// How a generated configuration file refers to the secret in `url`: by an environment variable for
/// the password, or for the whole URL.
#[derive(Clone)]
enum UrlSecret {
    Password {
        variable: &'static str,
        url_without: String,
    },
    Whole {
        variable: &'static str,
    },
}

impl Destination {
    /// `identity` names the durable, so it must never change from one release to the next. It is
    /// equal for two spellings of one destination, differs between destinations, and leaves out
    /// credentials.
    pub const fn new(identity: String) -> Self {
        Self {
            identity,
            keys: Vec::new(),
            values: Vec::new(),
            settings: Vec::new(),
            secret: None,
            warning: None,
            implicitly_plain: None,
        }
    }

    /// Sets a key of the sink's table.
    pub fn with(mut self, key: &'static str, value: impl Into<String>) -> Self {
        self.keys.push((key, value.into()));
        self
    }

    /// Notes the HTTP `url` that the address stands for. If that has no TLS and the scheme does not
    /// say so, jetsink refuses to send a password to another host.
    pub fn reached_by(mut self, address: &Address<'_>, url: &url::Url) -> Self {
        let is_exposed = url.scheme() == "http" && !url.host_str().is_some_and(is_loopback);
        let scheme = address.text.split(':').next();
        let scheme = scheme.filter(|scheme| is_exposed && !scheme.contains('+'));
        self.implicitly_plain = scheme.map(str::to_owned);
        self
    }

    /// Sets a key that takes something other than text, such as a list.
    pub fn with_value(mut self, key: &'static str, value: impl Into<toml::Value>) -> Self {
        self.values.push((key, value.into()));
        self
    }

    pub fn values(&self) -> &[(&'static str, toml::Value)] {
        &self.values
    }

    /// Sets a key as `--set` would.
    pub fn with_setting(mut self, key: &'static str, text: &str) -> Self {
        self.settings.push((key, Secret::new(text.to_owned())));
        self
    }

    pub fn settings(&self) -> &[(&'static str, Secret)] {
        &self.settings
    }

    /// Notes that `url` has a password. A file gets `url_without`, and `password_env`.
    pub fn with_password_in(mut self, variable: &'static str, url_without: String) -> Self {
        self.secret = Some(UrlSecret::Password {
            variable,
            url_without,
        });
        self
    }

    /// Notes that `url` has a secret that no other key can take. A file gets `url_env`.
    pub fn with_url_in(mut self, variable: &'static str) -> Self {
        self.secret = Some(UrlSecret::Whole { variable });
        self
    }

    /// Notes that the address probably does not mean what the user expects.
    pub fn with_warning(mut self, warning: Option<String>) -> Self {
        self.warning = warning;
        self
    }

    pub fn warning(&self) -> Option<&str> {
        self.warning.as_deref()
    }

    pub fn identity(&self) -> &str {
        &self.identity
    }

    /// The keys, with the secrets of the address.
    pub fn keys(&self) -> Vec<(&'static str, String)> {
        self.keys.clone()
    }

    /// The variable that [`keys_without_secrets`](Self::keys_without_secrets) names, and the value
    /// that the address has for it.
    pub fn secret_variable(&self) -> Option<(&'static str, Secret)> {
        let (_, url) = self.keys.iter().find(|(key, _)| *key == "url")?;
        let (variable, value) = match self.secret.as_ref()? {
            UrlSecret::Whole { variable } => (variable, url.clone()),
            UrlSecret::Password { variable, .. } => (variable, password_of(url)?),
        };
        Some((variable, Secret::new(value)))
    }

    /// The keys for a file: they name a variable in place of a secret.
    pub fn keys_without_secrets(&self) -> Vec<(&'static str, String)> {
        let mut keys = match &self.secret {
            None => return self.keys(),
            Some(UrlSecret::Whole { variable }) => vec![("url_env", (*variable).to_owned())],
            Some(UrlSecret::Password {
                variable,
                url_without,
            }) => vec![
                ("url", url_without.clone()),
                ("password_env", (*variable).to_owned()),
            ],
        };
        keys.extend(self.keys().into_iter().filter(|(key, _)| *key != "url"));
        keys
    }
}

/// The password of a URL, without its escapes. PostgreSQL also takes a password among the options.
fn password_of(url: &str) -> Option<String> {
    let escaped = match PostgresUrl::split(url) {
        Some(url) => {
            let mut options = url.query.rsplit('&');
            let option = options.find_map(|option| option.strip_prefix("password="));
            let of_user = || Some(url.user_info?.split_once(':')?.1);
            option.or_else(of_user)?.to_owned()
        }
        None => url::Url::parse(url).ok()?.password()?.to_owned(),
    };
    Some(
        percent_decode_str(&escaped)
            .decode_utf8_lossy()
            .into_owned(),
    )
}

impl<'a> Address<'a> {
    pub const fn new(text: &'a str, table: &'a str) -> Self {
        Self { text, table }
    }

    /// The scheme, which is empty for a path. A mistyped URL or a connection string such as
    /// `host=db password=…` has a scheme that no sink knows. Otherwise it would become the name of
    /// a directory, with its password.
    pub fn scheme(&self) -> &str {
        let first = self.text.split('/').next().unwrap_or_default();
        match first.split_once(':') {
            Some(("", _)) => first,
            Some((scheme, _)) => scheme,
            None if self.text == "-" || first.contains('=') => first,
            None => "",
        }
    }

    /// The path, if the address names a file or a directory.
    pub fn as_path(&self) -> Option<String> {
        let is_path = ["", "file"].contains(&self.scheme());
        self.path().ok().filter(|_| is_path)
    }

    /// The text without its scheme, and without the two slashes after it.
    pub fn rest(&self) -> &str {
        let after_colon = self.text.strip_prefix(self.scheme());
        after_colon
            .and_then(|rest| rest.strip_prefix(':'))
            .map_or(self.text, |rest| rest.strip_prefix("//").unwrap_or(rest))
    }

    /// [`rest`](Self::rest) as an absolute path without links, whether it exists yet or not.
    ///
    /// It fails if it is empty, or the working directory cannot be read.
    pub fn path(&self) -> Result<String, InvalidValue> {
        let path = std::path::absolute(expand_home(Path::new(self.rest()))).map_err(|error| {
            InvalidValue::new(format!("is not a path: {error}"), "write a path")
        })?;
        let mut resolved = PathBuf::new();
        for component in path.components() {
            resolved.push(component);
            if let Ok(existing) = resolved.canonicalize() {
                resolved = existing;
            }
        }
        resolved.into_os_string().into_string().map_err(|_| {
            InvalidValue::new("leads to a path that is not UTF-8", "choose another path")
        })
    }
}

impl fmt::Debug for Address<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Address").finish_non_exhaustive()
    }
}

impl fmt::Debug for Destination {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Destination")
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_password_of_an_address_loses_its_escapes() {
        for (url, password) in [
            ("postgres://ada:a%2Fb@one:1,two:2/shop", Some("a/b")),
            (
                "postgres://ada@db/shop?sslmode=require&password=a%26b",
                Some("a&b"),
            ),
            ("mysql://ada:a%40b@db/shop", Some("a@b")),
            ("postgres://ada@db/shop", None),
        ] {
            assert_eq!(password_of(url).as_deref(), password, "{url}");
        }
    }
}
