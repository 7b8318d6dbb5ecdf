//! The setting `delete_url`: where deletes go if that is not the URL of the writes.
//!
//! It is always on the server of `url`. So the login, the TLS files, the health check and the
//! durable's record of the destination all hold for it too.

use jetsink_base::error::chain;
use jetsink_base::secret::SecretError;
use jetsink_base::secret_setting;
use jetsink_base::value::{Checks, Url};
use jetsink_message::record::Template;
use jetsink_sinks_contract::deletes::CollectionDelete;
use jetsink_sinks_contract::url::UrlSettings as _;

use super::settings::{Batching, HttpSettings};
use super::url::{UrlError, UrlPattern};

const EXAMPLE: &str =
    "\"{payload.id}\", which is added to sink.http.url, or \"/documents/{payload.id}\"";

secret_setting! {
    pub(super) DeleteUrlSource, "the URL for deletes, instead of `delete_url`":
    "delete_url_file", "delete_url_env", "delete_url_credential"
}

/// Why the URL for deletes cannot be used. The texts do not quote it, since it can contain a secret.
#[derive(Debug, thiserror::Error)]
pub(super) enum DeleteUrlError {
    #[error("cannot be read: {}", chain(.0))]
    Unreadable(#[from] SecretError),
    #[error(transparent)]
    Invalid(#[from] UrlError),
    #[error("is neither a path nor a URL with the scheme, host and port of sink.http.url")]
    OtherServer,
    #[error("has no placeholder, so a DELETE would not say what to delete")]
    Fixed,
    #[error("differs for every message, so a delete could overtake the write that it deletes")]
    Unique,
}

impl DeleteUrlError {
    fn remedy(&self) -> String {
        match self {
            Self::Invalid(error) => error.remedy(),
            Self::Unreadable(_) | Self::OtherServer | Self::Fixed | Self::Unique => {
                format!("write it like {EXAMPLE}")
            }
        }
    }
}

impl HttpSettings {
    pub(super) fn has_delete_url(&self) -> bool {
        self.delete_url.is_some() || self.delete_url_source.source().is_some()
    }

    /// The whole URL for deletes, beside this URL of the writes. A file can change, so each call
    /// reads it again.
    pub(super) fn delete_template(&self, url: &Url) -> Result<Option<Template>, DeleteUrlError> {
        match (self.delete_url_source.source(), &self.delete_url) {
            (Some(source), _) => resolve(url.expose(), source.read()?.expose().trim()).map(Some),
            (None, Some(written)) => resolve(url.expose(), written.expose()).map(Some),
            (None, None) => Ok(None),
        }
    }

    pub(super) fn check_delete_url(&self, checks: &mut Checks<'_>) {
        if !self.has_delete_url() {
            return;
        }
        let keys = [
            "delete_url",
            "delete_url_file",
            "delete_url_env",
            "delete_url_credential",
        ];
        checks.require(
            self.delete_url.is_none() || self.delete_url_source.source().is_none(),
            &keys,
            "two keys give the URL for deletes",
            "keep one of them",
        );
        checks.require(
            self.delete_condition().is_some() || (self.is_of_bucket && self.delete_when.is_none()),
            &keys,
            "has no effect, since no message is a delete",
            "say which ones are, like sink.http.delete_when = 'payload.op == \"delete\"'",
        );
        // With `delete_when`, that key reports this.
        checks.require(
            self.batch == Batching::None || self.delete_condition().is_some(),
            &keys,
            "applies to one message, but a batch request contains several messages",
            "remove it, or set sink.http.batch = \"none\"",
        );
        // A wrong `url` has its own error. Configurations are also checked where their secrets are absent.
        let url = self.current_url().ok();
        let url = url.filter(|url| UrlPattern::parse(url.expose()).is_ok());
        match url.map(|url| self.delete_template(&url)) {
            None | Some(Ok(_) | Err(DeleteUrlError::Unreadable(_))) => {}
            Some(Err(error)) => checks.refuse_together(&keys, error.to_string(), error.remedy()),
        }
    }

    /// Where documents are posted to one URL, a DELETE there often removes them all. A header from a
    /// template can name the document.
    pub(super) fn collection_delete(&self) -> Option<CollectionDelete> {
        let names_nothing = self.delete_condition().is_some()
            && !self.updates_fixed_url()
            && self.headers.values().all(Template::is_fixed)
            && self.url_template().ok()?.key_template().is_none();
        names_nothing.then(|| CollectionDelete {
            seen: "sink.http.delete_when sends each DELETE to the one URL of the writes, which can remove all \
                documents"
                .to_owned(),
            remedy: format!("to delete one, set sink.http.delete_url, like {EXAMPLE}"),
        })
    }
}

/// Completes `written` with what it leaves out of `url`: the path, the server, or only the login.
fn resolve(url: &str, written: &str) -> Result<Template, DeleteUrlError> {
    let (server, _) = split_at_path(url);
    let (own_server, path) = split_at_path(written);
    let origin = |server: &str| reqwest::Url::parse(server).ok().map(|url| url.origin());
    let is_path = written.starts_with('/') && !written.starts_with("//");
    let whole = if written.starts_with('{') {
        let collection = url.split(['?', '#']).next().unwrap_or(url);
        format!("{}/{written}", collection.trim_end_matches('/'))
    } else if is_path {
        format!("{server}{written}")
    } else if origin(own_server) != origin(server) {
        return Err(DeleteUrlError::OtherServer);
    } else if own_server.contains('@') {
        written.to_owned()
    } else {
        format!("{server}{path}")
    };
    if let Some(error) = UrlPattern::mistaken_for_text(&whole) {
        return Err(error.into());
    }
    match UrlPattern::parse(&whole)? {
        UrlPattern::PerMessage(template) if template.is_unique() => Err(DeleteUrlError::Unique),
        UrlPattern::PerMessage(template) if !template.is_fixed() => Ok(template),
        UrlPattern::PerMessage(_) | UrlPattern::Fixed(_) => Err(DeleteUrlError::Fixed),
    }
}

/// The scheme, login, host and port of a URL, and the rest.
fn split_at_path(url: &str) -> (&str, &str) {
    let after_scheme = url.split_once("://").map_or(url, |(_, rest)| rest);
    let path = after_scheme.trim_start_matches(|sign| !matches!(sign, '/' | '\\' | '?' | '#'));
    (url.strip_suffix(path).unwrap_or(url), path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_for_deletes_names_a_document_on_the_server_of_the_writes() {
        let url = "https://me:pw@h/docs?primaryKey=id";
        for (written, expected) in [
            ("/docs/{payload.id}", "https://me:pw@h/docs/{payload.id}"),
            ("{payload.id}", "https://me:pw@h/docs/{payload.id}"),
            ("https://h:443?k={kv_key}", "https://me:pw@h?k={kv_key}"),
            ("https://you@h/{kv_key}", "https://you@h/{kv_key}"),
            ("https://other/{kv_key}", "is neither a path"),
            ("http://h/{kv_key}", "is neither a path"),
            ("//other/{kv_key}", "is neither a path"),
            ("docs/{kv_key}", "is neither a path"),
            ("/docs", "has no placeholder"),
            ("/docs/{{payload.id}}", "has double braces"),
            ("/docs/{paylod.id}", "is not a template"),
            ("/docs/{kv_key}?n={stream_sequence}", "differs for every"),
        ] {
            let found = match resolve(url, written) {
                Ok(template) => template.to_string(),
                Err(error) => error.to_string(),
            };
            assert!(found.starts_with(expected), "{written}: {found}");
        }
    }
}
