//! The URL: where the server is, and how jetsink connects.

use std::net::IpAddr;
use std::time::Duration;

use jetsink_base::tls::VerifyMode;
use jetsink_base::value::{InvalidValue, PostgresUrl, Url};
use jetsink_base::variable;
use jetsink_sinks_kit::tls::TlsFiles;
use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode, TargetSessionAttrs};

use super::ignored_variables;
use super::options::Options;
use super::ssl_mode::{self, Variables};

const EXAMPLE: &str = "write it like \"postgres://user@host:5432/database\"";
const DEFAULT_PORT: u16 = 5432;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A connection that has been silent for so long is tested.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// Sent bytes that nobody confirms end the connection after this time.
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(30);

/// The server of a URL.
pub(super) struct Server {
    /// Everything but the hosts.
    pub(super) config: Config,
    pub(super) endpoints: Vec<Endpoint>,
    /// The timeout for each address of each host.
    pub(super) connect_timeout: Duration,
    /// How the server's certificate is verified. `None`: without TLS.
    pub(super) tls: Option<VerifyMode>,
    /// The TLS files of the settings and of the URL.
    pub(super) files: TlsFiles,
    /// The warnings about settings and environment variables that have no effect.
    pub(super) warnings: Vec<String>,
}

/// One host of a URL.
#[derive(Clone, Debug)]
pub(super) struct Endpoint {
    pub(super) host: Host,
    /// `hostaddr`: where to connect, whatever the name of the host.
    pub(super) address: Option<IpAddr>,
    pub(super) port: u16,
}

impl Server {
    /// Parses the URL. Errors quote at most the name of an option, since a password with unescaped
    /// characters can end up in any part.
    pub(super) fn parse(
        url: &Url,
        files: &TlsFiles,
        variables: &Variables,
    ) -> Result<Self, InvalidValue> {
        let invalid = || {
            InvalidValue::new(
                "is not a URL of PostgreSQL, or an option has a wrong value",
                EXAMPLE,
            )
        };
        let url = PostgresUrl::split(url.expose()).ok_or_else(invalid)?;
        let Options {
            endpoints,
            for_library,
            mode,
            files,
        } = Options::parse(url.query, files)?;
        let with_hosts =
            client_config(url, &[&*endpoints, &*for_library].concat()).ok_or_else(invalid)?;
        let has_port = url
            .hosts
            .rsplit(']')
            .next()
            .is_some_and(|host| host.contains(':'))
            || endpoints.iter().any(|option| option.starts_with("port="));
        let endpoints = Endpoint::all(&with_hosts)?;
        let (tls, mut warnings) = ssl_mode::choose(mode, &with_hosts, &files, variables);
        warnings.extend(ignored_variables::warnings(
            &with_hosts,
            has_port,
            variable::read,
        ));

        let mut config =
            client_config(PostgresUrl { hosts: "", ..url }, &for_library).ok_or_else(invalid)?;
        config.ssl_mode(if tls.is_some() {
            SslMode::Require
        } else {
            SslMode::Disable
        });
        config.target_session_attrs(TargetSessionAttrs::ReadWrite);
        config
            .keepalives_idle(KEEPALIVE_INTERVAL)
            .tcp_user_timeout(TCP_USER_TIMEOUT);
        if config.get_application_name().is_none() {
            config.application_name("jetsink");
        }
        let connect_timeout = config
            .get_connect_timeout()
            .copied()
            .unwrap_or(CONNECT_TIMEOUT);
        Ok(Self {
            config,
            endpoints,
            connect_timeout,
            tls,
            files,
            warnings,
        })
    }
}

impl Endpoint {
    fn all(config: &Config) -> Result<Vec<Self>, InvalidValue> {
        let (hosts, addresses, ports) = (
            config.get_hosts(),
            config.get_hostaddrs(),
            config.get_ports(),
        );
        if hosts.is_empty() {
            return Err(InvalidValue::new("names no host", EXAMPLE));
        }
        if ![0, hosts.len()].contains(&addresses.len())
            || ![0, 1, hosts.len()].contains(&ports.len())
        {
            return Err(InvalidValue::new(
                "has not one hostaddr and one port for each host",
                "write each port behind its host",
            ));
        }
        let endpoint = |(index, host): (usize, &Host)| Self {
            host: host.clone(),
            address: addresses.get(index).copied(),
            port: ports
                .get(index)
                .or_else(|| ports.first())
                .copied()
                .unwrap_or(DEFAULT_PORT),
        };
        Ok(hosts.iter().enumerate().map(endpoint).collect())
    }
}

