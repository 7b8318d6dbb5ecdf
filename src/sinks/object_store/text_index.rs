//! The hidden object that lists the messages of a text object, whose lines do not identify them
//! (docs/reference/formats.md#raw-payloads).
//!
//! The index is uploaded first, and counts only if its text object exists.

use std::io;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;
use jetsink_message::record::Record;
use jetsink_sinks_kit::format::{ObjectEntry, is_text};
use object_store::path::Path;

use super::name::Name;

/// The path of the index for the object `name`. Query engines skip names that begin with a dot.
pub(super) fn path(directory: Path, name: Name) -> Path {
    directory.join(format!(".{name}.index"))
}

/// The path of an object's index. `None` if the object is no text object of jetsink.
pub(super) fn of_object(object: &Path) -> Option<Path> {
    let file_name = object.filename().filter(|name| is_text(name))?;
    Some(path(object.parent()?, Name::parse(file_name)?))
}

pub(super) fn encode(messages: &[&Record]) -> io::Result<Vec<u8>> {
    let rows: Vec<(u64, i64, &str)> = messages
        .iter()
        .map(|message| {
            (
                message.stream_sequence,
                message.stored_at.0,
                &*message.subject,
            )
        })
        .collect();
    zstd::bulk::compress(&serde_json::to_vec(&rows)?, zstd::DEFAULT_COMPRESSION_LEVEL)
}

pub(super) fn decode(index: &[u8]) -> io::Result<Vec<ObjectEntry>> {
    let json = io::BufReader::new(zstd::Decoder::new(index)?);
    let rows: Vec<(u64, i64, String)> = serde_json::from_reader(json)?;
    let entry = |(sequence, stored_at, subject)| ObjectEntry {
        identity: Identity {
            sequence,
            stored_at: Timestamp(stored_at),
        },
        subject,
    };
    Ok(rows.into_iter().map(entry).collect())
}
