//! Explains why connecting failed, and what to do. The texts of the client name neither settings
//! nor files.

use std::sync::atomic::{AtomicU32, Ordering};

use async_nats::Server;
use jetsink_base::clock::{Clock as _, SystemClock};
use jetsink_base::secret::{SecretSource, server_url};
use jetsink_diagnostics::{Detail, KnownCause, NotReady};
use jetsink_jetstream::connection::{ConnectionSettings, JetStreamApi, SignIn};
use parking_lot::Mutex;
use tracing::warn;

use crate::client::authentication;
use crate::client::connect::EventObserver;

const UNRESOLVED_HOST: &str = "a host name in nats.servers cannot be resolved";

/// Adds the remedy to a text of the client.
pub(super) fn explained(text: &str, settings: &ConnectionSettings) -> Detail {
    let error = Detail::foreign(without_repetition(without_advice(text)));
    match remedy(&error, settings) {
        Some(remedy) => error.reworded(format!("{error}: {remedy}")),
        None => error,
    }
}

/// Removes the repetition from an error that the client names as its own cause.
fn without_repetition(text: &str) -> &str {
    match text.split_once(": nats: ") {
        Some((error, cause)) if error == cause => error,
        Some(_) | None => text,
    }
}

/// A text of the client without its advice, which names functions of the client (`tls_optional()`)
/// and not settings of jetsink.
pub(super) fn without_advice(text: &str) -> &str {
    text.split_once("; tls_")
        .map_or(text, |(fact, _advice)| fact)
}

/// The remedy for a text of the client, its TLS library or the operating system. The first match
/// counts.
fn remedy(error: &Detail, settings: &ConnectionSettings) -> Option<String> {
    let text = error.to_lowercase();
    let mentions = |parts: &[&str]| parts.iter().any(|part| text.contains(part));
    let tls = &settings.tls;
    let remedy = if mentions(&["autherror"]) {
        let key = authentication_key(settings);
        return Some(format!(
            "correct the secret ({key}); it is read again at each attempt"
        ));
    } else if mentions(&[
        "authorization violation",
        "authentication expired",
        "authentication revoked",
    ]) {
        return Some(authentication_remedy(settings));
    } else if let Some(
        cause @ (KnownCause::NatsConnectionLimit | KnownCause::CertificateOfVersion1),
    ) = error.cause()
    {
        return cause.clause();
    } else if mentions(&["unknownissuer", "badsignature"]) {
        if let Some(file) = &tls.ca_file {
            return Some(format!(
                "no CA of nats.tls.ca_file ({}) has signed the server's certificate; add the server's CA to that file",
                file.display()
            ));
        }
        "no CA of this machine's store has signed the server's certificate; set nats.tls.ca_file to the server's CA"
    } else if mentions(&["causedasendentity"]) {
        "the server's certificate is self-signed; set nats.tls.ca_file to that certificate, which must \
         have the server's name in subjectAltName"
    } else if mentions(&["certificate expired"]) {
        "the server's certificate has expired; renew it"
    } else if mentions(&["is not valid for"]) {
        "in nats.servers, use a name or address that the server's certificate covers, or give the server a certificate for this \
         name"
    } else if mentions(&["no name to verify"]) {
        "this server was discovered over a connection without TLS; add it to nats.servers as tls://"
    } else if mentions(&["received fatal alert", "connection reset", "broken pipe"]) {
        if let Some((certificate, key)) = &tls.client_certificate {
            return Some(format!(
                "the server closes the connection; if it asks for client certificates, check that it accepts \
                 nats.tls.certificate_file ({}, key {})",
                certificate.display(),
                key.display()
            ));
        }
        "the server closes the connection; if it asks for client certificates, set nats.tls.certificate_file and \
         nats.tls.key_file"
    } else if mentions(&["switching protocols"]) {
        "the server or a proxy refuses the WebSocket upgrade; check scheme, port and path in nats.servers"
    } else if mentions(&["corrupt message"])
        && settings
            .servers
            .iter()
            .any(|server| server_url::is_websocket(server))
    {
        "the WebSocket port has no TLS: enable TLS there, or write ws:// instead of wss:// in nats.servers"
    } else if mentions(&["corrupt message"]) {
        "the server does not start with TLS: unset nats.tls.first, or set handshake_first at the server"
    } else if mentions(&["does not offer it"]) {
        "the server does not offer TLS: enable TLS there, or set nats.tls.required = false and write this server's \
         address with nats:// instead of tls://"
    } else if mentions(&["got nothing", "timed out"]) && tls.first {
        "the server does not respond"
    } else if mentions(&["got nothing", "timed out"]) {
        "the server does not respond; if it waits for TLS (handshake_first), set nats.tls.first = true"
    } else if mentions(&["dns error", "failed to lookup address"]) {
        UNRESOLVED_HOST
    } else if mentions(&["connection refused"]) {
        "no server listens there; start the server, or correct nats.servers or --server"
    } else if mentions(&["platform certs"]) {
        "this machine's store of CA certificates cannot be read; set nats.tls.ca_file to the server's CA"
    } else if mentions(&["too many open files"]) {
        "raise the limit on open files of this process (ulimit -n, or LimitNOFILE= of a systemd unit)"
    } else {
        return None;
    };
    Some(remedy.to_owned())
}

