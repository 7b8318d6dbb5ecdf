//! A pipeline that flags describe instead of a file: `jetsink run --to` and `jetsink init`.
//!
//! The flags become a document, whose values are checked like those of any file. So both commands
//! mean the same by them, and no check exists twice.
//!
//! | file | what it does |
//! |---|---|
//! | `to_draft` | translates the flags into a draft |
//! | `settings` | `--set`, `--where`, `--column`, `--key`, `--header` and `--format` |
//! | `offline` | the flags of `jetsink explain`, which connects to no server |
//! | `variants` | the same flags with another stream, subject or destination |
//! | `column_types`, `reserved_names` | propose the types, units and names that `--column` needs |
//! | `patterns` | refuses `*` and braces in the names of a single pipeline |
//! | `command_line` | the user's command without its secrets, for advice |
//! | `report` | runs the checks of a draft, and reports their problems |
//!
//! `operations/setup/flags` has the draft and its checks.

mod column_types;
mod command_line;
mod offline;
mod patterns;
mod report;
mod reserved_names;
mod settings;
mod to_draft;
mod variants;

use std::convert::Infallible;
use std::process::ExitCode;

use clap::Args;
use clap::error::{ContextKind, ContextValue};
use jetsink_base::clock::Timestamp;
use jetsink_base::secret::Secret;
use jetsink_base::value::Url;
use jetsink_jetstream::api::DurableStart;
use jetsink_operations::arguments::{ColumnFlag, WrittenTime};
use jetsink_operations::setup::flags::Draft;

pub(super) use self::command_line::CommandLine;
pub(super) use self::offline::OfflineFlags;
pub(super) use self::patterns::{NEEDS_DATABASE, refuse_braces, refuse_stars};
pub(crate) use self::report::{DocumentChecks, DraftChecks, Report};
pub(super) use self::settings::{FormatFlag, parse_assignments};
pub(super) use self::to_draft::{usual_dead_letter_subject, variables_alone};
use super::connection::ConnectionFlags;
use super::{fail, heading, missing_stream};

/// The exit code of clap for wrong usage.
pub(super) const EXIT_USAGE: u8 = 2;

#[derive(Clone, Debug, Default, PartialEq, Args)]
pub(super) struct PipelineFlags {
    /// The stream to read
    #[arg(long, value_name = "NAME", help_heading = heading::PIPELINE)]
    stream: Option<String>,
    /// Where messages go: a directory, sqlite:FILE, postgres://…, clickhouse://…, s3://…, gs://…,
    /// az://…, https://…, mqtt://HOST/TOPIC, kafka://…, mysql://…, elasticsearch://…, stream:NAME/SUBJECT,
    /// nats://HOST/STREAM/SUBJECT, iceberg:DIRECTORY, command:PROGRAM, exec:PLUGIN, or - for standard output
    #[arg(long, value_name = "DESTINATION", help_heading = heading::PIPELINE)]
    to: Option<Url>,
    /// The table, or '*' for one for each subject (with run --propose-columns); by default the stream's name in lower case
    #[arg(long, value_name = "NAME", help_heading = heading::PIPELINE)]
    table: Option<String>,
    /// Read only messages with this subject; wildcards are allowed, and the flag can be repeated
    #[arg(long, value_name = "SUBJECT", visible_alias = "filter", help_heading = heading::PIPELINE)]
    subject: Vec<String>,
    /// Store only the messages for which this is true, such as 'payload.total > 100'; a message
    /// without the field is skipped. Also works with --config, if you add --durable
    #[arg(long = "where", value_name = "EXPRESSION", help_heading = heading::PIPELINE)]
    condition: Option<String>,
    /// A column of the table, such as total:decimal=payload.total, or a field path alone; can be
    /// repeated. For a new table, give each column a type, unless --propose-columns finds them
    #[arg(long, value_name = "COLUMN", value_parser = ColumnFlag::parse)]
    #[arg(help_heading = heading::PIPELINE)]
    column: Vec<ColumnFlag>,
    /// Keep one row for each value of these columns, from the newest message; "newest" means the stream's
    /// order, not a time in the payload. For Elasticsearch, store each payload as the document with this
    /// field as its id; the settings delete_when and deletes then handle deletes
    #[arg(long, value_name = "COLUMNS", value_delimiter = ',', help_heading = heading::PIPELINE)]
    key: Vec<String>,
    /// The name of the durable consumer; by default it is derived from the stream, the subjects, --where and
    /// the destination
    #[arg(long, value_name = "NAME", help_heading = heading::PIPELINE)]
    durable: Option<String>,
    /// Start a new durable, or --load-again, at a time such as 2026-11-30, "2026-11-30 14:00" (UTC), yesterday or 2h
    #[arg(long, value_name = "TIME", value_parser = WrittenTime::parse)]
    #[arg(help_heading = heading::PIPELINE)]
    since: Option<WrittenTime>,
    /// Start a new durable, or --load-again, at this stream sequence
    #[arg(long, value_name = "SEQUENCE", conflicts_with = "since", value_parser = clap::value_parser!(i64).range(1..))]
    #[arg(help_heading = heading::PIPELINE)]
    from_sequence: Option<i64>,
    /// The subject of dead letters; by default dlq.NAME, where NAME is the stream's name in lower
    /// case
    #[arg(long, value_name = "SUBJECT", help_heading = heading::PIPELINE)]
    dead_letter: Option<String>,
    /// Serve status and metrics at an address such as 127.0.0.1:9464; by default no port is opened
    #[arg(long, value_name = "ADDRESS", help_heading = heading::PIPELINE)]
    admin: Option<String>,
    /// A request header, such as 'Authorization: Bearer …' or 'Title: {subject}'; can be repeated
    #[arg(short = 'H', long, value_name = "HEADER", requires = "to", value_parser = secret)]
    #[arg(help_heading = heading::PIPELINE)]
    header: Vec<Secret>,
    /// Any setting that jetsink settings lists, such as delivery.batch_size=100; can be repeated. It overrides a configuration
    /// file and the setting's variable, here JETSINK_DELIVERY__BATCH_SIZE
    #[arg(long, value_name = "KEY=VALUE", value_parser = secret)]
    set: Vec<Secret>,
    #[arg(skip)]
    format: Option<String>,
    /// clap would quote an unexpected word, which is often a URL with its password.
    #[arg(hide = true)]
    stray: Vec<Url>,
    #[command(flatten)]
    server: ConnectionFlags,
}

