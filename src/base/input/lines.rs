//! Reads an input of any size line by line, in bounded memory.

use std::io::{self, BufRead as _, BufReader, Read};

use super::encoding::{Decoder, TextFault};
use super::{InputError, without_line_break};

/// The lines of an input, without their line breaks. It ends after an error.
pub struct Lines {
    reader: BufReader<Box<dyn Read + Send>>,
    decoder: Decoder,
    /// What is decoded, but in no line yet.
    text: String,
    /// What follows `text`. The lines before a fault are still given.
    fault: Option<TextFault>,
    limit: u64,
    size: Option<u64>,
    bytes_read: u64,
    line: u64,
    has_ended: bool,
}

impl Lines {
    pub(super) fn new(reader: Box<dyn Read + Send>, size: Option<u64>, limit: u64) -> Self {
        Self {
            reader: BufReader::new(reader),
            decoder: Decoder::new(),
            text: String::new(),
            fault: None,
            limit,
            size,
            bytes_read: 0,
            line: 0,
            has_ended: false,
        }
    }

    /// The size of the input in bytes, if it is a regular file.
    pub const fn size(&self) -> Option<u64> {
        self.size
    }

    /// How many bytes of the input have been read.
    pub const fn bytes_read(&self) -> u64 {
        self.bytes_read
    }

    fn read_line(&mut self) -> Result<Option<String>, InputError> {
        self.line += 1;
        let (line, limit) = (self.line, self.limit);
        let mut text = String::new();
        loop {
            let end = self.text.find('\n').map_or(self.text.len(), |at| at + 1);
            text.push_str(self.text.drain(..end).as_str());
            if text.len() as u64 > limit {
                return Err(InputError::LineTooLong { line, limit });
            }
            if text.ends_with('\n') {
                text.truncate(without_line_break(&text).len());
                return Ok(Some(text));
            }
            if let Some(fault) = self.fault {
                return Err(InputError::NotText { line, fault });
            }
            if self.has_ended {
                return Ok(Some(text).filter(|text| !text.is_empty()));
            }
            self.decode_more()?;
        }
    }

    fn decode_more(&mut self) -> io::Result<()> {
        let piece = match self.reader.fill_buf() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(()),
            piece => piece?,
        };
        let length = piece.len();
        self.has_ended = length == 0;
        (self.text, self.fault) = self.decoder.decode(piece, self.has_ended);
        self.reader.consume(length);
        self.bytes_read += length as u64;
        Ok(())
    }
}

impl Iterator for Lines {
    type Item = Result<String, InputError>;

    fn next(&mut self) -> Option<Self::Item> {
        let line = self.read_line();
        if line.is_err() {
            self.text.clear();
            self.fault = None;
            self.has_ended = true;
        }
        line.transpose()
    }
}