/// Names the credentials that the server refuses, and the setting that they come from.
fn authentication_remedy(settings: &ConnectionSettings) -> String {
    let (credential, source) = match &settings.sign_in {
        SignIn::Anonymous if settings.tls.client_certificate.is_some() => {
            return "the server does not map the certificate of nats.tls.certificate_file to a user, or also requires other \
                credentials (nats.user, nats.token_file, nats.nkey_seed_file, nats.credentials_file)"
                .into();
        }
        SignIn::Anonymous => {
            return "the server requires authentication and none is set: set nats.user and nats.password_file, \
                    nats.token_file, nats.nkey_seed_file or nats.credentials_file"
                .into();
        }
        // A token in a URL looks like a user without a password.
        SignIn::UserPassword {
            password: password @ SecretSource::Inline(text),
            ..
        } if text.expose().is_empty() => ("the user, who has no password,".into(), password),
        SignIn::UserPassword { user, password } => {
            (format!("user {user:?}, or the password"), password)
        }
        SignIn::Token(token) => ("the token".into(), token),
        SignIn::WithToken { base, token } => {
            let [of_base, of_token] = split_methods(settings, base, token);
            let (location, key) = (
                secret_location(settings, token),
                authentication_key(&of_token),
            );
            return format!(
                "{}. Or it refuses the token in {location} ({key})",
                authentication_remedy(&of_base)
            );
        }
        SignIn::Nkey(seed) => ("the nkey".into(), seed),
        SignIn::Credentials(text) | SignIn::Jwt { jwt: text, .. } => ("the JWT".into(), text),
    };
    let (location, key) = (
        secret_location(settings, source),
        authentication_key(settings),
    );
    let reload_advice = reload_advice_for(source);
    let is_sent_as_it_is = matches!(
        settings.sign_in,
        SignIn::UserPassword { .. } | SignIn::Token(_)
    );
    let hint = if is_sent_as_it_is {
        source.refusal_hint()
    } else {
        ""
    };
    let now = i128::from(SystemClock.now().0);
    match authentication::expiry(&settings.sign_in).filter(|end| end.as_nanosecond() <= now) {
        Some(end) => {
            format!(
                "the JWT in {location} ({key}) has expired at {end}: write new credentials there; {reload_advice}"
            )
        }
        None => format!(
            "the server does not know {credential} in {location} ({key}), or does not accept it any more{hint}; {reload_advice}"
        ),
    }
}

/// Splits a combined authentication method: the settings with only `base`, and with only `token`.
fn split_methods(
    settings: &ConnectionSettings,
    base: &SignIn,
    token: &SecretSource,
) -> [ConnectionSettings; 2] {
    [base.clone(), SignIn::Token(token.clone())].map(|sign_in| ConnectionSettings {
        sign_in,
        ..settings.clone()
    })
}

