//! Scans NDJSON, compressed or not, for the messages that its records identify, and describes any
//! damage.

use std::borrow::Cow;
use std::io::{self, BufRead as _, BufReader, Read};

use encoding_rs::{Encoding, UTF_8};
use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;
use serde::Deserialize;

use super::FileEncoding;

/// The size of the largest batch. No line that jetsink writes is longer.
pub const MAX_LINE_BYTES: u64 = 256 << 20;
const BUFFER_BYTES: usize = 256 << 10;

/// The fields by which a full record names its message.
#[derive(Deserialize)]
struct IdentityFields<'a> {
    #[serde(borrow)]
    stream: Cow<'a, str>,
    stream_sequence: u64,
    #[serde(borrow)]
    timestamp: Cow<'a, str>,
}

/// The fields by which the object_store sink recognizes a message.
#[cfg(feature = "parquet")]
#[derive(Deserialize)]
struct EntryFields<'a> {
    stream_sequence: u64,
    timestamp: &'a str,
    subject: String,
}

/// Returns the identity and subject of each record, and the damage that the scan found. Blocks.
#[cfg(feature = "parquet")]
pub(super) fn entries(
    data: impl Read,
    encoding: FileEncoding,
) -> io::Result<(Vec<super::ObjectEntry>, Damage)> {
    let mut entries = Vec::new();
    let damage = scan_lines(data, encoding, |line| {
        let fields = serde_json::from_slice::<EntryFields<'_>>(line).ok();
        let entry = fields.and_then(|fields| {
            let identity = Identity {
                sequence: fields.stream_sequence,
                stored_at: Timestamp::from_rfc3339(fields.timestamp)?,
            };
            Some(super::ObjectEntry {
                identity,
                subject: fields.subject,
            })
        });
        Ok(entry.map(|entry| entries.push(entry)).is_some())
    })?;
    Ok((entries, damage))
}

/// The stream and the message of a full record; `None` for any other text.
pub fn identity_of(record: &[u8]) -> Option<(Cow<'_, str>, Identity)> {
    let text = std::str::from_utf8(record).ok()?;
    let fields: IdentityFields<'_> = serde_json::from_str(text).ok()?;
    let identity = Identity {
        sequence: fields.stream_sequence,
        stored_at: Timestamp::from_rfc3339(&fields.timestamp)?,
    };
    Some((fields.stream, identity))
}

/// The content that a scan could not read as records.
#[derive(Debug, Default)]
pub struct Damage {
    /// How many complete lines are not records.
    invalid_lines: u64,
    /// The number of the first of them, from 1.
    first_invalid: u64,
    /// The last line has no line break and is not a record.
    pub has_torn_end: bool,
    /// An editor or a shell has converted the file, so none of its lines is a record.
    is_utf16: bool,
    /// Why the rest could not be decompressed.
    decompression_error: Option<io::Error>,
}

impl Damage {
    /// Whether an incomplete last line is the only damage.
    pub const fn is_only_a_torn_end(&self) -> bool {
        let has_other_damage =
            self.invalid_lines > 0 || self.is_utf16 || self.decompression_error.is_some();
        self.has_torn_end && !has_other_damage
    }

    /// The damage as the end of a sentence about the file; `None` if there is none.
    pub fn describe(&self) -> Option<String> {
        if self.is_utf16 {
            return Some("is in UTF-16, and must be saved as UTF-8".to_owned());
        }
        let first = self.first_invalid;
        match (&self.decompression_error, self.invalid_lines) {
            (Some(cause), _) => Some(format!("cannot be decompressed to its end: {cause}")),
            (None, 0) => self
                .has_torn_end
                .then(|| "ends with an incomplete line".to_owned()),
            (None, 1) => Some(format!("has no record in line {first}")),
            (None, count) => Some(format!("has no record in {count} lines, from line {first}")),
        }
    }
}

/// Calls `visit` for each record of `stream`. Blocks.
///
/// # Errors
/// The operating system cannot read the data. Corrupt data is not an error.
pub fn scan(
    data: impl Read,
    encoding: FileEncoding,
    stream: &str,
    mut visit: impl FnMut(Identity),
) -> io::Result<Damage> {
    scan_lines(data, encoding, |line| {
        let Some((name, identity)) = identity_of(line) else {
            return Ok(false);
        };
        if name == stream {
            visit(identity);
        }
        Ok(true)
    })
}

/// Calls `visit` for each line, and returns the damage. `visit` returns whether its line is a
/// record. Blocks.
///
/// # Errors
/// The operating system cannot read the data, or `visit` fails.
pub(crate) fn scan_lines(
    data: impl Read,
    encoding: FileEncoding,
    mut visit: impl FnMut(&[u8]) -> io::Result<bool>,
) -> io::Result<Damage> {
    let decoded = encoding.decoder(data)?;
    let mut reader = BufReader::with_capacity(BUFFER_BYTES, decoded);
    let mut damage = Damage::default();
    let mut line = Vec::new();
    for number in 1.. {
        line.clear();
        let mut limited = reader.by_ref().take(MAX_LINE_BYTES);
        match limited.read_until(b'\n', &mut line) {
            Ok(0) => break,
            Ok(_) => {}
            Err(error) if error.raw_os_error().is_some() => return Err(error),
            Err(error) => {
                damage.decompression_error = Some(error);
                break;
            }
        }
        if number == 1
            && let Some((encoding, mark_length)) = Encoding::for_bom(&line)
        {
            damage.is_utf16 = encoding != UTF_8;
            line.drain(..mark_length);
        }
        if visit(&line)? || line.trim_ascii().is_empty() {
            continue;
        }
        if !line.ends_with(b"\n") {
            damage.has_torn_end = true;
            continue;
        }
        if damage.invalid_lines == 0 {
            damage.first_invalid = number;
        }
        damage.invalid_lines += 1;
    }
    Ok(damage)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_costs_no_record_and_utf16_is_named() {
        let text = "\u{feff}{}\r\n{}\r\n";
        let utf16: Vec<_> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let damage_of = |bytes: &[u8]| {
            let is_record = |line: &[u8]| Ok(line.trim_ascii() == b"{}");
            scan_lines(bytes, FileEncoding::Plain, is_record).unwrap()
        };
        assert_eq!(damage_of(text.as_bytes()).describe(), None);
        assert!(damage_of(&utf16).describe().unwrap().contains("UTF-16"));
    }
}
