//! Settings of logs and the admin listener (`[logging]`, `[admin]`).

use std::net::SocketAddr;

use jetsink_base::value::address::is_host_name;
use jetsink_base::value::{Address, Checks};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Logs, on standard error.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LoggingSettings {
    /// `text` for people, `json` for machines.
    pub format: LogFormat,
    /// A level (`error`, `warn`, `info`, `debug`, `trace`), or a filter such as `info,jetsink::nats=debug`.
    pub filter: String,
}

/// The form of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LogFormat {
    /// For people.
    #[default]
    Text,
    /// For machines.
    Json,
}

/// The listener of metrics and health.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AdminSettings {
    /// The address and port to listen on. There is no authentication, so use a loopback address or
    /// a private network. jetsink warns if the address is not a loopback address. Not set: jetsink
    /// opens no port. Example: `"127.0.0.1:9464"`.
    #[schemars(with = "Address")]
    pub listen: Option<SocketAddr>,
    /// The host names, without a port, that a browser may use to reach the status page and
    /// `/status`. IP addresses and `localhost` are always allowed.
    /// Example: `["jetsink.example.com"]`.
    pub allowed_hosts: Vec<String>,
}

impl Default for LoggingSettings {
    fn default() -> Self {
        Self {
            format: LogFormat::default(),
            filter: "info".into(),
        }
    }
}

impl LoggingSettings {
    /// Finds a filter that is not valid, or has a word that would silence everything by mistake.
    pub fn check_values(&self, checks: &mut Checks<'_>) {
        checks.require(
            super::logs::check_filter(&self.filter).is_ok(),
            &["filter"],
            "is not a valid filter: each part must be a level (off, error, warn, info, debug, trace) or target=level",
            "write a level such as \"info\", or \"info,jetsink::nats=debug\"",
        );
        let covers_jetsink =
            |directive: &str| !directive.contains('=') || directive.trim().starts_with("jetsink=");
        if !self.filter.split(',').any(covers_jetsink) {
            checks.warn(
                "logging.filter: it has no level for the targets that it does not name, so not even their errors are logged; \
                 begin it with \"info,\"",
            );
        }
    }
}

impl AdminSettings {
    /// Finds what is no host name, and warns about a listener that other machines reach.
    pub fn check_values(&self, checks: &mut Checks<'_>) {
        checks.require(
            self.allowed_hosts.iter().all(|host| is_host_name(host)),
            &["allowed_hosts"],
            "has an entry that is not a host name",
            "write names such as \"jetsink.example.com\", without a scheme, port or wildcard",
        );
        if self
            .listen
            .is_some_and(|address| !address.ip().is_loopback())
        {
            checks.warn(
                "admin.listen: other machines can read metrics and health, since the listener has no authentication",
            );
        }
    }
}

impl LoggingSettings {
    /// Whether a person reads the log as it is written.
    pub fn is_for_terminal(&self) -> bool {
        self.format == LogFormat::Text && std::io::IsTerminal::is_terminal(&std::io::stderr())
    }
}
