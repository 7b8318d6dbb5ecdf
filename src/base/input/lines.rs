//! Reads an input of any size line by line, in bounded memory.

use std::io::{self, BufRead as _, BufReader, Cursor, Read};

use super::encoding::Encoding;
use super::{InputError, without_line_break};

/// The lines of an input, without their line breaks. It ends after an error.
pub(crate) struct Lines {
    reader: BufReader<Box<dyn Read + Send>>,
    encoding: Encoding,
    limit: u64,
    size: Option<u64>,
    bytes_read: u64,
    line: u64,
    failed: bool,
}

impl Lines {
    pub(super) fn new(
        mut reader: Box<dyn Read + Send>,
        size: Option<u64>,
        limit: u64,
    ) -> Result<Self, InputError> {
        let mut prefix = Vec::new();
        reader
            .by_ref()
            .take(Encoding::PREFIX)
            .read_to_end(&mut prefix)?;
        let (encoding, rest) = Encoding::detect(&prefix);
        let bytes_read = u64::try_from(prefix.len() - rest.len()).unwrap_or(0);
        let reader: Box<dyn Read + Send> = Box::new(Cursor::new(rest.to_vec()).chain(reader));
        Ok(Self {
            reader: BufReader::new(reader),
            encoding,
            limit,
            size,
            bytes_read,
            line: 0,
            failed: false,
        })
    }

    /// The size of the input in bytes, if it is a regular file.
    pub(crate) const fn size(&self) -> Option<u64> {
        self.size
    }

    /// How many bytes of the input the lines so far took.
    pub(crate) const fn bytes_read(&self) -> u64 {
        self.bytes_read
    }

    fn read_line(&mut self) -> Result<Option<String>, InputError> {
        self.line += 1;
        let bytes = self.read_encoded_line()?;
        let length = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
        if length == 0 {
            return Ok(None);
        }
        if length > self.limit {
            return Err(InputError::LineTooLong {
                line: self.line,
                limit: self.limit,
            });
        }
        self.bytes_read += length;
        let mut text = std::mem::take(&mut *self.encoding.decode(&bytes, self.line)?);
        text.truncate(without_line_break(&text).len());
        Ok(Some(text))
    }

    /// The bytes up to and with the next line feed, or one byte more than the limit.
    fn read_encoded_line(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let mut bounded = self.reader.by_ref().take(self.limit + 1);
        let line_feed = self.encoding.line_feed();
        while bounded.read_until(b'\n', &mut bytes)? > 0 {
            // In UTF-16 this byte is half of a unit, and other characters have it too.
            if !bytes.len().is_multiple_of(line_feed.len()) {
                bounded.by_ref().take(1).read_to_end(&mut bytes)?;
            }
            if bytes.ends_with(line_feed) {
                break;
            }
        }
        Ok(bytes)
    }
}

impl Iterator for Lines {
    type Item = Result<String, InputError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let line = self.read_line();
        self.failed = line.is_err();
        line.transpose()
    }
}
