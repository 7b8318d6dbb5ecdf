//! The `[nats]` section that flags stand for. Without flags, the server is the one that the `nats` command uses.

use std::path::{Path, PathBuf};

use super::text::Text;
use crate::base::secret::Secret;
use crate::base::secret::server_url::{self, UserInfo};
use crate::base::variable;
use crate::cli::connection::{
    Choice, ConnectionFlags, PASSWORD_VARIABLE, SERVERS_VARIABLE, TOKEN_VARIABLE,
};
use crate::config::{Assignment, Environment, variable_of};

const LOCAL_SERVER: &str = "nats://127.0.0.1:4222";

/// Whether a configuration contains the secrets of URLs, or names variables for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cli) enum Secrets {
    Inline,
    InVariables,
}

/// The connection that flags, variables and the selected context give together.
pub(super) struct Server {
    choice: Choice,
    /// Flag, key in `[nats]`, and value.
    options: Vec<(&'static str, &'static str, String)>,
    reads_password_variable: bool,
    reads_token_variable: bool,
    tls_first: bool,
}

impl Server {
    pub(super) fn new(flags: &ConnectionFlags) -> Self {
        let mut flags = flags.with_variables();
        // In a pipeline, the server of `JETSINK_NATS__SERVERS` replaces that of `NATS_URL`.
        if flags
            .servers()
            .is_some_and(|choice| !choice.differs_from_variables())
        {
            flags.add_certificate_variables();
        }
        let file = |path: &Option<PathBuf>| path.as_deref().map(absolute);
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
            ("--tls-cert", "tls.certificate_file", file(&flags.tls_cert)),
            ("--tls-key", "tls.key_file", file(&flags.tls_key)),
            ("--inbox-prefix", "inbox_prefix", flags.inbox_prefix.clone()),
            ("--domain", "domain", flags.domain.clone()),
        ];
        let local = || Choice::urls("--server", LOCAL_SERVER);
        Self {
            choice: flags.servers().unwrap_or_else(local),
            options: options
                .into_iter()
                .filter_map(|(flag, key, value)| Some((flag, key, value?)))
                .collect(),
            reads_password_variable: flags.user.is_some() && flags.password_file.is_none(),
            reads_token_variable: flags.reads_token_variable,
            tls_first: flags.tls_first,
        }
    }

    /// Writes `[nats]`.
    pub(super) fn write(&self, text: &mut Text, secrets: Secrets) {
        text.section("nats");
        match &self.choice {
            Choice::Variables => {}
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
                    Some(UserInfo::Token(_)) => text.set(origin, "token_env", TOKEN_VARIABLE),
                    Some(UserInfo::UserPassword(user, _)) => {
                        text.set(origin, "user", user);
                        text.set(origin, "password_env", PASSWORD_VARIABLE);
                    }
                    None => {}
                }
            }
        }
        for (flag, key, value) in &self.options {
            text.set(flag, key, value.as_str());
        }
        if self.tls_first {
            text.set("--tls-first", "tls.first", true);
        }
        if self.reads_password_variable {
            text.set("--user", "password_env", PASSWORD_VARIABLE);
        }
        if self.reads_token_variable {
            text.set(TOKEN_VARIABLE, "token_env", TOKEN_VARIABLE);
        }
    }

    /// The variable that a file names for the secret in the URLs, and that secret.
    pub(super) fn secret_variable(&self) -> Option<(&'static str, Secret)> {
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
    pub(super) fn dlq_flags(&self) -> Vec<(&'static str, String)> {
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
    pub(super) fn dlq_variables(&self, flags: &[Assignment]) -> Vec<(String, String)> {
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
    pub(super) fn has_secret_in_flag(&self) -> bool {
        matches!(&self.choice, Choice::Urls("--server", urls) if split(urls).1.is_some())
    }
}

/// The text that stands in for a file if the variables are a configuration: they name a stream. If
/// they name no server, the text has that of the `nats` command.
pub(in crate::cli) fn variables_alone(flags: Vec<Assignment>, secrets: Secrets) -> Option<Text> {
    let sets = |key| flags.iter().any(|flag| flag.path == key);
    if variable::read("JETSINK_CONSUMER__STREAM").is_none() && !sets("consumer.stream") {
        return None;
    }
    let server = Server::new(&ConnectionFlags::default());
    let has_own_server =
        sets("nats.servers") || sets("nats.context") || server.choice.differs_from_variables();
    let mut text = Text::new(flags);
    if !has_own_server {
        server.write(&mut text, secrets);
    }
    Some(text)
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
fn absolute(path: &Path) -> String {
    let found = std::path::absolute(path).ok().filter(|path| path.exists());
    found
        .and_then(|path| path.into_os_string().into_string().ok())
        .unwrap_or_else(|| path.display().to_string())
}
