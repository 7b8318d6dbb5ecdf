//! The `[nats]` section that flags stand for.

use jetsink_base::secret::Secret;
use jetsink_base::secret::server_url::{self, UserInfo};
use jetsink_base::variable;
use jetsink_config::{Assignment, Environment, variable_of};

use super::Document;

pub const PASSWORD_VARIABLE: &str = "NATS_PASSWORD";
pub const TOKEN_VARIABLE: &str = "NATS_TOKEN";
const SERVERS_VARIABLE: &str = "JETSINK_NATS__SERVERS";
const CONTEXT_VARIABLE: &str = "JETSINK_NATS__CONTEXT";

/// The servers, and the flag or variable that has chosen them.
pub enum Choice {
    Urls(&'static str, Vec<String>),
    Context(&'static str, String),
    /// `JETSINK_NATS__SERVERS` or `JETSINK_NATS__CONTEXT`.
    Variables,
}

/// Whether a configuration contains the secrets of URLs, or names variables for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Secrets {
    Inline,
    InVariables,
}

/// The connection that flags, variables and the selected context give together.
pub struct Server {
    pub choice: Choice,
    /// Flag, key in `[nats]`, and value.
    pub options: Vec<(&'static str, &'static str, String)>,
    pub reads_password_variable: bool,
    pub reads_token_variable: bool,
    pub tls_first: bool,
}

impl Choice {
    /// URLs that are separated by commas.
    pub fn urls(origin: &'static str, list: &str) -> Self {
        let urls = list.split(',').map(|url| url.trim().to_owned());
        Self::Urls(origin, urls.collect())
    }

    /// Whether the `JETSINK_NATS__…` variables name another server.
    pub fn differs_from_variables(&self) -> bool {
        let is_same = match self {
            Self::Urls(_, urls) => variable::read(SERVERS_VARIABLE)
                .is_some_and(|list| list.split(',').map(str::trim).eq(urls)),
            Self::Context(_, name) => variable::read(CONTEXT_VARIABLE).as_ref() == Some(name),
            Self::Variables => true,
        };
        variables_name_server() && !is_same
    }
}

impl Server {
    /// Writes `[nats]`.
    pub fn write(&self, document: &mut Document, secrets: Secrets) {
        let nats = document.section("nats");
        match &self.choice {
            Choice::Variables => {}
            Choice::Context(origin, name) => {
                nats.comment("A context of the nats command gives servers and credentials.");
                nats.set(origin, "context", name.as_str());
            }
            Choice::Urls(origin, urls) if secrets == Secrets::Inline => {
                nats.set(origin, "servers", urls.clone());
            }
            Choice::Urls(origin, urls) => {
                let (addresses, user_info) = split(urls);
                nats.set(origin, "servers", addresses);
                match user_info {
                    Some(UserInfo::Token(_)) => nats.set(origin, "token_env", TOKEN_VARIABLE),
                    Some(UserInfo::UserPassword(user, _)) => {
                        nats.set(origin, "user", user);
                        nats.set(origin, "password_env", PASSWORD_VARIABLE);
                    }
                    None => {}
                }
            }
        }
        for (flag, key, value) in &self.options {
            nats.set(flag, key, value.as_str());
        }
        if self.tls_first {
            nats.set("--tls-first", "tls.first", true);
        }
        if self.reads_password_variable {
            nats.set("--user", "password_env", PASSWORD_VARIABLE);
        }
        if self.reads_token_variable {
            nats.set(TOKEN_VARIABLE, "token_env", TOKEN_VARIABLE);
        }
    }

    /// The variable that a file names for the secret in the URLs, and that secret.
    pub(crate) fn secret_variable(&self) -> Option<(&'static str, Secret)> {
        let Choice::Urls(_, urls) = &self.choice else {
            return None;
        };
        Some(match split(urls).1? {
            UserInfo::Token(token) => (TOKEN_VARIABLE, token),
            UserInfo::UserPassword(_, password) => (PASSWORD_VARIABLE, password),
        })
    }

    /// The flags with which `jetsink dlq` reaches the same server. URLs with a secret are left out,
    /// so that it reads them from `NATS_URL`.
    pub(crate) fn dlq_flags(&self) -> Vec<(&'static str, String)> {
        let server = match &self.choice {
            // The variable overrides `--server` in this command, but not in `dlq`.
            Choice::Urls(..) if self.choice.differs_from_variables() => None,
            Choice::Variables => None,
            Choice::Context(_, name) => Some(("--context", name.clone())),
            Choice::Urls(..) if self.reads_token_variable => None,
            Choice::Urls(_, urls) => match split(urls) {
                (addresses, None) => Some(("--server", addresses.join(","))),
                (_, Some(_)) => None,
            },
        };
        let options = self.options.iter();
        let options = options.map(|(flag, _, value)| (*flag, value.clone()));
        server.into_iter().chain(options).collect()
    }

    /// The variables that `jetsink dlq` needs beside these flags. It gives the credentials of
    /// `JETSINK_NATS__…` only to the server that such a variable names.
    pub(crate) fn dlq_variables(&self, flags: &[Assignment]) -> Vec<(String, String)> {
        let mut variables: Vec<_> = flags
            .iter()
            .filter(|flag| flag.path.starts_with("nats.") && flag.path != "nats.servers")
            .map(|flag| (variable_of(&flag.path), flag.text.expose().to_owned()))
            .collect();
        if self.tls_first {
            variables.push((variable_of("nats.tls.first"), "true".into()));
        }
        let of_process = Environment::of_process().overrides();
        let has_settings = !variables.is_empty()
            || of_process
                .iter()
                .any(|setting| setting.key.starts_with("nats."));
        if let Some(("--server", servers)) = self.dlq_flags().into_iter().next()
            && has_settings
            && variable::read(SERVERS_VARIABLE).is_none()
        {
            variables.push((SERVERS_VARIABLE.into(), servers));
        }
        variables
    }

    /// Whether [`dlq_flags`](Self::dlq_flags) leaves out a URL that `NATS_URL` does not have.
    pub(crate) fn has_secret_in_flag(&self) -> bool {
        matches!(&self.choice, Choice::Urls("--server", urls) if split(urls).1.is_some())
    }
}

pub fn variables_name_server() -> bool {
    variable::read(SERVERS_VARIABLE).is_some() || variable::read(CONTEXT_VARIABLE).is_some()
}

/// The addresses without credentials, and the first credentials. Wrong URLs are left out: loading
/// the configuration has reported them before.
fn split(urls: &[String]) -> (Vec<String>, Option<UserInfo>) {
    let (addresses, user_info): (Vec<_>, Vec<_>) = urls
        .iter()
        .filter_map(|url| server_url::parse(url).ok())
        .map(|server| (server.address, server.user_info))
        .unzip();
    (addresses, user_info.into_iter().flatten().next())
}
