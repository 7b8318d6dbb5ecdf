//! The interface between the readers of an archive and `jetsink restore`. An archive is a set of
//! files or objects with records that jetsink has written.

use std::io;
use std::ops::RangeInclusive;

use jetsink_base::clock::Timestamp;
use jetsink_delivery::BoxFuture;
use jetsink_message::envelope::Identity;
use jetsink_message::record::RecordContent;

use crate::ReadBackError;

/// The messages that the caller wants. This is only a hint for skipping whole objects, so a reader
/// may report other records too.
pub struct ArchiveScope {
    pub sequences: RangeInclusive<u64>,
    pub since: Option<Timestamp>,
    /// The operator has named the stream of this archive. That name outranks the one in its lock
    /// file, but not those of the pipelines in its subdirectories.
    pub is_stream_named: bool,
}

/// A message that was read from an archive.
pub struct ArchivedRecord<'a> {
    /// The name of the stream, if the format records it.
    pub stream: Option<&'a str>,
    pub identity: Identity,
    pub subject: &'a str,
    /// A JSON object, as docs/reference/formats.md#records describes it.
    pub headers: &'a str,
    pub body: ArchivedBody<'a>,
    /// Whether a transform changed the message, if the format records that.
    pub is_transformed: Option<bool>,
}

/// The payload of an archived message, as far as it can be recovered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArchivedBody<'a> {
    /// The bytes that the sink was given.
    Exact(&'a [u8]),
    /// The same JSON value, perhaps with other white space or escapes.
    Json(&'a [u8]),
    /// The durable delivered only headers.
    Omitted,
    /// The payload cannot be decoded, or differs from its checksum.
    Damaged,
}

/// Receives the records of an archive, and reports of what could not be read.
pub trait ArchiveVisitor: Send {
    /// Receives one record. An error ends the read.
    fn record(&mut self, record: &ArchivedRecord<'_>) -> io::Result<()>;

    /// Data that may hold records, but is damaged or was not read. The text names its location.
    fn damage(&mut self, description: String);

    /// A file or directory that is not read, and probably has no records. The text names it.
    fn skipped(&mut self, _description: String) {}
}

/// Reads the records of files or objects.
pub trait ArchiveReader: Send + Sync {
    /// Reports all records in the scope.
    fn read<'a>(
        &'a self,
        scope: &'a ArchiveScope,
        visitor: &'a mut dyn ArchiveVisitor,
    ) -> BoxFuture<'a, Result<(), ReadBackError>>;
}

pub fn require_whole_records(record: RecordContent) -> Result<(), ReadBackError> {
    if record == RecordContent::Full {
        return Ok(());
    }
    Err(ReadBackError::Refused(format!(
        "with record = \"{}\" the files have neither subjects nor headers, so their messages cannot \
         be restored",
        record.as_str()
    )))
}
