//! Translates the flags into a draft.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use jetsink_base::value::{InvalidValue, Url};
use jetsink_base::variable;
use jetsink_config::Assignment;
use jetsink_operations::setup::flags::draft::{Draft, Start, plain_name};
use jetsink_operations::setup::flags::server::{Choice, Secrets, Server};
use jetsink_operations::setup::flags::{Document, plain_login, route};
use jetsink_sinks::shorthand;
use jetsink_sinks_contract::Address;

use super::{PipelineFlags, Report as _};
use crate::connection::ConnectionFlags;
use crate::{EXIT_CONFIG, fail};

const LOCAL_SERVER: &str = "nats://127.0.0.1:4222";

impl PipelineFlags {
    /// The pipeline from this stream to this destination. The table is named after `name`, unless
    /// the flags name one.
    pub(super) fn storing(&self, stream: &str, to: &Url, name: &str) -> Result<Draft, ExitCode> {
        let table = self.table.clone().unwrap_or_else(|| plain_name(name));
        let refuse =
            |InvalidValue { what, remedy }| fail(EXIT_CONFIG, &format!("--to: {what}; {remedy}"));
        let address = Address::new(to.expose(), &table);
        let (sink, destination) =
            shorthand::resolve_for(&address, self.format.as_deref()).map_err(refuse)?;
        if self.table.is_some() && !destination.keys().iter().any(|(key, _)| *key == "table") {
            let text = format!("--table: the {sink} sink has no tables; remove the flag");
            return Err(fail(EXIT_CONFIG, &text));
        }
        let mut subjects = self.subject.clone();
        subjects.sort();
        subjects.dedup();
        let assignments = self.assignments_for(sink, &destination)?;
        let is_durable_derived = !self.names_durable();
        let route = if is_durable_derived {
            route::lines(&assignments, sink, &destination).map_err(|error| error.report())?
        } else {
            Vec::new()
        };
        let derived = || route::durable_name(stream, &subjects, sink, &destination, &route);
        let durable = self.durable.clone().unwrap_or_else(derived);
        let derived = is_durable_derived.then_some(durable.as_str());
        plain_login::refuse(sink, &destination, &assignments, derived)
            .map_err(|error| error.report())?;
        let from_sequence = self.from_sequence.map(Start::Sequence);
        Ok(Draft {
            is_durable_derived,
            may_always_create: true,
            subjects,
            start: self.since.map(Start::Time).or(from_sequence),
            sink: Some((sink, destination)),
            format: self.format.clone(),
            ..self.without_sink(stream, &durable, assignments)
        })
    }

    /// The pipeline that watches the durable of an application.
    pub(super) fn watching(&self, stream: &str, durable: &str) -> Result<Draft, ExitCode> {
        let named = Self {
            durable: Some(durable.to_owned()),
            ..self.clone()
        };
        let mut assignments = named.assignments()?;
        // `--watch` has named the durable.
        assignments.retain(|assignment| assignment.path != "consumer.durable");
        Ok(self.without_sink(stream, durable, assignments))
    }

    fn without_sink(&self, stream: &str, durable: &str, assignments: Vec<Assignment>) -> Draft {
        let usual = || usual_dead_letter_subject(stream);
        Draft {
            server: server_of(&self.connection()),
            stream: stream.to_owned(),
            durable: durable.to_owned(),
            is_durable_derived: false,
            may_always_create: false,
            subjects: Vec::new(),
            start: None,
            is_backfill: false,
            may_lack_columns: false,
            sink: None,
            format: None,
            dead_letter: self.dead_letter.clone().unwrap_or_else(usual),
            admin: self.admin.clone(),
            assignments,
        }
    }
}

/// The subject that gets the dead letters of a stream, unless `--dead-letter` names another.
pub(crate) fn usual_dead_letter_subject(stream: &str) -> String {
    format!("dlq.{}", plain_name(stream))
}

/// The document that stands in for a file if the variables are a configuration: they name a stream. If
/// they name no server, the document has that of the `nats` command.
pub(crate) fn variables_alone(flags: Vec<Assignment>, secrets: Secrets) -> Option<Document> {
    let sets = |key| flags.iter().any(|flag| flag.path == key);
    if variable::read("JETSINK_CONSUMER__STREAM").is_none() && !sets("consumer.stream") {
        return None;
    }
    let server = server_of(&ConnectionFlags::default());
    let has_own_server =
        sets("nats.servers") || sets("nats.context") || server.choice.differs_from_variables();
    let mut document = Document::new(flags);
    if !has_own_server {
        server.write(&mut document, secrets);
    }
    Some(document)
}

/// Without flags, the server is the one that the `nats` command uses.
fn server_of(flags: &ConnectionFlags) -> Server {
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
    Server {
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

/// So that a printed command or a written file also works in another directory. Any other text
/// stays as it is, for the check that finds a secret in place of a path.
fn absolute(path: &Path) -> String {
    let found = std::path::absolute(path).ok().filter(|path| path.exists());
    found
        .and_then(|path| path.into_os_string().into_string().ok())
        .unwrap_or_else(|| path.display().to_string())
}
