//! The stream, the server and the stages of an export, from flags or from a configuration.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::sync::Arc;

use jetsink_base::error::chain;
use jetsink_base::value::Form;
use jetsink_config::{self as config, Assignment, Settings};
use jetsink_jetstream::connection::ConnectionSettings;
use jetsink_nats::{Connection, NatsError};
use jetsink_pipeline::changes::{check_overrides, check_rules};

use super::Arguments;
use crate::connection::{ConnectionFlags, ConnectionFlagsError};
use crate::flags::{EXIT_USAGE, parse_assignments};
use crate::{ConfigFile, EXIT_CONFIG, connect, directory, fail, missing_stream, refuse, report};

/// Where the messages come from.
pub(super) enum ExportSource {
    Flags {
        stream: String,
        connection: Box<ConnectionSettings>,
        /// The settings of `--set` and `--where`. Without these flags, no stage runs.
        pipeline: Option<Box<Settings>>,
    },
    File(Box<Settings>),
}

impl ExportSource {
    /// Reports all problems.
    pub(super) fn load(arguments: &Arguments) -> Result<Self, ExitCode> {
        let assignments = parse_assignments(&arguments.set, arguments.range.condition.as_deref())?;
        refuse_repeated_keys(&assignments)?;
        if let Some(stream) = &arguments.stream {
            return Self::of_flags(stream, &arguments.server, assignments);
        }
        let has_server_flags = arguments.server != ConnectionFlags::default();
        if arguments.config.is_none() && (has_server_flags || !ConfigFile::has_default()) {
            let usage = "name a stream by --stream, or a configuration by -c: jetsink export \
                         --stream ORDERS -o orders.ndjson";
            return Err(missing_stream::refuse(&arguments.server, usage));
        }
        let file = ConfigFile::or_default(arguments.config.as_deref());
        if file.is_directory() {
            return Err(directory::refuse(&file.config));
        }
        let loaded = config::export::load(&file.config, &file.environment(assignments));
        let (settings, written) = loaded.map_err(|error| {
            report(&error);
            ExitCode::from(EXIT_CONFIG)
        })?;
        check_rules(&settings).map_err(refuse)?;
        // `--set` replaces a whole list of rules, so one more mask would drop the masks of the file.
        if let Some(written) = written {
            check_overrides(&written, &settings, &arguments.range.subject).map_err(refuse)?;
        }
        Ok(Self::File(Box::new(settings)))
    }

    fn of_flags(
        stream: &str,
        server: &ConnectionFlags,
        assignments: Vec<Assignment>,
    ) -> Result<Self, ExitCode> {
        if let Err(wrong) = Form::Name.check(stream) {
            let text = format!(
                "--stream: the name {}; name a stream here, and subjects by --subject",
                wrong.what
            );
            return Err(fail(EXIT_USAGE, &text));
        }
        let connection = server.settings("jetsink export").map_err(|error| {
            let code = match error {
                ConnectionFlagsError::NoPassword | ConnectionFlagsError::HalfCertificate => {
                    EXIT_USAGE
                }
                ConnectionFlagsError::Nats(_) | ConnectionFlagsError::Variables(_) => EXIT_CONFIG,
            };
            fail(code, &chain(&error))
        })?;
        Ok(Self::Flags {
            stream: stream.to_owned(),
            connection: Box::new(connection),
            pipeline: pipeline_of_flags(stream, assignments)?,
        })
    }

    pub(super) fn stream(&self) -> &str {
        match self {
            Self::Flags { stream, .. } => stream,
            Self::File(settings) => &settings.consumer.stream,
        }
    }

    pub(super) fn pipeline(&self) -> Option<&Settings> {
        match self {
            Self::Flags { pipeline, .. } => pipeline.as_deref(),
            Self::File(settings) => Some(settings),
        }
    }

    pub(super) async fn connect(&mut self) -> Result<Connection, NatsError> {
        match self {
            Self::Flags { connection, .. } => Connection::open(connection, Arc::new(())).await,
            Self::File(settings) => connect(settings, "export", Arc::new(())).await,
        }
    }
}

/// The last value of a key would win, so a second list of rules would drop the masks of the first.
fn refuse_repeated_keys(assignments: &[Assignment]) -> Result<(), ExitCode> {
    let mut keys = BTreeSet::new();
    for Assignment { path, .. } in assignments {
        if !keys.insert(path) {
            let text = format!("{path} is set twice; put its whole value into one flag");
            return Err(fail(EXIT_USAGE, &text));
        }
    }
    Ok(())
}

/// The settings that these assignments give; `None` without an assignment.
fn pipeline_of_flags(
    stream: &str,
    mut assignments: Vec<Assignment>,
) -> Result<Option<Box<Settings>>, ExitCode> {
    if assignments.is_empty() {
        return Ok(None);
    }
    let mut keys = assignments.iter().map(|assignment| &assignment.path);
    if let Some(key) = keys.find(|key| key.starts_with("nats.")) {
        let text = format!(
            "--set {key}: with --stream, use a flag such as --server, or the variable {}",
            config::variable_of(key)
        );
        return Err(fail(EXIT_USAGE, &text));
    }
    assignments.push(Assignment::of_flag("--stream", "consumer.stream", stream));
    let settings = config::export::of_flags(assignments);
    let settings = settings.map_err(|error| fail(EXIT_CONFIG, &error.to_string()))?;
    check_rules(&settings).map_err(refuse)?;
    Ok(Some(Box::new(settings)))
}