/// Lets the client library parse the URL. Each further `@` is escaped, since the library ends the
/// user information at the first, and would look up the rest of a password as a host.
fn client_config(url: PostgresUrl<'_>, options: &[String]) -> Option<Config> {
    let escape = |text: &str| text.replace('@', "%40");
    let user_info = url
        .user_info
        .map(|info| format!("{}@", escape(info)))
        .unwrap_or_default();
    let remainder = escape(&format!(
        "{}/{}?{}",
        url.hosts,
        url.database,
        options.join("&")
    ));
    format!("postgres://{user_info}{remainder}").parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(url: &str) -> Result<Server, InvalidValue> {
        Server::parse(
            &url.to_owned().into(),
            &TlsFiles::default(),
            &Variables::default(),
        )
    }

    #[test]
    fn a_pasted_url_of_libpq_keeps_its_sslmode() {
        for (url, expected) in [
            ("postgres://me@db/app", Some(VerifyMode::Host)),
            (
                "postgresql://me:a%40b@db:5433,db2:5432/app?sslmode=verify-full&connect_timeout=3",
                Some(VerifyMode::Host),
            ),
            (
                "postgres://me@db/app?application_name=x&sslmode=verify-ca",
                Some(VerifyMode::Authority),
            ),
            (
                "postgres://me@db/app?sslmode=require",
                Some(VerifyMode::Nothing),
            ),
            ("postgres://me@db/app?sslmode=disable", None),
            ("postgres://me@localhost/app", None),
            ("postgres://me@127.0.0.1,[::1]/app", None),
            ("postgres://me@%2Frun%2Fpostgresql/app", None),
            ("postgres://me@/app?host=/run/postgresql", None),
            (
                "postgres://me:a?b@localhost/app?sslmode=require",
                Some(VerifyMode::Nothing),
            ),
            (
                "postgres://me@localhost/app?ssl%6Dode=verify%2Dca",
                Some(VerifyMode::Authority),
            ),
            (
                "postgres://me@db/app?sslmode=disable&sslmode=verify-full&sslmode=require",
                Some(VerifyMode::Host),
            ),
        ] {
            assert_eq!(parse(url).unwrap().tls, expected, "{url}");
        }
    }

    #[test]
    fn options_of_providers_are_taken_and_others_are_named() {
        let with =
            |options: &str| parse(&format!("postgres://me@db/app?sslmode=require&{options}"));
        let known = "supa=base-pooler.x&pgbouncer=true&schema=public&keepalives_count=3&gssencmode=disable&target_session_attrs=primary";
        assert_eq!(
            with(known).unwrap().config.get_keepalives_retries(),
            Some(3)
        );
        assert_eq!(
            with("sslrootcert=system").unwrap().tls,
            Some(VerifyMode::Host)
        );
        let server = with("sslrootcert=%2Fetc%2Frds.pem").unwrap();
        assert_eq!(
            (server.tls, server.files.ca_file),
            (Some(VerifyMode::Authority), Some("/etc/rds.pem".into()))
        );
        for name in ["gssencmode", "schema", "sslcrl", "conect_timeout"] {
            assert!(
                with(&format!("{name}=require"))
                    .err()
                    .unwrap()
                    .what
                    .contains(name),
                "{name}"
            );
        }
    }

    #[test]
    fn a_password_arrives_as_it_is_written() {
        for password in ["a@b", "12/34", "a?b", "a?b=c", "12?3", "a#b", "a:b"] {
            let in_query = format!("postgres://db/app?user=me&password={password}");
            for url in [format!("postgres://me:{password}@db/app"), in_query] {
                let Server {
                    config, endpoints, ..
                } = parse(&url).unwrap();
                let hosts: Vec<_> = endpoints
                    .into_iter()
                    .map(|endpoint| endpoint.host)
                    .collect();
                let read = (
                    config.get_user(),
                    config.get_password(),
                    hosts,
                    config.get_dbname(),
                );
                assert_eq!(
                    read,
                    (
                        Some("me"),
                        Some(password.as_bytes()),
                        vec![Host::Tcp("db".into())],
                        Some("app")
                    ),
                    "{url}"
                );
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
            "postgres://db/app?password=a&CANARY=b",
            "CANARY",
        ] {
            let invalid = parse(url).err().unwrap();
            assert!(!format!("{invalid:?}").contains("CANARY"), "{invalid:?}");
        }
    }
}
