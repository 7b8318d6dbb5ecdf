//! Reads contexts of the `nats` command: the servers and the authentication that its users have set
//! up.
//!
//! The fields mean the same as for that command. Each field can contain a secret, so jetsink shows
//! none.

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_base::input::{Input, SMALL_FILE};
use jetsink_base::secret::server_url::{self, ServerError};
use jetsink_base::secret::{Secret, SecretSource, kind_of};
use jetsink_base::subject::SubjectPattern;
use jetsink_base::{json, variable};
use jetsink_jetstream::connection::{ConnectionSettings, JetStreamApi, SignIn, TlsSettings};
use serde::Deserialize;

use crate::error::NatsError;

/// A context file. Every key is optional, and an empty text means that it is not set. Keys that are
/// missing here do not matter to jetsink.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Context {
    url: Secret,
    token: Secret,
    user: Secret,
    password: Secret,
    creds: Secret,
    nkey: Secret,
    user_jwt: Secret,
    user_seed: Secret,
    cert: Secret,
    key: Secret,
    ca: Secret,
    nsc: Secret,
    socks_proxy: Secret,
    windows_cert_store: Secret,
    jetstream_domain: Secret,
    jetstream_api_prefix: Secret,
    inbox_prefix: Secret,
    tls_first: bool,
}

/// Reads a context from the user's configuration. It sets only what `settings` does not set.
///
/// # Errors
/// The name is not a file name, the file is missing or malformed, or it needs something that
/// jetsink does not support.
pub fn apply_context(name: &str, settings: &mut ConnectionSettings) -> Result<(), NatsError> {
    let directory = directory().ok_or_else(|| {
        context_error(
            name,
            "neither XDG_CONFIG_HOME nor HOME is set, so contexts cannot be found",
        )
    })?;
    apply_from(&directory, name, settings)
}

/// Sets the servers from a list with commas. A user and a password in a URL become the
/// authentication.
///
/// # Errors
/// One of them is not a server address.
pub fn apply_urls(urls: &str, settings: &mut ConnectionSettings) -> Result<(), NatsError> {
    let (servers, url_credentials) =
        servers(urls).map_err(|detail| NatsError::Settings(format!("server: {detail}")))?;
    settings.servers = servers;
    if let Some(sign_in) = url_credentials {
        settings.sign_in = sign_in;
    }
    Ok(())
}

/// The context that `nats context select` has chosen.
pub fn selected_context() -> Option<String> {
    let path = directory()?.with_extension("txt");
    let name = Input::File(&path).text(SMALL_FILE).ok()?;
    Some(name.trim().to_owned()).filter(|name| !name.is_empty())
}

fn directory() -> Option<PathBuf> {
    let set = |name| variable::read(name).map(PathBuf::from);
    let base = set("XDG_CONFIG_HOME").or_else(|| set("HOME").map(|home| home.join(".config")))?;
    Some(base.join("nats").join("context"))
}

fn apply_from(
    directory: &Path,
    name: &str,
    settings: &mut ConnectionSettings,
) -> Result<(), NatsError> {
    if name.is_empty() || name.contains("..") || name.contains(['/', '\\']) {
        return Err(context_error(
            name,
            "the name of a context must not contain a path",
        ));
    }
    let path = directory.join(format!("{name}.json"));
    let text = Input::File(&path).secret().map_err(|error| {
        context_error(name, &format!("{} cannot be read: {error}", path.display()))
    })?;
    let context: Context = serde_json::from_str(&text).map_err(|error| {
        context_error(
            name,
            &format!(
                "{} is not a context: {}",
                path.display(),
                json::describe(&error)
            ),
        )
    })?;
    context
        .apply(settings)
        .map_err(|detail| context_error(name, &detail))?;
    settings.context = Some(name.to_owned());
    Ok(())
}

fn context_error(name: &str, detail: &str) -> NatsError {
    NatsError::Settings(format!("nats.context {name:?}: {detail}"))
}

impl Context {
    fn apply(&self, settings: &mut ConnectionSettings) -> Result<(), String> {
        self.refuse_unsupported()?;
        let (servers, url_credentials) =
            servers(self.url.expose()).map_err(|error| format!("url: {error}"))?;
        settings.servers = servers;
        settings.sign_in = match (
            self.authentication()?,
            source("token", &self.token, inline_source)?,
        ) {
            (None, None) => url_credentials.unwrap_or_default(),
            (sign_in, token) => sign_in.unwrap_or_default().with_token(token),
        };
        self.apply_tls(&mut settings.tls)?;
        let inbox_prefix = subject("inbox_prefix", &self.inbox_prefix)?;
        settings.inbox_prefix = settings.inbox_prefix.take().or(inbox_prefix);
        let domain = subject("jetstream_domain", &self.jetstream_domain)?.map(JetStreamApi::Domain);
        let prefix = subject("jetstream_api_prefix", &self.jetstream_api_prefix)?
            .map(JetStreamApi::Imported);
        if settings.api == JetStreamApi::Own {
            settings.api = domain.or(prefix).unwrap_or_default();
        }
        Ok(())
    }

