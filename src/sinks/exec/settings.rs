//! Settings of the exec sink.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::secret_setting;
use jetsink_base::value::{Checks, ConfigDuration, Form, duration};
use jetsink_delivery::{BoxFuture, Sink};
use jetsink_disposition::{Fault, PartialOutages, Refusal};
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::{HeaderFilter, PayloadMode, Record, RecordContent, RecordEncoder};
use jetsink_sinks_contract::deletes::DeleteHandling;
use jetsink_sinks_contract::misreading::{Corrected, Misreading};
use jetsink_sinks_contract::{
    Abilities, BatchDefaults, CommandFacts, DeliveryNeeds, DestinationCheck, DestinationKind,
    DestinationName, FactsContext, KeyOrder, LateWrite, OpenError, Sharing, SinkAddress, SinkFacts,
    SinkInput, SinkSettings, WrittenIn,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::each_message::{CommandSink, check_message};
use super::shell_syntax::{ShellSyntax, assigned_variable};
use super::supervisor::Supervisor;
use super::{ExecSink, launch};

/// How long the plug-in gets to exit after a check.
const CHECK_GRACE: Duration = Duration::from_secs(2);
const MAX_START_TIMEOUT: Duration = Duration::from_secs(3600);
const INPUT_OF_COMMAND: &str = "The command gets the payload on standard input, and only the variables PATH, HOME and MESSAGE_*;\n\
    sink.exec.pass_environment adds others.";

/// Runs a command for each message, or hands batches to a plug-in: a program in any language. See
/// docs/guides/exec-sink.md.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ExecSettings {
    /// The program and its arguments. No shell reads them. A program without a slash is searched
    /// in `PATH`. Required. Example: `["python3", "/etc/jetsink/dbapi.py", "orders.db"]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub command: Vec<String>,
    /// Run `command` once for each message, with the payload on its standard input, instead of
    /// keeping it running as a plug-in.
    pub(crate) each_message: bool,
    /// Environment variables of the program. Besides these, it gets only `pass_environment` and
    /// `secret_environment`, and with `each_message` also `PATH`, `HOME` and the variables of the
    /// message. Example: `{ DB_USER = "jetsink" }`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) environment: BTreeMap<String, String>,
    /// Variables of jetsink's own environment that the program gets too, if they are set.
    /// Example: `["PATH", "HOME"]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) pass_environment: Vec<String>,
    /// Environment variables whose values are secrets. They are read at each start of the program.
    /// Example: `{ DB_PASSWORD = { value_file = "/run/secrets/db-password" } }`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) secret_environment: BTreeMap<String, SecretValue>,
    /// How a record holds the payload. See docs/reference/formats.md#payloads. With `each_message`,
    /// only `json_only` has an effect: it rejects payloads that are not JSON.
    pub(super) payload_mode: PayloadMode,
    /// Headers that a full record keeps although their names look like those of credentials.
    /// See docs/reference/formats.md#credentials-in-headers. Example: `["Token-Count"]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) keep_headers: Vec<String>,
    /// How long the plug-in may take to print its greeting.
    #[serde(with = "ConfigDuration")]
    pub(super) start_timeout: Duration,
    /// Whether the plug-in's standard error always goes to the `log`, or only
    /// `until_first_record`, for a plug-in that may print payloads there. With `each_message`, the
    /// latter logs nothing that the command prints.
    pub(super) stderr: Stderr,
}

secret_setting! {
    pub(super) SecretValue, "the variable's value": "value_file", "value_env", "value_credential"
}

/// Which lines of the plug-in's standard error are logged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum Stderr {
    /// All, up to a rate limit.
    #[default]
    Log,
    /// Those that a process prints before it gets a record.
    UntilFirstRecord,
}

impl Default for ExecSettings {
    fn default() -> Self {
        Self {
            command: Vec::new(),
            each_message: false,
            environment: BTreeMap::new(),
            pass_environment: Vec::new(),
            secret_environment: BTreeMap::new(),
            payload_mode: PayloadMode::default(),
            keep_headers: Vec::new(),
            start_timeout: Duration::from_secs(10),
            stderr: Stderr::default(),
        }
    }
}

impl ExecSettings {
    pub(super) fn program(&self) -> &str {
        self.command.first().map_or("", String::as_str)
    }

    /// The program for a message. A mistaken `NAME=value` in its place can have a secret.
    pub(super) fn shown_program(&self) -> String {
        let program = self.program();
        assigned_variable(program).map_or_else(|| program.to_owned(), |name| format!("{name}=…"))
    }

    pub(super) fn encoder(&self) -> RecordEncoder {
        RecordEncoder::new(RecordContent::Full, self.payload_mode)
            .with_header_filter(HeaderFilter::keeping(&self.keep_headers))
    }

    fn check_variables(&self, checks: &mut Checks<'_>) {
        let written = self.environment.keys().map(|name| ("environment", name));
        let passed = self.pass_environment.iter();
        let passed = passed.map(|name| ("pass_environment", name));
        let secret = self.secret_environment.keys();
        let secret = secret.map(|name| ("secret_environment", name));
        let mut names = BTreeSet::new();
        for (key, name) in written.chain(passed).chain(secret) {
            if Form::VariableName.check(name).is_err() {
                checks.refuse(
                    key,
                    "has an invalid name for an environment variable",
                    "use only letters, digits and _, without a value or a wildcard",
                );
            } else if !names.insert(name) {
                checks.refuse(key, format!("names {name} a second time"), "keep one");
            }
        }
    }