fn secret_location(settings: &ConnectionSettings, source: &SecretSource) -> String {
    let is_in_context = settings.context.is_some() && matches!(source, SecretSource::Inline(_));
    if is_in_context {
        "the context".into()
    } else {
        source.place()
    }
}

/// What to do after changing the secret.
const fn reload_advice_for(source: &SecretSource) -> &'static str {
    match source {
        SecretSource::File(_) => "it is read again at each attempt",
        SecretSource::Credential(_) => {
            "after changing the secret, restart the service, because systemd copies it at startup"
        }
        SecretSource::Environment(_) | SecretSource::Inline(_) => {
            "after changing the secret, restart jetsink"
        }
    }
}

/// The setting that the secret comes from.
pub(super) fn authentication_key(settings: &ConnectionSettings) -> String {
    let (source, key) = match &settings.sign_in {
        SignIn::Anonymous => return "nats".into(),
        SignIn::UserPassword { password, .. } => (password, "nats.password"),
        SignIn::Token(token) => (token, "nats.token"),
        SignIn::WithToken { base, token } => {
            let [base, token] =
                split_methods(settings, base, token).map(|part| authentication_key(&part));
            return if base == token {
                base
            } else {
                format!("{base} or {token}")
            };
        }
        SignIn::Nkey(seed) => (seed, "nats.nkey_seed"),
        SignIn::Credentials(text) | SignIn::Jwt { jwt: text, .. } => (text, "nats.credentials"),
    };
    match (&settings.context, source) {
        (Some(context), _) => format!("nats.context {context:?}"),
        (None, SecretSource::File(_)) => format!("{key}_file"),
        (None, SecretSource::Environment(_)) => format!("{key}_env"),
        (None, SecretSource::Credential(_)) => format!("{key}_credential"),
        (None, SecretSource::Inline(_)) => "nats.servers".into(),
    }
}

/// Reports why reconnecting fails, after each pass over the list of servers. The client's events do
/// not show the reason, but the client keeps the last error of each server.
#[derive(Debug)]
pub(super) struct FailureReporter {
    settings: ConnectionSettings,
    observer: EventObserver,
    /// The number of passes that have begun since the last connection.
    passes: AtomicU32,
    /// The last text in the log, so that no text is repeated.
    last_logged: Mutex<String>,
}

const MAX_NAMED_SERVERS: usize = 4;

impl FailureReporter {
    pub(super) fn new(settings: ConnectionSettings, observer: EventObserver) -> Self {
        Self {
            settings,
            observer,
            passes: AtomicU32::new(0),
            last_logged: Mutex::default(),
        }
    }

    /// Whether the server denied only a request that jetsink can do without: it looks for a durable
    /// of the same name (`Api::of_this_server`), for the limits of the account, for other durables
    /// or for a session of the MQTT gateway, or it has another subject to create a durable.
    pub(super) fn is_optional_permission(&self, text: &str) -> bool {
        let api = &self.settings.api;
        (*api != JetStreamApi::Own && text.contains("\"$JS.API."))
            || text.contains(&format!("\"{}.INFO\"", api.prefix()))
            || text.contains(".STREAM.INFO.$MQTT_sess\"")
            || text.contains(".CONSUMER.LIST.")
            || text.contains(".CONSUMER.CREATE.")
    }

    /// The text for a denial. Where a setting of jetsink helps, it names the remedy.
    pub(super) fn explain_denial(&self, text: &str) -> String {
        let prefix = self.settings.inbox_prefix.as_deref().unwrap_or("_INBOX");
        if text.contains(&format!("Subscription to \"{prefix}.")) {
            return format!(
                "{text}: replies come to {prefix}.>; let the user subscribe to it, or set nats.inbox_prefix to a prefix that the \
                 user may subscribe to"
            );
        }
        text.to_owned()
    }