    fn refuse_unsupported(&self) -> Result<(), String> {
        let unsupported = [
            (
                "nsc",
                &self.nsc,
                "it would run an external program; set creds to a credentials file instead",
            ),
            (
                "socks_proxy",
                &self.socks_proxy,
                "jetsink connects without a proxy; use a context without one",
            ),
            (
                "windows_cert_store",
                &self.windows_cert_store,
                "set cert and key to files instead",
            ),
        ];
        match unsupported
            .iter()
            .find(|(_, value, _)| !value.expose().is_empty())
        {
            Some((field, _, remedy)) => Err(format!("{field} is not supported: {remedy}")),
            None => Ok(()),
        }
    }

    fn apply_tls(&self, tls: &mut TlsSettings) -> Result<(), String> {
        tls.first |= self.tls_first;
        let ca = file("ca", &self.ca)?;
        tls.ca_file = tls.ca_file.take().or(ca);
        match (file("cert", &self.cert)?, file("key", &self.key)?) {
            (Some(certificate), Some(key)) => tls.client_certificate = Some((certificate, key)),
            (None, None) => {}
            (Some(_), None) | (None, Some(_)) => {
                return Err("only one of cert and key is set; set both".into());
            }
        }
        Ok(())
    }

    /// The authentication method besides the token. If there are several, the same one wins as in
    /// the `nats` command.
    fn authentication(&self) -> Result<Option<SignIn>, String> {
        if let Some(user) = plain_text("user", &self.user)? {
            let password = source("password", &self.password, inline_source)?;
            let password = password.unwrap_or_else(|| SecretSource::Inline(Secret::default()));
            return Ok(Some(SignIn::UserPassword { user, password }));
        }
        if let Some(creds) = source("creds", &self.creds, file_source)? {
            return Ok(Some(SignIn::Credentials(creds)));
        }
        if let Some(nkey) = source("nkey", &self.nkey, file_source)? {
            return Ok(Some(SignIn::Nkey(nkey)));
        }
        // These two fields hold the name of a file, or its content.
        let inline_or_file = |text: &str| {
            if kind_of(text).is_some() {
                inline_source(text)
            } else {
                file_source(text)
            }
        };
        if let Some(jwt) = source("user_jwt", &self.user_jwt, inline_or_file)? {
            return Ok(Some(SignIn::Jwt {
                jwt,
                seed: source("user_seed", &self.user_seed, inline_or_file)?,
            }));
        }
        Ok(None)
    }
}

fn inline_source(text: &str) -> SecretSource {
    SecretSource::Inline(Secret::new(text.to_owned()))
}

/// The source for a text that names a file.
fn file_source(text: &str) -> SecretSource {
    SecretSource::File(path_of(text))
}

/// A text that is not a secret.
fn plain_text(field: &str, value: &Secret) -> Result<Option<String>, String> {
    let text = value.expose();
    match kind_of(text) {
        Some(kind) => Err(format!("{field} holds {kind}, which does not belong there")),
        None => Ok(Some(text.to_owned()).filter(|text| !text.is_empty())),
    }
}

fn subject(field: &str, value: &Secret) -> Result<Option<String>, String> {
    let text = plain_text(field, value)?;
    let is_subject =
        |text: &String| SubjectPattern::parse(text).is_ok_and(|pattern| pattern.is_literal());
    if text.as_ref().is_none_or(is_subject) {
        Ok(text)
    } else {
        Err(format!("{field} is not a subject"))
    }
}

fn file(field: &str, value: &Secret) -> Result<Option<PathBuf>, String> {
    match source(field, value, file_source)? {
        None => Ok(None),
        Some(SecretSource::File(path)) => Ok(Some(path)),
        Some(
            SecretSource::Environment(_) | SecretSource::Credential(_) | SecretSource::Inline(_),
        ) => Err(format!("{field} must name a file, as for the nats command")),
    }
}

