//! Reads the index of a segment frame by frame, so that its size costs no memory.
//!
//! An index is a magic number, a header frame, a frame for each batch, and a close frame once the
//! segment is closed. A frame is a varint length, a CRC-32 and a body.

use std::io::{self, BufRead, BufReader, Read};

use jetsink_sinks_kit::disk::{DirectoryHandle, FileFailure};

use super::index::{Frame, Header, MAGIC, decode_frame};

/// The largest frame that the reader accepts. The largest batch needs less.
const MAX_FRAME_BYTES: u64 = 64 << 20;

/// Reads frames. An incomplete frame is the end. The reader skips a damaged frame if complete
/// frames follow.
#[derive(Debug)]
pub(super) struct IndexReader<R> {
    input: R,
    size: u64,
    /// Where the last whole frame ends.
    end: u64,
    /// The reader stops at this offset.
    limit: u64,
    /// Whether a damaged frame was skipped.
    has_gap: bool,
    /// The body of the frame that was read last.
    body: Vec<u8>,
}

/// What the reader found where a frame should begin.
enum FrameStatus {
    Intact { end: u64 },
    Damaged { end: u64 },
    Incomplete,
}

impl<R: BufRead> IndexReader<R> {
    /// Reads the header of an index of `limit` bytes; `None` if the header is not complete.
    pub(super) fn new(input: R, limit: u64) -> io::Result<Option<(Header, Self)>> {
        let mut reader = Self {
            input,
            size: limit,
            end: 0,
            limit,
            has_gap: false,
            body: Vec::new(),
        };
        let mut magic = [0; MAGIC.len()];
        if limit < length(MAGIC.len()) {
            return Ok(None);
        }
        reader.input.read_exact(&mut magic)?;
        if let Some(version) = newer_version(magic) {
            return Err(io::Error::other(format!(
                "it was made by a newer jetsink (index format {version}); run that version or a later one"
            )));
        }
        if magic != *MAGIC {
            return Ok(None);
        }
        let FrameStatus::Intact { end } = reader.read_frame(length(MAGIC.len()))? else {
            return Ok(None);
        };
        reader.end = end;
        Ok(Header::decode(&reader.body).map(|header| (header, reader)))
    }

    /// The next whole frame.
    pub(super) fn next_frame(&mut self) -> io::Result<Option<Frame<'_>>> {
        let before = self.end;
        if !self.next_body()? {
            return Ok(None);
        }
        let frame = decode_frame(&self.body);
        if frame.is_none() {
            self.end = before;
            self.limit = before;
        }
        Ok(frame)
    }

    /// Where the last frame that the reader returned ends.
    pub(super) const fn end(&self) -> u64 {
        self.end
    }

    /// Whether the reader skipped a damaged frame before the last frame that it returned.
    pub(super) const fn has_gap(&self) -> bool {
        self.has_gap
    }

    /// Whether the index has more bytes after the last frame. Ask only after `next_frame` has
    /// returned `None`.
    pub(super) const fn has_trailing_bytes(&self) -> bool {
        self.end < self.size
    }

    /// Reads the next complete frame into `body`. Returns false at the end, and on every later
    /// call.
    fn next_body(&mut self) -> io::Result<bool> {
        let mut offset = self.end;
        loop {
            match self.read_frame(offset)? {
                FrameStatus::Intact { end } => {
                    self.has_gap |= offset != self.end;
                    self.end = end;
                    return Ok(true);
                }
                FrameStatus::Damaged { end } => offset = end,
                FrameStatus::Incomplete => {
                    self.limit = self.end;
                    return Ok(false);
                }
            }
        }
    }

    /// Reads the frame that begins at `offset` into `body`.
    fn read_frame(&mut self, mut offset: u64) -> io::Result<FrameStatus> {
        let mut size = 0_u64;
        let mut shift = 0;
        loop {
            if offset >= self.limit || shift > 28 {
                return Ok(FrameStatus::Incomplete);
            }
            let mut byte = [0];
            self.input.read_exact(&mut byte)?;
            offset += 1;
            let [byte] = byte;
            size |= u64::from(byte & 0x7F) << shift;
            shift += 7;
            if byte & 0x80 == 0 {
                break;
            }
        }
        let end = offset + 4 + size;
        if size == 0 || size > MAX_FRAME_BYTES || end > self.limit {
            return Ok(FrameStatus::Incomplete);
        }
        let mut crc = [0; 4];
        self.input.read_exact(&mut crc)?;
        self.body.resize(usize::try_from(size).unwrap_or(0), 0);
        self.input.read_exact(&mut self.body)?;
        let is_intact = crc32fast::hash(&self.body) == u32::from_le_bytes(crc);
        Ok(if is_intact {
            FrameStatus::Intact { end }
        } else {
            FrameStatus::Damaged { end }
        })
    }
}

/// The version in the magic number of a later format. Such an index is not damaged, so the repair
/// must leave it and its segment alone.
fn newer_version(magic: [u8; MAGIC.len()]) -> Option<char> {
    let ([name @ .., version], [our_name @ .., our_version]) = (magic, *MAGIC);
    (name == our_name && version.is_ascii_digit() && version > our_version)
        .then_some(version.into())
}

fn length(length: usize) -> u64 {
    u64::try_from(length).unwrap_or(u64::MAX)
}

/// An index on disk.
pub(super) type FileIndexReader = IndexReader<BufReader<io::Take<std::fs::File>>>;

/// Opens the index `name`; `None` when it has no complete header.
pub(super) fn open_index(
    state_dir: &DirectoryHandle,
    name: &str,
) -> Result<Option<(Header, FileIndexReader)>, FileFailure> {
    let file = state_dir.open_to_read(name)?;
    let path = state_dir.path().join(name);
    let size = file
        .metadata()
        .map_err(|cause| FileFailure::new("inspect", &path, cause))?
        .len();
    IndexReader::new(BufReader::with_capacity(64 << 10, file.take(size)), size)
        .map_err(|cause| FileFailure::new("read", &path, cause))
}