    pub(super) fn note_connected(&self) {
        self.passes.store(0, Ordering::Release);
    }

    /// Reports the errors of the previous pass when the client begins the next.
    pub(super) fn begin_pass(&self, servers: &[Server]) {
        // Errors from before the first pass concern earlier connections.
        if self.passes.fetch_add(1, Ordering::AcqRel) == 0 {
            self.last_logged.lock().clear();
            return;
        }
        let text = self.faults(servers);
        if std::mem::replace(&mut *self.last_logged.lock(), text.to_string()) != *text {
            warn!(
                detail = text.as_str(),
                "no server accepts the connection; trying again"
            );
        }
        self.observer
            .current()
            .readiness(NotReady::Disconnected, Some(text));
    }

    fn faults(&self, servers: &[Server]) -> Detail {
        let faults: Vec<_> = servers
            .iter()
            .filter_map(|server| Some((server, server.last_error.as_ref()?)))
            .take(MAX_NAMED_SERVERS)
            .map(|(server, error)| {
                let error = explained(error, &self.settings);
                error.reworded(format!("{server}: {error}"))
            })
            .collect();
        // The client keeps no error when it cannot resolve a name.
        if faults.is_empty() {
            UNRESOLVED_HOST.into()
        } else {
            Detail::join(&faults)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use jetsink_base::secret::Secret;

    use super::*;

    fn settings(sign_in: SignIn) -> ConnectionSettings {
        ConnectionSettings {
            sign_in,
            ..ConnectionSettings::default()
        }
    }

    #[test]
    fn the_key_and_the_place_of_a_secret_are_named() {
        let inline = || SecretSource::Inline(Secret::new("CANARY".into()));
        let file = || SecretSource::File("/run/s".into());
        let cases = [
            (
                SignIn::Token(file()),
                None,
                ["nats.token_file", "/run/s", "read again"],
            ),
            (
                SignIn::Nkey(SecretSource::Environment("NATS_SEED".into())),
                None,
                ["nats.nkey_seed_env", "NATS_SEED", "restart jetsink"],
            ),
            (
                SignIn::Credentials(SecretSource::Credential("c".into())),
                None,
                [
                    "nats.credentials_credential",
                    "the credential",
                    "restart the service",
                ],
            ),
            (
                SignIn::Token(inline()),
                None,
                ["nats.servers", "the token", "restart jetsink"],
            ),
            (
                SignIn::Token(inline()),
                Some("p"),
                ["nats.context \"p\"", "in the context", "restart jetsink"],
            ),
            (
                SignIn::Nkey(file()),
                Some("p"),
                ["nats.context \"p\"", "/run/s", "read again"],
            ),
        ];
        for (sign_in, context, words) in cases {
            let settings = ConnectionSettings {
                context: context.map(str::to_owned),
                ..settings(sign_in)
            };
            let text = explained(
                "authorization violation: nats: authorization violation",
                &settings,
            );
            assert!(
                words.iter().all(|word| text.contains(word)) && !text.contains("CANARY"),
                "{text}"
            );
            assert_eq!(text.matches("authorization violation").count(), 1);
        }
    }

    #[test]
    fn the_clients_advice_is_replaced_by_that_of_jetsink() {
        let text = "TLS error: the certificate of \"nats://a:1\" is not valid for \"a\"; tls_server_name() sets the name";
        let text = explained(text, &settings(SignIn::Anonymous));
        assert!(
            text.contains("nats.servers") && !text.contains("tls_server_name"),
            "{text}"
        );
    }

    #[test]
    fn unexplained_error_stays_unchanged() {
        assert_eq!(
            explained("something else", &settings(SignIn::Anonymous)).as_str(),
            "something else"
        );
        let other = "Permissions Violation for Publish to \"$JS.ACK.S.C.1\"";
        assert_eq!(
            FailureReporter::new(
                settings(SignIn::Anonymous),
                EventObserver::new(Arc::new(()))
            )
            .explain_denial(other),
            other
        );
    }
}