/// A secret or a reference to it: `data:;base64,…` (from `nats context add --embed`), `env://NAME`
/// or `file://PATH`. `without_scheme` reads a text without such a prefix.
fn source(
    field: &str,
    value: &Secret,
    without_scheme: fn(&str) -> SecretSource,
) -> Result<Option<SecretSource>, String> {
    let text = value.expose();
    let (scheme, after_scheme) = text.split_once(':').unwrap_or(("", text));
    let source = match (
        &*scheme.to_ascii_lowercase(),
        after_scheme.strip_prefix("//"),
    ) {
        _ if text.is_empty() => return Ok(None),
        ("data", None) => embedded(after_scheme)
            .ok_or_else(|| format!("{field} holds embedded data that is not base64"))?,
        ("env", Some(name)) => SecretSource::Environment(name.to_owned()),
        ("file", Some(path)) => SecretSource::File(path_of(path)),
        ("op" | "nsc", Some(_)) => {
            return Err(format!(
                "{field} asks for an external program, which jetsink does not run; name a file"
            ));
        }
        _ => without_scheme(text),
    };
    Ok(Some(source))
}

fn embedded(data: &str) -> Option<SecretSource> {
    let (header, payload) = data.split_once(',')?;
    let is_base64 = header.split(';').any(|part| part.trim() == "base64");
    let text = String::from_utf8(STANDARD.decode(payload).ok().filter(|_| is_base64)?).ok()?;
    Some(inline_source(text.trim_end_matches(['\r', '\n'])))
}

/// The servers without user and password, and the first user with a password. The client ignores
/// both in a URL.
fn servers(urls: &str) -> Result<(Vec<String>, Option<SignIn>), ServerError> {
    let urls = urls.split(',').map(str::trim).filter(|url| !url.is_empty());
    let found = urls.map(server_url::parse).collect::<Result<Vec<_>, _>>()?;
    let (mut servers, url_credentials): (Vec<_>, Vec<_>) = found
        .into_iter()
        .map(|server| (server.address, server.user_info))
        .unzip();
    if servers.is_empty() {
        servers.push("nats://127.0.0.1:4222".into());
    }
    Ok((
        servers,
        url_credentials
            .into_iter()
            .flatten()
            .next()
            .map(SignIn::from),
    ))
}

