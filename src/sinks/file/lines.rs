//! Rebuilds the index of a segment from the lines of its data file, for the repair at startup. This
//! works for full records, which contain the stream, sequence and timestamp of their message.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use jetsink_message::envelope::Identity;
use jetsink_sinks_kit::format::ndjson::{self, MAX_LINE_BYTES};

use super::index;

/// How many records one frame covers, at most.
const MAX_RECORDS_PER_FRAME: usize = 1_000;

/// The lines of a part of a data file.
#[derive(Debug, Default)]
pub(super) struct Lines {
    /// Index frames for the records, as if nothing were between the records.
    pub(super) frames: Vec<u8>,
    pub(super) records: usize,
    /// Where the last record ends.
    pub(super) end: u64,
    /// The byte ranges of whole lines that are not records.
    pub(super) invalid_lines: Vec<Range<u64>>,
    /// Whether those lines contain more than spaces and zero bytes.
    pub(super) has_invalid_text: bool,
}

impl Lines {
    /// Reads the lines in `range`. Only full records of `stream` count as records.
    pub(super) fn read(mut data: &File, range: Range<u64>, stream: &str) -> io::Result<Self> {
        data.seek(SeekFrom::Start(range.start))?;
        let mut reader =
            BufReader::with_capacity(256 << 10, data.take(range.end.saturating_sub(range.start)));
        let mut lines = Self {
            end: range.start,
            ..Self::default()
        };
        let mut frame = FrameBuilder::default();
        let mut line = Vec::new();
        let mut offset = range.start;
        loop {
            line.clear();
            reader
                .by_ref()
                .take(MAX_LINE_BYTES)
                .read_until(b'\n', &mut line)?;
            if line.is_empty() {
                break;
            }
            let start = offset;
            offset += u64::try_from(line.len()).unwrap_or(0);
            if let Some(identity) = identity_of(&line, stream) {
                lines.end = offset;
                lines.records += 1;
                frame.add(&line, identity);
                if frame.identities.len() == MAX_RECORDS_PER_FRAME {
                    frame.flush_into(&mut lines.frames);
                }
            } else if line.ends_with(b"\n") || offset < range.end {
                lines.invalid_lines.push(start..offset);
                lines.has_invalid_text |= line
                    .iter()
                    .any(|byte| !matches!(byte, 0 | b' ' | b'\r' | b'\n'));
            }
        }
        frame.flush_into(&mut lines.frames);
        Ok(lines)
    }

    /// The byte ranges of the invalid lines before the last record.
    pub(super) fn gaps(&self) -> impl Iterator<Item = &Range<u64>> {
        self.invalid_lines
            .iter()
            .filter(|range| range.end <= self.end)
    }
}

/// Records that are collected for the next frame.
#[derive(Default)]
struct FrameBuilder {
    length: u64,
    checksum: crc32fast::Hasher,
    identities: Vec<Identity>,
}

impl FrameBuilder {
    fn add(&mut self, line: &[u8], identity: Identity) {
        self.length += u64::try_from(line.len()).unwrap_or(0);
        self.checksum.update(line);
        self.identities.push(identity);
    }

    fn flush_into(&mut self, frames: &mut Vec<u8>) {
        let Self {
            length,
            checksum,
            identities,
        } = std::mem::take(self);
        if !identities.is_empty() {
            index::encode_batch(length, checksum.finalize(), &identities, frames);
        }
    }
}

/// Copies the first `flush_into` bytes of a file, except for the byte ranges in `gaps`.
pub(super) fn copy_without<'a>(
    mut data: &File,
    gaps: impl Iterator<Item = &'a Range<u64>>,
    end: u64,
    mut copy: &File,
) -> io::Result<()> {
    let mut offset = 0;
    for gap in gaps.cloned().chain(std::iter::once(end..end)) {
        data.seek(SeekFrom::Start(offset))?;
        io::copy(&mut data.take(gap.start - offset), &mut copy)?;
        offset = gap.end;
    }
    Ok(())
}

/// Where the last whole line of a file ends.
pub(super) fn whole_lines_end(data: &File) -> io::Result<u64> {
    const CHUNK_BYTES: u64 = 64 << 10;
    let mut end = data.metadata()?.len();
    while end > 0 {
        let start = end.saturating_sub(CHUNK_BYTES);
        let mut chunk = vec![0; usize::try_from(end - start).unwrap_or(0)];
        data.read_exact_at(&mut chunk, start)?;
        if let Some(offset) = chunk.iter().rposition(|byte| *byte == b'\n') {
            return Ok(start + u64::try_from(offset + 1).unwrap_or(0));
        }
        end = start;
    }
    Ok(0)
}

fn identity_of(line: &[u8], stream: &str) -> Option<Identity> {
    let (name, identity) = ndjson::identity_of(line.strip_suffix(b"\n")?)?;
    (name == stream).then_some(identity)
}
