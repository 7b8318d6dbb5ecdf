//! The one reader of input files: configurations, secrets, certificates, schemas, test cases and imports.
//!
//! Text is UTF-8, or UTF-16 with a byte order mark, and its lines end with LF or CRLF. Every read has a size limit.
//! Errors name neither the file nor its content, since either can be a secret: the caller names the place.

mod encoding;
mod lines;

use std::borrow::Cow;
use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use zeroize::Zeroizing;

use self::encoding::TextFault;
pub use self::encoding::decode;
pub use self::lines::Lines;
use crate::value::size::ByteSize;

/// The size limit of a file that people write: a configuration, a secret, a context.
pub const SMALL_FILE: u64 = 1 << 20;

/// The size limit of a file of certificates. A system's whole bundle is below 1 MiB.
pub const CERTIFICATES: u64 = 16 << 20;

/// Why an input cannot be read. The text continues "cannot read FILE: ".
#[derive(Debug, thiserror::Error)]
pub enum InputError {
    #[error(transparent)]
    Unreadable(#[from] io::Error),
    #[error("it is larger than the limit of {}", ByteSize(*limit))]
    TooLarge { limit: u64 },
    #[error("line {line} is longer than the limit of {}", ByteSize(*limit))]
    LineTooLong { line: u64, limit: u64 },
    #[error("line {line} {fault}; save the file as UTF-8")]
    NotText { line: u64, fault: TextFault },
    #[error(
        "it has the replacement character U+FFFD, which a failed conversion leaves; write the file again from the original"
    )]
    DamagedSecret,
}

/// Where an input comes from. `Display` gives the path, or "standard input".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input<'path> {
    /// A file, pipe or device. A leading `~` is the home directory.
    File(&'path Path),
    Stdin,
}

impl<'path> Input<'path> {
    /// The input that a command-line argument names: `-` is standard input.
    pub fn argument(path: &'path Path) -> Self {
        if path.as_os_str() == "-" {
            Self::Stdin
        } else {
            Self::File(path)
        }
    }

    /// What messages call the input.
    pub fn name(self) -> &'path Path {
        match self {
            Self::File(path) => path,
            Self::Stdin => Path::new("standard input"),
        }
    }

    /// Whether a second read would give the content again. Standard input and pipes give it once.
    pub fn is_regular_file(self) -> bool {
        matches!(self, Self::File(path) if expand_home(path).is_file())
    }

    /// The exact bytes, as for a message payload.
    pub fn bytes(self, limit: u64) -> Result<Vec<u8>, InputError> {
        let mut bytes = Vec::new();
        self.read_into(&mut bytes, limit)?;
        Ok(bytes)
    }

    /// The text, without a byte order mark and with LF at the ends of its lines.
    pub fn text(self, limit: u64) -> Result<String, InputError> {
        let text = decode(&self.bytes(limit)?)?;
        Ok(text.replace("\r\n", "\n"))
    }

    /// The text of a secret of at most [`SMALL_FILE`] bytes. Every buffer that held it is zeroized.
    ///
    /// Blank lines after a secret of one line are dropped. Spaces on its own line stay, since a password can end with one. A secret
    /// of several lines loses only its last line break.
    pub fn secret(self) -> Result<Zeroizing<String>, InputError> {
        let mut bytes = Zeroizing::new(Vec::new());
        self.read_into(&mut bytes, SMALL_FILE)?;
        let mut text = decode(&bytes)?;
        if text.contains(char::REPLACEMENT_CHARACTER) {
            return Err(InputError::DamagedSecret);
        }
        let kept = match text.split_once('\n') {
            Some((first, rest)) if rest.trim().is_empty() => first.trim_end_matches('\r').len(),
            _ => without_line_break(&text).len(),
        };
        text.truncate(kept);
        Ok(text)
    }

    /// The lines of an input of any size, one at a time. A line has at most `limit` bytes in UTF-8.
    pub fn lines(self, limit: u64) -> Result<Lines, InputError> {
        let (reader, size) = self.open()?;
        Ok(Lines::new(reader, size, limit))
    }

    /// The reader, and the size if it is known: pipes and devices have none.
    fn open(self) -> io::Result<(Box<dyn Read + Send>, Option<u64>)> {
        let Self::File(path) = self else {
            return Ok((Box::new(io::stdin()), None));
        };
        let file = File::open(expand_home(path))?;
        let metadata = file.metadata()?;
        Ok((Box::new(file), metadata.is_file().then_some(metadata.len())))
    }

    fn read_into(self, bytes: &mut Vec<u8>, limit: u64) -> Result<(), InputError> {
        let (reader, size) = self.open()?;
        if size.is_some_and(|size| size > limit) {
            return Err(InputError::TooLarge { limit });
        }
        // A buffer that grows would leave copies of a secret behind.
        let expected = size.unwrap_or_else(|| limit.min(SMALL_FILE));
        bytes.reserve_exact(usize::try_from(expected + 1).unwrap_or(0));
        let mut bounded = reader.take(limit + 1);
        bounded.read_to_end(bytes)?;
        if bounded.limit() == 0 {
            Err(InputError::TooLarge { limit })
        } else {
            Ok(())
        }
    }
}

impl fmt::Display for Input<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name().display().fmt(formatter)
    }
}

/// Replaces a leading `~` by the home directory, as a shell does. Without a home directory the path stays as it is.
pub fn expand_home(path: &Path) -> Cow<'_, Path> {
    let expanded = path
        .strip_prefix("~")
        .ok()
        .and_then(|rest| Some(std::env::home_dir()?.join(rest)));
    expanded.map_or(Cow::Borrowed(path), Cow::Owned)
}

fn without_line_break(text: &str) -> &str {
    text.strip_suffix("\r\n")
        .or_else(|| text.strip_suffix('\n'))
        .unwrap_or(text)
}

#[cfg(test)]
mod tests;