    /// Starts a process of its own, probes it and stops it.
    async fn try_plugin(&self) -> Result<(), Fault> {
        let supervisor = Supervisor::new(self.clone());
        drop(supervisor.ready().await?);
        let probed = timeout(self.start_timeout, supervisor.probe()).await;
        supervisor.stop(CHECK_GRACE).await;
        probed.unwrap_or_else(|_elapsed| {
            Err(Fault::sink_down(format!(
                "the plug-in did not respond to a probe within {}; it must flush standard output after each line",
                duration::format(self.start_timeout)
            )))
        })
    }
}

impl SinkSettings for ExecSettings {
    fn check_values(&mut self, checks: &mut Checks<'_>) {
        checks.header_names("keep_headers", &self.keep_headers);
        if self.command.is_empty() {
            checks.missing(
                "command",
                "write the program and its arguments, like [\"python3\", \"plugin.py\"]",
            );
        }
        if self.program().contains(' ') {
            checks.warn(
                "sink.exec.command: the program's name contains a space, and jetsink does not \
                 split it; write each argument as a separate item of the list",
            );
        }
        self.check_variables(checks);
        checks.at_least("start_timeout", self.start_timeout, Duration::from_secs(1));
        checks.require(
            self.start_timeout <= MAX_START_TIMEOUT,
            &["start_timeout"],
            "is too long",
            "write \"1h\" or less",
        );
    }

    fn omits_header(&self, name: &str) -> bool {
        HeaderFilter::keeping(&self.keep_headers).omits(name)
    }

    fn facts(&self, pipeline: &FactsContext<'_>) -> SinkFacts {
        SinkFacts {
            destination: self.destination(),
            address: SinkAddress::new("exec", self.command.clone()).named(Some(
                DestinationName::of_command(&self.program_name(), &self.command),
            )),
            kind: DestinationKind::Command(CommandFacts {
                words: self.command.clone(),
                variables: self.variables(),
                passed_variables: self.pass_environment.clone(),
                directory: self.directory_of_arguments(),
                input: self.each_message.then_some(INPUT_OF_COMMAND),
            }),
            sharing: Sharing::Shared,
            has_lasting_effects: true,
            key: None,
            ledger: None,
            // Only the command knows what it does, so it may overwrite.
            key_order: KeyOrder::kept_if(self.each_message),
            late_write: LateWrite::Harmless,
            deletes: DeleteHandling::STORED,
            decisive_settings: Vec::new(),
            keys_reading_body: Vec::new(),
            key_values: Vec::new(),
            misreadings: Vec::from_iter(self.misreading(pipeline.written_in)),
            partial_outages: PartialOutages {
                looks_like_bad_messages: true,
                has_subjects_as_keys: true,
                ..PartialOutages::default()
            },
            delivery: DeliveryNeeds {
                batches: BatchDefaults {
                    batch_size: self.each_message.then_some(1),
                    ..BatchDefaults::default()
                },
                ..DeliveryNeeds::default()
            },
        }
    }

    fn abilities(&self) -> Abilities<'_> {
        Abilities {
            shorthand: Some(self),
            ..Abilities::default()
        }
    }

    fn refuses(&self, record: &Record) -> Option<Refusal> {
        if self.each_message {
            return check_message(record, self.payload_mode).err();
        }
        self.encoder().write_record(record, &mut Vec::new()).err()
    }

    fn input(&self, record: &Record) -> Result<SinkInput, Refusal> {
        super::preview::input(self, record)
    }

    fn check_destination<'a>(
        &'a self,
        _source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, DestinationCheck> {
        Box::pin(async move {
            let checked = if self.each_message {
                let checked = launch::check_program(self).and_then(|()| launch::check_script(self));
                checked.map_err(Fault::from)
            } else {
                self.try_plugin().await
            };
            match checked {
                Ok(()) => DestinationCheck::default(),
                Err(fault) => DestinationCheck::down(&fault),
            }
        })
    }

    fn open<'a>(
        &'a self,
        _source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>> {
        let sink: Arc<dyn Sink> = if self.each_message {
            Arc::new(CommandSink::new(self))
        } else {
            Arc::new(ExecSink::new(self))
        };
        Box::pin(std::future::ready(Ok(sink)))
    }
}

impl ExecSettings {
    /// Without the arguments, where somebody may have put a password.
    /// Without what may follow it by mistake.
    fn program_name(&self) -> String {
        let program = self.shown_program();
        program.split(' ').next().unwrap_or_default().to_owned()
    }

    fn destination(&self) -> String {
        let program = self.program_name();
        if self.each_message {
            format!("to the command {program}")
        } else {
            format!("to a plug-in run by {program}")
        }
    }

    /// The arguments of a plug-in can be its own templates.
    fn misreading(&self, written_in: WrittenIn) -> Option<Misreading> {
        let syntax = ShellSyntax::find(&self.command, written_in).filter(|_| self.each_message)?;
        Some(Misreading {
            seen: format!("the command {}", syntax.problem()),
            remedy: syntax.remedy(written_in),
            corrects: Corrected::Program("sh"),
        })
    }
}

impl fmt::Debug for ExecSettings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("ExecSettings")
            .field("destination", &self.destination())
            .finish_non_exhaustive()
    }
}