/// A path. It may contain `~` and variables (`$HOME/sink.creds`).
fn path_of(text: &str) -> PathBuf {
    let part = |(index, part): (usize, &str)| match part.strip_prefix('$') {
        Some(name) => std::env::var(name.trim_matches(['{', '}'])).unwrap_or_default(),
        None if index == 0 && part == "~" => {
            std::env::var("HOME").unwrap_or_else(|_| part.to_owned())
        }
        None => part.to_owned(),
    };
    text.split('/')
        .enumerate()
        .map(part)
        .collect::<Vec<_>>()
        .join("/")
        .into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn apply(text: &str) -> Result<ConnectionSettings, String> {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("one.json"), text).unwrap();
        let mut settings = ConnectionSettings::default();
        apply_from(directory.path(), "one", &mut settings).map_err(|error| error.to_string())?;
        Ok(settings)
    }

    fn with_token(base: SignIn) -> SignIn {
        SignIn::WithToken {
            base: Box::new(base),
            token: inline_source("t"),
        }
    }

    #[test]
    fn a_context_from_windows_is_read() {
        let settings = apply("\u{feff}{\r\n\"token\": \"t\"\r\n}\r\n\r\n").unwrap();
        assert_eq!(settings.sign_in, SignIn::Token(inline_source("t")));
    }

    #[test]
    fn the_kinds_of_sign_in_have_the_order_of_the_nats_command() {
        let all = r#""creds":"/c","nkey":"/n","token":"t""#;
        let user = apply(&format!(r#"{{"user":"u","password":"p",{all}}}"#))
            .unwrap()
            .sign_in;
        assert_eq!(
            user,
            with_token(SignIn::UserPassword {
                user: "u".into(),
                password: inline_source("p")
            })
        );
        let creds = apply(&format!(r#"{{"user":"",{all}}}"#)).unwrap().sign_in;
        assert_eq!(
            creds,
            with_token(SignIn::Credentials(SecretSource::File("/c".into())))
        );
        let nkey = apply(r#"{"nkey":"/n","token":"t"}"#).unwrap().sign_in;
        assert_eq!(
            nkey,
            with_token(SignIn::Nkey(SecretSource::File("/n".into())))
        );
        assert_eq!(
            apply(r#"{"token":"t"}"#).unwrap().sign_in,
            SignIn::Token(inline_source("t"))
        );
    }

    #[test]
    fn servers_are_listed_and_lose_their_sign_in() {
        let settings = apply(r#"{"url":"nats://u:p%40@a:1, tls://b", "unknown": 1}"#).unwrap();
        assert_eq!(settings.servers, ["nats://a:1", "tls://b"]);
        assert_eq!(
            settings.sign_in,
            SignIn::UserPassword {
                user: "u".into(),
                password: inline_source("p@")
            }
        );
        assert_eq!(apply("{}").unwrap().servers, ["nats://127.0.0.1:4222"]);
    }

    #[test]
    fn secrets_are_embedded_or_referred_to() {
        let authentication = |text: &str| apply(text).unwrap().sign_in;
        let seed = authentication(r#"{"nkey":"data:;base64,U1VBQgo="}"#);
        assert_eq!(seed, SignIn::Nkey(inline_source("SUAB")));
        let creds = authentication(r#"{"creds":"data:text/plain;base64,YQpi","nkey":"/n"}"#);
        assert_eq!(creds, SignIn::Credentials(inline_source("a\nb")));
        let jwt = format!("eyJ{}.b.c", "x".repeat(40));
        let both = authentication(&format!(
            r#"{{"user_jwt":"{jwt}","user_seed":"data:;base64,U1VB","token":"t"}}"#
        ));
        assert_eq!(
            both,
            with_token(SignIn::Jwt {
                jwt: inline_source(&jwt),
                seed: Some(inline_source("SUA"))
            })
        );
        let bearer = authentication(r#"{"user_jwt":"/etc/sink.jwt"}"#);
        assert_eq!(
            bearer,
            SignIn::Jwt {
                jwt: SecretSource::File("/etc/sink.jwt".into()),
                seed: None
            }
        );
        let token = authentication(r#"{"token":"env://NATS_TOKEN"}"#);
        assert_eq!(
            token,
            SignIn::Token(SecretSource::Environment("NATS_TOKEN".into()))
        );
        let file = authentication(r#"{"nkey":"file:///etc/sink.nk"}"#);
        assert_eq!(
            file,
            SignIn::Nkey(SecretSource::File("/etc/sink.nk".into()))
        );
    }

    #[test]
    fn whose_jetstream_it_is_stands_in_the_context() {
        let api = |text: &str| apply(text).unwrap().api;
        assert_eq!(
            api(r#"{"jetstream_api_prefix":"hub.api"}"#).prefix(),
            "hub.api"
        );
        // The nats command does the same.
        let both = api(r#"{"jetstream_api_prefix":"hub.api","jetstream_domain":"hub"}"#);
        assert_eq!(both.prefix(), "$JS.hub.API");
        assert!(
            apply(r#"{"jetstream_api_prefix":"hub.>"}"#)
                .unwrap_err()
                .contains("jetstream_api_prefix")
        );
    }

    #[test]
    fn unsupported_input_is_named_with_its_remedy() {
        for (text, words) in [
            (r#"{"nsc":"nsc://o/a/u"}"#, ["nsc", "creds"]),
            (r#"{"creds":"op://vault/CANARY"}"#, ["creds", "name a file"]),
            (
                r#"{"socks_proxy":"socks5://u:CANARY@h"}"#,
                ["socks_proxy", "without"],
            ),
            (
                r#"{"windows_cert_store":"user"}"#,
                ["windows_cert_store", "cert and key"],
            ),
            (r#"{"ca":"data:;base64,Q0FOQVJZ"}"#, ["ca", "file"]),
        ] {
            let error = apply(text).unwrap_err();
            assert!(
                words.iter().all(|word| error.contains(word)) && !error.contains("CANARY"),
                "{error}"
            );
        }
    }

    #[test]
    fn path_that_leaves_the_directory_is_refused() {
        for name in ["../one", "a/b", "", "..", "a\\b"] {
            let error = apply_from(
                Path::new("/nowhere"),
                name,
                &mut ConnectionSettings::default(),
            )
            .unwrap_err();
            assert!(error.to_string().contains("a path"), "{name}: {error}");
        }
    }

    #[test]
    fn nothing_of_a_broken_context_is_quoted() {
        for text in [
            r#"{"token": "CANARY", "user": 7}"#,
            r#"{"token": CANARY}"#,
            r#"{"url":"nats://CANARY%zz@a"}"#,
            r#"{"url":"u:CANARY"}"#,
            r#"{"inbox_prefix":"CANARY..x"}"#,
            r#"{"creds":"data:;base64,CANARY!"}"#,
            r#"{"user":"data:;base64,CANARY"}"#,
        ] {
            let error = apply(text).unwrap_err();
            assert!(!error.contains("CANARY"), "{error}");
        }
    }
}