const SECOND_DESTINATION: &str = "a pipeline has one destination. For several, save each pipeline in one directory, and run them \
    all in one daemon:
  jetsink init --stream NAME --to FIRST --output pipelines/first.toml
  jetsink init --stream NAME --to SECOND --output pipelines/second.toml
  jetsink run -c pipelines --dlq-init
";

/// Replaces clap's error if `--to` is repeated.
pub(super) fn explain_second_destination(error: clap::Error) -> clap::Error {
    let is_destination = |kind| matches!(error.get(kind), Some(ContextValue::String(flag)) if flag == "--to <DESTINATION>");
    if is_destination(ContextKind::InvalidArg) && is_destination(ContextKind::PriorArg) {
        return clap::Error::raw(error.kind(), SECOND_DESTINATION);
    }
    error
}

/// clap would quote a value that it refuses, so such a flag is checked later.
pub(super) fn secret(text: &str) -> Result<Secret, Infallible> {
    Ok(Secret::new(text.to_owned()))
}

impl PipelineFlags {
    /// The pipeline that the flags describe. `None` if they at most change a configuration.
    ///
    /// # Errors
    /// The problem has been reported.
    pub(super) fn draft(&self) -> Result<Option<Draft>, ExitCode> {
        let usage = |text| Err(fail(EXIT_USAGE, text));
        let only_settings = Self {
            set: self.set.clone(),
            condition: self.condition.clone(),
            durable: self.durable_override().cloned(),
            ..Self::default()
        };
        match (&self.stream, &self.to) {
            _ if !self.stray.is_empty() => {
                usage("unexpected argument: name a destination by --to, and a configuration by -c")
            }
            (Some(stream), Some(to)) => self.storing(stream, to, stream).map(Some),
            (None, None) if *self == only_settings => Ok(None),
            (None, None) if self.moves_durable(&only_settings) => usage(
                "a file names its durable and its start, so set consumer.durable or consumer.deliver_policy there. \
                 To load its destination again, use jetsink run --load-again. A pipeline without a file needs both \
                 --stream and --to",
            ),
            (None, Some(_)) => Err(missing_stream::refuse(
                &self.connection(),
                "a pipeline without a file needs both --stream and --to",
            )),
            _ => usage(
                "a pipeline without a file needs both --stream and --to; with a file, set its keys \
                 instead of these flags",
            ),
        }
    }

    /// Whether only `--durable` or a start keeps these flags from being `only_settings`.
    fn moves_durable(&self, only_settings: &Self) -> bool {
        let without = Self {
            durable: only_settings.durable.clone(),
            since: None,
            from_sequence: None,
            ..self.clone()
        };
        without == *only_settings
    }

    /// The pipeline that watches this durable. `None` without a stream.
    pub(super) fn watcher(&self, durable: &str) -> Result<Option<Draft>, ExitCode> {
        let watcher = self.stream().map(|stream| self.watching(stream, durable));
        watcher.transpose()
    }

    /// What all watchers of `--watch '*'` have in common. The name of its stream gives the default
    /// subject of the dead letters.
    pub(super) fn any_watcher(&self) -> Result<Draft, ExitCode> {
        self.watching("watched", "any")
    }

    /// The flags for the connection. A server that `--set` names counts as chosen by a flag.
    fn connection(&self) -> ConnectionFlags {
        let mut flags = self.server.clone();
        if let Some(servers) = self.set_value("nats.servers") {
            flags.server = Some(servers.to_owned().into());
        } else if let Some(context) = self.set_value("nats.context") {
            flags.context = Some(context.to_owned());
        }
        flags
    }

    pub(super) fn stream(&self) -> Option<&str> {
        self.stream.as_deref()
    }

    /// Whether `--key` stands without any `--column`.
    pub(super) const fn has_only_key(&self) -> bool {
        !self.key.is_empty() && self.column.is_empty()
    }

    /// Takes `--since` out, for a command in which it does not describe the pipeline.
    pub(super) fn take_since(&mut self) -> Option<Timestamp> {
        self.since.take().map(WrittenTime::timestamp)
    }

    /// Takes the start out, for a load, which moves the durable and leaves its settings alone.
    pub(super) fn take_start(&mut self) -> Option<DurableStart> {
        let sequence = self.from_sequence.take().map(i64::unsigned_abs);
        let time = self.take_since().map(DurableStart::at_time);
        time.or_else(|| sequence.map(DurableStart::at_sequence))
    }
}
