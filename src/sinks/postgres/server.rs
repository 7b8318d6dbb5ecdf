//! The URL: where the server is, and how jetsink connects.

use std::time::Duration;

use percent_encoding::percent_decode_str;
use tokio_postgres::Config;
use tokio_postgres::config::{SslMode, TargetSessionAttrs};

use super::ssl_mode::{self, Mode, Variables};
use crate::setting::{PostgresUrl, Url, Wrong};
use crate::sinks::tls::{Proof, TlsFiles};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A connection that has been silent for so long is tested.
const KEEPALIVE: Duration = Duration::from_secs(15);
/// Sent bytes that nobody confirms end the connection after this time.
const UNCONFIRMED: Duration = Duration::from_secs(30);

/// The server of a URL.
#[derive(Clone, Debug)]
pub(super) struct Server {
    pub(super) config: Config,
    /// `None`: without TLS.
    pub(super) tls: Option<Proof>,
    /// TLS settings that have no effect.
    pub(super) warnings: Vec<String>,
}

impl Server {
    /// Reads the URL. It shows nothing of it, since a password with odd characters can stand anywhere.
    pub(super) fn parse(url: &Url, files: &TlsFiles, variables: &Variables) -> Result<Self, Wrong> {
        let invalid = || {
            Wrong::new(
                "is not a URL of PostgreSQL, or has an option that jetsink does not know",
                "write it like \"postgres://user@host:5432/database\"; certificates have keys of their own, such as ca_file",
            )
        };
        let url = PostgresUrl::split(url.expose()).ok_or_else(invalid)?;
        let (modes, options) = split_ssl_modes(url.query);
        let mut config = client_config(url, &options).ok_or_else(invalid)?;
        if config.get_hosts().is_empty() {
            return Err(Wrong::new("names no host", "write it like \"postgres://user@host:5432/database\""));
        }
        let modes =
            modes.iter().map(|mode| Mode::parse(mode)).collect::<Option<Vec<_>>>().ok_or_else(|| {
                Wrong::new(
                    "has an sslmode that can send the password without encryption, or that does not exist",
                    "write sslmode=verify-full, verify-ca, require or disable",
                )
            })?;
        let (tls, warnings) = ssl_mode::choose(modes.into_iter().max(), &config, files, variables);
        config.ssl_mode(if tls.is_some() { SslMode::Require } else { SslMode::Disable });
        config.target_session_attrs(TargetSessionAttrs::ReadWrite);
        config.keepalives_idle(KEEPALIVE).tcp_user_timeout(UNCONFIRMED);
        if config.get_connect_timeout().is_none() {
            config.connect_timeout(CONNECT_TIMEOUT);
        }
        if config.get_application_name().is_none() {
            config.application_name("jetsink");
        }
        Ok(Self { config, tls, warnings })
    }
}

/// The values of `sslmode`, most of which the client library does not know, and the other options.
fn split_ssl_modes(query: &str) -> (Vec<String>, Vec<&str>) {
    let decode = |text| percent_decode_str(text).decode_utf8_lossy();
    let (mut modes, mut options) = (Vec::new(), Vec::new());
    for option in query.split('&').filter(|option| !option.is_empty()) {
        match option.split_once('=') {
            Some((name, mode)) if decode(name) == "sslmode" => modes.push(decode(mode).into_owned()),
            Some(_) | None => options.push(option),
        }
    }
    (modes, options)
}

/// The client library ends the user information at the first `@` anywhere, and would look up the rest of a password as a host.
fn client_config(url: PostgresUrl<'_>, options: &[&str]) -> Option<Config> {
    let escape = |text: &str| text.replace('@', "%40");
    let user_info = url.user_info.map(|info| format!("{}@", escape(info))).unwrap_or_default();
    let rest = escape(&format!("{}/{}?{}", url.hosts, url.database, options.join("&")));
    format!("postgres://{user_info}{rest}").parse().ok()
}

#[cfg(test)]
mod tests {
    use tokio_postgres::config::Host;

    use super::*;

    fn parse(url: &str) -> Result<Server, Wrong> {
        Server::parse(&url.to_owned().into(), &TlsFiles::default(), &Variables::default())
    }

    #[test]
    fn a_pasted_url_of_libpq_keeps_its_sslmode() {
        for (url, expected) in [
            ("postgres://me@db/app", Some(Proof::Host)),
            (
                "postgresql://me:a%40b@db:5433,db2:5432/app?sslmode=verify-full&connect_timeout=3",
                Some(Proof::Host),
            ),
            ("postgres://me@db/app?application_name=x&sslmode=verify-ca", Some(Proof::Authority)),
            ("postgres://me@db/app?sslmode=require", Some(Proof::Nothing)),
            ("postgres://me@db/app?sslmode=disable", None),
            ("postgres://me@localhost/app", None),
            ("postgres://me@127.0.0.1,[::1]/app", None),
            ("postgres://me@%2Frun%2Fpostgresql/app", None),
            ("postgres://me@/app?host=/run/postgresql", None),
            ("postgres://me:a?b@localhost/app?sslmode=require", Some(Proof::Nothing)),
            ("postgres://me@localhost/app?ssl%6Dode=verify%2Dca", Some(Proof::Authority)),
            ("postgres://me@db/app?sslmode=disable&sslmode=verify-full&sslmode=require", Some(Proof::Host)),
        ] {
            assert_eq!(parse(url).unwrap().tls, expected, "{url}");
        }
    }

    #[test]
    fn a_password_arrives_as_it_is_written() {
        for password in ["a@b", "12/34", "a?b", "a?b=c", "12?3", "a#b", "a:b"] {
            let in_query = format!("postgres://db/app?user=me&password={password}");
            for url in [format!("postgres://me:{password}@db/app"), in_query] {
                let config = parse(&url).unwrap().config;
                let read =
                    (config.get_user(), config.get_password(), config.get_hosts(), config.get_dbname());
                let hosts = [Host::Tcp("db".into())];
                assert_eq!(read, (Some("me"), Some(password.as_bytes()), &hosts[..], Some("app")), "{url}");
            }
        }
    }

    #[test]
    fn a_url_that_cannot_be_used_is_not_shown() {
        for url in [
            "mysql://CANARY@db/app",
            "host=db password=CANARY",
            "postgres://",
            "postgres://me:CANARY@db/app?sslmode=prefer",
            "postgres://me@db/app?sslpassword=CANARY",
            "CANARY",
        ] {
            let wrong = parse(url).unwrap_err();
            assert!(!format!("{wrong:?}").contains("CANARY"), "{wrong:?}");
        }
    }
}
