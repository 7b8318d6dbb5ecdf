//! What only some sinks can do. Each ability is a small trait, which the sink's settings implement.

use std::sync::Arc;

use jetsink_base::clock::Timestamp;
use jetsink_base::subject::SubjectPattern;
use jetsink_delivery::{BoxFuture, Sink};
use jetsink_disposition::Refusal;
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::Record;

use super::archive::ArchiveReader;
use super::file_destination::{ColumnDifferences, UnrecognizedContents};
use super::hazard::Hazard;
use super::{
    LastWriteWins, MessageList, OpenError, ReadBack, ReadBackError, Shorthand, TableOutline,
    TableRows,
};
use crate::sql::sink::SqlSink;

/// The result of [`SinkSettings::abilities`](super::SinkSettings::abilities).
#[derive(Default)]
pub struct Abilities<'a> {
    pub shorthand: Option<&'a dyn Shorthand>,
    pub audit: Option<&'a dyn Auditable>,
    pub table: Option<&'a dyn Tabular>,
    pub sql: Option<&'a dyn SqlSink>,
    pub files: Option<&'a dyn FileOutput>,
    pub message_list: Option<&'a dyn MessageList>,
    pub overwriting: Option<&'a dyn Overwriting>,
    pub gateway: Option<&'a dyn GatewayClient>,
    /// The check of the destination tells whether its table, index or topic is gone.
    pub notices_loss: bool,
    /// Keys that users expect and the sink lacks, each with what to do instead.
    pub unsupported_keys: &'static [(&'static [&'static str], &'static str)],
    /// What a new pipeline with these settings could do better.
    pub advice: Option<&'static str>,
}

impl std::fmt::Debug for Abilities<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Abilities").finish_non_exhaustive()
    }
}

/// A sink whose destination can say which messages it has.
pub trait Auditable: Sync {
    /// The reader of this durable's records, for `jetsink audit`.
    fn read_back(&self, source: &SourceNames) -> Result<Box<dyn ReadBack>, ReadBackError>;

    /// Opens the sink for messages that the reader has found missing. Only a sink that keeps an index
    /// apart from its data needs this, since it must write them even if the index lists them.
    fn open_for_repair<'a>(
        &'a self,
        _source: &'a Arc<SourceNames>,
    ) -> Option<BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>>> {
        None
    }
}

/// A sink that makes rows or documents of messages.
pub trait Tabular: Sync {
    /// What `jetsink columns` needs. `None`: the sink has no columns.
    fn outline(&self) -> Option<TableOutline> {
        None
    }

    /// The rows of this message, if the table has the types that the configuration declares. It opens
    /// and writes nothing. `jetsink explain` and `jetsink test` call this method.
    fn rows(&self, record: &Record) -> Result<Option<TableRows>, Refusal>;

    /// Looks at the destination only if these settings can have a hazard. `is_new`: the pipeline has
    /// stored nothing yet. `None` if the destination has told nothing, as when it is down.
    fn hazards<'a>(
        &'a self,
        _stream: &'a str,
        _is_new: bool,
    ) -> BoxFuture<'a, Option<Vec<Hazard>>> {
        Box::pin(std::future::ready(Some(Vec::new())))
    }

    /// The JSON that `jetsink component-template` prints: the whole mapping of an index, or only the
    /// types that the configuration declares. `None`: the sink makes no mapping.
    fn component_template(&self, _only_fields: bool) -> Option<String> {
        None
    }
}

/// A sink that writes files or objects.
pub trait FileOutput: Sync {
    /// The reader of what the pipeline has written, for `jetsink restore`.
    fn archive(&self, source: &SourceNames) -> Result<Box<dyn ArchiveReader>, ReadBackError>;

    /// Looks at the destination of a new durable, which wants the messages `since` that time. `None`
    /// also if the destination does not tell.
    fn unrecognized_contents(
        &self,
        _source: Arc<SourceNames>,
        _stream_created: Timestamp,
        _since: Timestamp,
    ) -> BoxFuture<'_, Option<UnrecognizedContents>> {
        Box::pin(std::future::ready(None))
    }

    /// Compares the pipeline with the Parquet files of its destination, as far as those can be read.
    fn column_differences(&self) -> BoxFuture<'_, ColumnDifferences> {
        Box::pin(std::future::ready(ColumnDifferences::default()))
    }
}

/// A sink with [`LateWrite::ReplacesTarget`](super::LateWrite::ReplacesTarget), for some settings.
pub trait Overwriting: Sync {
    /// `None` unless a redriven message can overwrite the effect of a newer one. It needs no runtime.
    fn last_write_wins(&self) -> Option<Box<dyn LastWriteWins>>;
}

/// A sink whose broker can be the MQTT gateway of a NATS server.
pub trait GatewayClient: Sync {
    /// Whether the broker is the gateway of this server, and turns the topic of some `reachable`
    /// subject into a `captured` one. It connects only if the topics would.
    fn leads_back<'a>(
        &'a self,
        server: &'a dyn MqttSessions,
        source: &'a SourceNames,
        reachable: &'a [SubjectPattern],
        captured: &'a [SubjectPattern],
    ) -> BoxFuture<'a, bool>;
}

/// The clients of a NATS server's MQTT gateway.
pub trait MqttSessions: Sync {
    /// Whether the gateway knows the client. False also without the permission to ask.
    fn has_session<'a>(&'a self, client_id: &'a str) -> BoxFuture<'a, bool>;
}
