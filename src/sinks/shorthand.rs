//! A destination in one word, as `--to` takes it: `postgres://…`, `sqlite:orders.db`, `archive`.
//!
//! Each sink declares its form in [`SinkSettings::shorthand`](super::SinkSettings::shorthand), and
//! translates it into keys of its table. The configuration checks these keys like those of a file.

use std::fmt;
use std::path::{Path, PathBuf};

use super::SinkTable;
use super::kit::disk::holds_objects;
use crate::base::input::expand_home;
use crate::base::value::InvalidValue;

/// How `--to` names a sink.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Shorthand {
    /// The form, for a person: `sqlite:FILE`.
    pub form: &'static str,
    /// What can stand before the first colon. An empty text stands for a path, and `-` for itself.
    pub schemes: &'static [&'static str],
    /// Translates an address with one of the schemes. Its errors must not quote the address.
    pub read: fn(&Address<'_>) -> Result<Destination, InvalidValue>,
}

/// What the command line says about the destination.
#[non_exhaustive]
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
    secret: Option<UrlSecret>,
    warning: Option<String>,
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
    #[must_use]
    pub const fn new(identity: String) -> Self {
        Self {
            identity,
            keys: Vec::new(),
            values: Vec::new(),
            secret: None,
            warning: None,
        }
    }

    /// Sets a key of the sink's table.
    #[must_use]
    pub fn with(mut self, key: &'static str, value: impl Into<String>) -> Self {
        self.keys.push((key, value.into()));
        self
    }

    /// Sets a key that takes something other than text, such as a list.
    #[must_use]
    pub(crate) fn with_value(mut self, key: &'static str, value: impl Into<toml::Value>) -> Self {
        self.values.push((key, value.into()));
        self
    }

    pub(crate) fn values(&self) -> &[(&'static str, toml::Value)] {
        &self.values
    }

    /// Notes that `url` has a password. A file gets `url_without`, and `password_env`.
    #[must_use]
    pub fn with_password_in(mut self, variable: &'static str, url_without: String) -> Self {
        self.secret = Some(UrlSecret::Password {
            variable,
            url_without,
        });
        self
    }

    /// Notes that `url` has a secret that no other key can take. A file gets `url_env`.
    #[must_use]
    pub fn with_url_in(mut self, variable: &'static str) -> Self {
        self.secret = Some(UrlSecret::Whole { variable });
        self
    }

    /// Notes that the address probably does not mean what the user expects.
    #[must_use]
    pub(crate) fn with_warning(mut self, warning: Option<String>) -> Self {
        self.warning = warning;
        self
    }

    pub(crate) fn warning(&self) -> Option<&str> {
        self.warning.as_deref()
    }

    pub(crate) fn identity(&self) -> &str {
        &self.identity
    }

    /// The keys, with the secrets of the address.
    pub(crate) fn keys(&self) -> Vec<(&'static str, String)> {
        self.keys.clone()
    }

    /// The keys for a file: they name a variable in place of a secret.
    pub(crate) fn keys_without_secrets(&self) -> Vec<(&'static str, String)> {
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

impl<'a> Address<'a> {
    pub(crate) const fn new(text: &'a str, table: &'a str) -> Self {
        Self { text, table }
    }

    /// The name of the sink, and its keys.
    ///
    /// # Errors
    /// No sink of this build has this form, or the sink cannot read the address.
    pub(crate) fn resolve(&self) -> Result<(&'static str, Destination), InvalidValue> {
        let shorthands = SinkTable::default().shorthands();
        let scheme = self.scheme();
        let chosen = shorthands
            .iter()
            .find(|(_, shorthand)| shorthand.schemes.contains(&scheme));
        let Some((name, shorthand)) = chosen else {
            let forms: Vec<_> = shorthands.iter().map(|(_, sink)| sink.form).collect();
            // The scheme for TLS ends with an s.
            let names = [scheme, scheme.strip_suffix('s').unwrap_or(scheme)];
            let left_out = names.into_iter().find_map(SinkTable::remedy_if_left_out);
            let remedy = left_out.unwrap_or_else(|| {
                format!(
                    "write one of {}; begin a directory with ./ if its name has a colon or an equals sign",
                    forms.join(", ")
                )
            });
            return Err(InvalidValue::new("has an unsupported URL scheme", remedy));
        };
        Ok((name, (shorthand.read)(self)?))
    }

    /// As [`resolve`](Self::resolve), with the value of `--format`. The file sink cannot write
    /// Parquet, so such a directory goes to the object_store sink.
    pub(crate) fn resolve_for(
        &self,
        format: Option<&str>,
    ) -> Result<(&'static str, Destination), InvalidValue> {
        match (format, self.as_path()) {
            #[cfg(feature = "object_store")]
            (Some("parquet"), Some(path)) => Ok((
                "object_store",
                super::object_store::shorthand::of_directory(path),
            )),
            _ => self.resolve(),
        }
    }

    /// Whether the address is a local directory that the object_store sink has written.
    pub(crate) fn holds_objects(&self) -> bool {
        self.as_path()
            .is_some_and(|path| holds_objects(Path::new(&path)))
    }

    /// The scheme, which is empty for a path. A mistyped URL or a connection string such as
    /// `host=db password=…` has a scheme that no sink knows. Otherwise it would become the name of
    /// a directory, with its password.
    fn scheme(&self) -> &str {
        let first = self.text.split('/').next().unwrap_or_default();
        match first.split_once(':') {
            Some(("", _)) => first,
            Some((scheme, _)) => scheme,
            None if self.text == "-" || first.contains('=') => first,
            None => "",
        }
    }

    /// The path, if the address names a file or a directory.
    pub(super) fn as_path(&self) -> Option<String> {
        let is_path = ["", "file"].contains(&self.scheme());
        self.path().ok().filter(|_| is_path)
    }

    /// The text without its scheme, and without the two slashes after it.
    #[must_use]
    pub fn rest(&self) -> &str {
        let after_colon = self.text.strip_prefix(self.scheme());
        after_colon
            .and_then(|rest| rest.strip_prefix(':'))
            .map_or(self.text, |rest| rest.strip_prefix("//").unwrap_or(rest))
    }

    /// [`rest`](Self::rest) as an absolute path without links, whether it exists yet or not.
    ///
    /// # Errors
    /// It is empty, or the working directory cannot be read.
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
