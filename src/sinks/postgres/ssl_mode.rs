//! Whether a connection has TLS, and what the certificate must prove. The URL, the TLS files and
//! the variables of libpq all have a say.

use std::net::IpAddr;

use jetsink_base::tls::VerifyMode;
use jetsink_base::value::address::is_loopback;
use jetsink_base::variable;
use jetsink_sinks_kit::tls::TlsFiles;
use tokio_postgres::Config;
use tokio_postgres::config::{ChannelBinding, Host, SslNegotiation};

const MODE_VARIABLE: &str = "PGSSLMODE";

/// An `sslmode` that jetsink supports, from the weakest to the strictest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mode {
    Disable,
    Require,
    VerifyCa,
    VerifyFull,
}

impl Mode {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let all = [
            Self::Disable,
            Self::Require,
            Self::VerifyCa,
            Self::VerifyFull,
        ];
        all.into_iter().find(|mode| mode.name() == text)
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Disable => "disable",
            Self::Require => "require",
            Self::VerifyCa => "verify-ca",
            Self::VerifyFull => "verify-full",
        }
    }
}

/// The environment variables with which libpq sets up TLS.
#[derive(Debug, Default)]
pub(super) struct Variables {
    /// The value of `PGSSLMODE`.
    mode: Option<String>,
    /// The names of libpq's other TLS variables that are set.
    unsupported: Vec<String>,
}

impl Variables {
    pub(super) fn of_process() -> Self {
        let mut variables = Self::default();
        for (name, _) in std::env::vars_os().filter(|(_, value)| !value.is_empty()) {
            let name = name.to_string_lossy();
            if name == MODE_VARIABLE {
                variables.mode = variable::read(MODE_VARIABLE);
            } else if name.starts_with("PGSSL")
                || ["PGREQUIRESSL", "PGCHANNELBINDING"].contains(&&*name)
            {
                variables.unsupported.push(name.into_owned());
            }
        }
        variables
    }
}

/// How the certificate is verified (`None`: no TLS), and a warning for each setting that has no
/// effect.
pub(super) fn choose(
    in_url: Option<Mode>,
    config: &Config,
    files: &TlsFiles,
    variables: &Variables,
) -> (Option<VerifyMode>, Vec<String>) {
    let in_variable = variables.mode.as_deref().and_then(Mode::parse);
    let mode = in_url.unwrap_or_else(|| default_mode(config, files, in_variable));
    let mut warnings = Vec::new();
    if variables.mode.is_some() && in_variable != Some(mode) {
        warnings.push(format!(
            "the variable {MODE_VARIABLE} has no effect, and the postgres sink uses sslmode={}; write the sslmode that you want in \
             the URL",
            mode.name()
        ));
    }
    warnings.extend(variables.unsupported.iter().map(|name| {
        format!(
            "the postgres sink does not read the variable {name}; its TLS settings are sink.postgres.ca_file, certificate_file \
             and key_file, and the options of the URL"
        )
    }));
    let verify_mode = match mode {
        Mode::Disable => None,
        Mode::Require if files.ca_file.is_none() => Some(VerifyMode::Nothing),
        // Like libpq, `require` verifies the certificate if there is a CA.
        Mode::Require | Mode::VerifyCa => Some(VerifyMode::Authority),
        Mode::VerifyFull => Some(VerifyMode::Host),
    };
    (verify_mode, warnings)
}

/// The mode of a URL without one. `PGSSLMODE` can only add protection, since it may be set for
/// other programs.
fn default_mode(config: &Config, files: &TlsFiles, in_variable: Option<Mode>) -> Mode {
    let (hosts, addresses) = (config.get_hosts(), config.get_hostaddrs());
    // The client connects to `hostaddr` if there is one, whatever the host.
    if !hosts.iter().all(is_this_machine) || !addresses.iter().all(IpAddr::is_loopback) {
        return Mode::VerifyFull;
    }
    // PostgreSQL has no TLS on a socket.
    if addresses.is_empty() && hosts.iter().any(|host| matches!(host, Host::Unix(_))) {
        return Mode::Disable;
    }
    if files.is_set() || has_tls_options(config) {
        return in_variable
            .filter(|mode| *mode != Mode::Disable)
            .unwrap_or(Mode::VerifyFull);
    }
    in_variable.unwrap_or(Mode::Disable)
}

/// Whether the URL has an option that works only with TLS.
pub(super) fn has_tls_options(config: &Config) -> bool {
    config.get_ssl_negotiation() == SslNegotiation::Direct
        || config.get_channel_binding() == ChannelBinding::Require
}

fn is_this_machine(host: &Host) -> bool {
    match host {
        Host::Tcp(name) => is_loopback(name),
        Host::Unix(path) => path.is_absolute(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::Server;

    /// The proof, and how many warnings there are.
    fn choice(url: &str, files: &TlsFiles, variable: Option<&str>) -> (Option<VerifyMode>, usize) {
        let variables = Variables {
            mode: variable.map(str::to_owned),
            ..Variables::default()
        };
        let server =
            Server::parse(&format!("postgres://me@{url}").into(), files, &variables).unwrap();
        (server.tls, server.warnings.len())
    }

    #[test]
    fn a_ca_file_is_always_used() {
        let files = TlsFiles {
            ca_file: Some("ca.pem".into()),
            ..TlsFiles::default()
        };
        assert_eq!(
            choice("db/app?sslmode=require", &files, None),
            (Some(VerifyMode::Authority), 0)
        );
        assert_eq!(
            choice("localhost/app", &files, None),
            (Some(VerifyMode::Host), 0)
        );
        assert_eq!(
            choice("localhost/app", &files, Some("require")),
            (Some(VerifyMode::Authority), 0)
        );
        assert_eq!(
            choice("localhost/app", &files, Some("disable")),
            (Some(VerifyMode::Host), 1)
        );
    }

    #[test]
    fn the_variable_adds_protection_or_gets_a_warning() {
        for (url, variable, expected) in [
            ("localhost/app", "verify-full", (Some(VerifyMode::Host), 0)),
            ("localhost/app", "disable", (None, 0)),
            ("localhost/app", "prefer", (None, 1)),
            ("db/app", "verify-full", (Some(VerifyMode::Host), 0)),
            ("db/app", "disable", (Some(VerifyMode::Host), 1)),
            ("db/app?sslmode=disable", "verify-full", (None, 1)),
            ("%2Frun%2Fpostgresql/app", "verify-full", (None, 1)),
        ] {
            assert_eq!(
                choice(url, &TlsFiles::default(), Some(variable)),
                expected,
                "{url} {variable}"
            );
        }
    }

    #[test]
    fn options_of_the_url_that_need_tls_get_it() {
        for (url, expected) in [
            (
                "localhost/app?hostaddr=192.0.2.1",
                (Some(VerifyMode::Host), 0),
            ),
            ("localhost/app?hostaddr=127.0.0.1", (None, 0)),
            ("db/app?hostaddr=127.0.0.1", (Some(VerifyMode::Host), 0)),
            (
                "localhost/app?sslnegotiation=direct",
                (Some(VerifyMode::Host), 0),
            ),
            (
                "localhost/app?channel_binding=require",
                (Some(VerifyMode::Host), 0),
            ),
        ] {
            assert_eq!(choice(url, &TlsFiles::default(), None), expected, "{url}");
        }
    }
}
