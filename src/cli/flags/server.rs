//! The flags for the connection. Without them, the server is the one that the `nats` command uses.

use clap::Args;

use super::text::Text;
use crate::base::secret::server_url::{self, UserInfo};
use crate::base::value::Url;
use crate::nats::selected_context;

const LOCAL_SERVER: &str = "nats://127.0.0.1:4222";
const PASSWORD: &str = "NATS_PASSWORD";
const TOKEN: &str = "NATS_TOKEN";

#[derive(Clone, Debug, Default, PartialEq, Args)]
#[command(next_help_heading = "Server, without a file")]
pub(super) struct ServerFlags {
    /// Servers, separated by commas; without it NATS_URL
    #[arg(long, value_name = "URL")]
    server: Option<Url>,
    /// A context of the nats command; without it NATS_CONTEXT, or the selected context
    #[arg(long, value_name = "NAME", conflicts_with = "server")]
    context: Option<String>,
    /// Credentials file
    #[arg(long, value_name = "FILE")]
    creds: Option<String>,
    /// File with an nkey seed
    #[arg(long, value_name = "FILE", conflicts_with = "creds")]
    nkey: Option<String>,
    /// User; the password comes from --password-file, or from NATS_PASSWORD
    #[arg(long, conflicts_with_all = ["creds", "nkey"])]
    user: Option<String>,
    /// File with the password
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<String>,
    /// CA certificates (PEM) instead of those of the machine
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<String>,
    /// Prefix of reply subjects, for users who may not subscribe to _INBOX
    #[arg(long, value_name = "PREFIX")]
    inbox_prefix: Option<String>,
    /// JetStream domain
    #[arg(long, value_name = "NAME")]
    domain: Option<String>,
}

/// Whether a configuration contains the secrets of URLs, or names variables for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Secrets {
    Inline,
    InVariables,
}

/// The servers, and the flag or variable that has chosen them.
enum Choice {
    Urls(&'static str, Vec<String>),
    Context(&'static str, String),
}

/// The connection that flags, variables and the selected context give together.
pub(super) struct Server {
    choice: Choice,
    /// Flag, key in `[nats]`, and value.
    options: Vec<(&'static str, &'static str, String)>,
    reads_password_variable: bool,
}

impl Server {
    pub(super) fn new(flags: &ServerFlags) -> Self {
        let file = |path: &Option<String>| path.as_deref().map(absolute);
        let options = [
            ("--creds", "credentials_file", file(&flags.creds)),
            ("--nkey", "nkey_seed_file", file(&flags.nkey)),
            ("--user", "user", flags.user.clone()),
            (
                "--password-file",
                "password_file",
                file(&flags.password_file),
            ),
            ("--tls-ca", "tls.ca_file", file(&flags.tls_ca)),
            ("--inbox-prefix", "inbox_prefix", flags.inbox_prefix.clone()),
            ("--domain", "domain", flags.domain.clone()),
        ];
        Self {
            choice: choose(flags),
            options: options
                .into_iter()
                .filter_map(|(flag, key, value)| Some((flag, key, value?)))
                .collect(),
            reads_password_variable: flags.user.is_some() && flags.password_file.is_none(),
        }
    }

    /// Writes `[nats]`.
    pub(super) fn write(&self, text: &mut Text, secrets: Secrets) {
        text.section("nats");
        match &self.choice {
            Choice::Context(origin, name) => {
                text.comment("A context of the nats command gives servers and credentials.");
                text.set(origin, "context", name.as_str());
            }
            Choice::Urls(origin, urls) if secrets == Secrets::Inline => {
                text.set(origin, "servers", urls.clone());
            }
            Choice::Urls(origin, urls) => {
                let (addresses, user_info) = split(urls);
                text.set(origin, "servers", addresses);
                match user_info {
                    Some(UserInfo::Token(_)) => text.set(origin, "token_env", TOKEN),
                    Some(UserInfo::UserPassword(user, _)) => {
                        text.set(origin, "user", user);
                        text.set(origin, "password_env", PASSWORD);
                    }
                    None => {}
                }
            }
        }
        for (flag, key, value) in &self.options {
            text.set(flag, key, value.as_str());
        }
        if self.reads_password_variable {
            text.set("--user", "password_env", PASSWORD);
        }
    }

    /// The flags with which `jetsink dlq` reaches the same server. URLs with a secret are left out,
    /// so that it reads them from `NATS_URL`.
    pub(super) fn dlq_flags(&self) -> Vec<(&'static str, String)> {
        let server = match &self.choice {
            Choice::Context(_, name) => Some(("--context", name.clone())),
            Choice::Urls(_, urls) => match split(urls) {
                (addresses, None) => Some(("--server", addresses.join(","))),
                (_, Some(_)) => None,
            },
        };
        let options = self.options.iter();
        let options = options.map(|(flag, _, value)| (*flag, value.clone()));
        server.into_iter().chain(options).collect()
    }

    /// Whether [`dlq_flags`](Self::dlq_flags) leaves out a URL that `NATS_URL` does not have.
    pub(super) fn has_secret_in_flag(&self) -> bool {
        matches!(&self.choice, Choice::Urls("--server", urls) if split(urls).1.is_some())
    }
}

/// Flags come before variables, and these before the selected context. A URL replaces the context
/// as a whole, so that its credentials never go to another server.
fn choose(flags: &ServerFlags) -> Choice {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let urls = |origin, list: &str| {
        let urls = list.split(',').map(|url| url.trim().to_owned());
        Choice::Urls(origin, urls.collect())
    };
    if let Some(list) = &flags.server {
        urls("--server", list.expose())
    } else if let Some(name) = &flags.context {
        Choice::Context("--context", name.clone())
    } else if let Some(list) = variable("NATS_URL") {
        urls("NATS_URL", &list)
    } else if let Some(name) = variable("NATS_CONTEXT") {
        Choice::Context("NATS_CONTEXT", name)
    } else if let Some(name) = selected_context() {
        Choice::Context("the selected context", name)
    } else {
        urls("--server", LOCAL_SERVER)
    }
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

/// So that a printed command or a written file also works in another directory. Any other text
/// stays as it is, for the check that finds a secret in place of a path.
fn absolute(path: &str) -> String {
    let found = std::path::absolute(path).ok().filter(|path| path.exists());
    found
        .and_then(|path| path.into_os_string().into_string().ok())
        .unwrap_or_else(|| path.to_owned())
}
