//! Reads a header block as the stream stores it, exactly as async-nats 0.53 does.
//!
//! The server stores whatever a publisher sent. A malformed header block ends the client's connection whenever the message is
//! delivered (docs/internals/architecture.md#messages-that-end-the-client). Errors name the place and never quote the message.

use super::Headers;

/// Why a header block is malformed. The version line is line 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeaderBlockError {
    /// The header block is not UTF-8.
    #[error("the header block is not UTF-8 at byte {offset}")]
    NotUtf8 {
        /// The number of bytes before the first malformed one.
        offset: usize,
    },
    /// The first line does not begin with `NATS/1.0`.
    #[error("the header block does not begin with NATS/1.0")]
    NoVersionLine,
    /// The text after the version is not a status of three digits.
    #[error("the status in the header block is malformed")]
    IllegalStatus,
    /// A line has no colon.
    #[error("line {line} of the header block has no colon")]
    NoColon {
        /// The line.
        line: usize,
    },
    /// A name has a character that is not printable ASCII, such as a space.
    #[error("the header name on line {line} has a character that is not allowed")]
    IllegalName {
        /// The line.
        line: usize,
    },
}

impl Headers {
    /// Reads a header block: `NATS/1.0`, lines of `Name: value`, and an empty line. The order is kept. Values are trimmed, and a
    /// space replaces each carriage return in them. A line that begins with white space continues the value before it. A status
    /// behind the version is ignored.
    ///
    /// # Errors
    /// The client cannot read the block.
    pub fn parse_block(block: &[u8]) -> Result<Self, HeaderBlockError> {
        let text = std::str::from_utf8(block).map_err(|error| HeaderBlockError::NotUtf8 {
            offset: error.valid_up_to(),
        })?;
        let mut lines = text.lines().zip(1usize..).peekable();
        let version = lines
            .next()
            .and_then(|(line, _)| line.strip_prefix("NATS/1.0"));
        check_status(version.ok_or(HeaderBlockError::NoVersionLine)?)?;
        let mut headers = Self::new();
        while let Some((text, line)) = lines.next() {
            if text.is_empty() {
                continue;
            }
            let (name, value) = text
                .split_once(':')
                .ok_or(HeaderBlockError::NoColon { line })?;
            if !name.bytes().all(|byte| byte.is_ascii_graphic()) {
                return Err(HeaderBlockError::IllegalName { line });
            }
            let mut value = value.trim_start().to_owned();
            while let Some((folded, _)) =
                lines.next_if(|(line, _)| line.starts_with(char::is_whitespace))
            {
                value.push_str(folded);
            }
            headers.append(name, value.trim_end().replace('\r', " "));
        }
        Ok(headers)
    }

    /// The headers as a server sends them: `NATS/1.0\r\n`, each `Name: value\r\n`, `\r\n`. [Unread](Self::unread) headers stay as
    /// they are. Without headers there is no block.
    #[must_use]
    pub fn block(&self) -> Vec<u8> {
        if let Some(block) = self.raw_block() {
            return block.to_vec();
        }
        if self.is_empty() {
            return Vec::new();
        }
        let mut block = b"NATS/1.0\r\n".to_vec();
        // A header block from the server has no line break within a line. Headers from elsewhere must not forge lines.
        let plain = |byte: &u8| {
            if matches!(byte, b'\r' | b'\n') {
                b' '
            } else {
                *byte
            }
        };
        for (name, value) in self.iter() {
            block.extend(name.as_bytes().iter().chain(b": ").chain(value).map(plain));
            block.extend_from_slice(b"\r\n");
        }
        block.extend_from_slice(b"\r\n");
        block
    }
}

/// Accepts an empty text, or three digits that do not begin with 0, with any description.
fn check_status(after_version: &str) -> Result<(), HeaderBlockError> {
    let rest = after_version.trim();
    let status = rest
        .split_once(' ')
        .map_or(rest, |(status, _)| status.trim());
    let is_status = status.len() == 3
        && status.bytes().all(|byte| byte.is_ascii_digit())
        && !status.starts_with('0');
    if status.is_empty() || is_status {
        Ok(())
    } else {
        Err(HeaderBlockError::IllegalStatus)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::*;

    fn read(block: &[u8]) -> Result<Vec<(String, Vec<u8>)>, HeaderBlockError> {
        Headers::parse_block(block).map(|headers| {
            headers
                .iter()
                .map(|(name, value)| (name.to_owned(), value.to_vec()))
                .collect()
        })
    }

    #[test]
    fn valid_header_block_is_read_as_the_client_reads_it() {
        type Lines<'a> = &'a [(&'a str, &'a str)];
        let table: [(&[u8], Lines<'_>); 18] = [
            (b"NATS/1.0\r\n\r\n", &[]),
            (b"NATS/1.0", &[]),
            (b"NATS/1.0\r\nA: 1\r\n\r\n", &[("A", "1")]),
            (b"NATS/1.0\r\nA:1\r\n\r\n", &[("A", "1")]),
            (b"NATS/1.0\r\nA:\r\n\r\n", &[("A", "")]),
            (b"NATS/1.0\r\n: 1\r\n\r\n", &[("", "1")]),
            (
                b"NATS/1.0\r\nB: 1\r\nA: 2\r\nB: 3\r\nb: 4\r\n\r\n",
                &[("B", "1"), ("A", "2"), ("B", "3"), ("b", "4")],
            ),
            (b"NATS/1.0\r\nA: a:b: c\r\n\r\n", &[("A", "a:b: c")]),
            (
                b"NATS/1.0\r\nA: one\r\n two\r\n\tthree\r\n\r\n",
                &[("A", "one two\tthree")],
            ),
            (
                b"NATS/1.0 409 Consumer Deleted\r\nA: 1\r\n\r\n",
                &[("A", "1")],
            ),
            (b"NATS/1.0 100\r\n\r\n", &[]),
            (b"NATS/1.0\nA: 1\n\n", &[("A", "1")]),
            (
                b"NATS/1.0\r\nA: 1\r\r\nB: \r2\r\n\r\n",
                &[("A", "1"), ("B", "2")],
            ),
            (b"NATS/1.0\r\nA: a\rb\r\n\r\n", &[("A", "a b")]),
            (b"NATS/1.0\r\nA: a\r\n \rb\r\n\r\n", &[("A", "a  b")]),
            (b"NATS/1.0\r\nA: \x01\x7f\r\n\r\n", &[("A", "\x01\x7f")]),
            ("NATS/1.0\r\nA: ü\r\n\r\n".as_bytes(), &[("A", "ü")]),
            (b"NATS/1.0\r\n\r\nA: 1\r\n", &[("A", "1")]),
        ];
        for (block, lines) in table {
            let lines: Vec<_> = lines
                .iter()
                .map(|(name, value)| ((*name).to_owned(), value.as_bytes().to_vec()))
                .collect();
            assert_eq!(
                read(block),
                Ok(lines),
                "{:?}",
                String::from_utf8_lossy(block)
            );
        }
    }

    #[test]
    fn malformed_header_block_is_named_by_its_position() {
        let table: [(&[u8], HeaderBlockError); 15] = [
            (b"", HeaderBlockError::NoVersionLine),
            (b"NATS/2.0\r\n\r\n", HeaderBlockError::NoVersionLine),
            (b"nats/1.0\r\n\r\n", HeaderBlockError::NoVersionLine),
            (b"NATS/1.0x\r\n\r\n", HeaderBlockError::IllegalStatus),
            (b"NATS/1.0 1000\r\n\r\n", HeaderBlockError::IllegalStatus),
            (b"NATS/1.0 099 x\r\n\r\n", HeaderBlockError::IllegalStatus),
            (
                b"NATS/1.0\r\nX: \xff\xfe\r\n\r\n",
                HeaderBlockError::NotUtf8 { offset: 13 },
            ),
            (
                b"NATS/1.0\r\nX\xff: 1\r\n\r\n",
                HeaderBlockError::NotUtf8 { offset: 11 },
            ),
            (
                b"NATS/1.0\r\nA: 1\r\nno colon\r\n\r\n",
                HeaderBlockError::NoColon { line: 3 },
            ),
            (
                b"NATS/1.0\r\n folded\r\n\r\n",
                HeaderBlockError::NoColon { line: 2 },
            ),
            (
                b"NATS/1.0\r\nA: 1\nb\r\n\r\n",
                HeaderBlockError::NoColon { line: 3 },
            ),
            (
                b"NATS/1.0\r\nA B: 1\r\n\r\n",
                HeaderBlockError::IllegalName { line: 2 },
            ),
            (
                b"NATS/1.0\r\nA\x01: 1\r\n\r\n",
                HeaderBlockError::IllegalName { line: 2 },
            ),
            (
                "NATS/1.0\r\nÜ: 1\r\n\r\n".as_bytes(),
                HeaderBlockError::IllegalName { line: 2 },
            ),
            (b"NATS/1.0\r\n\r", HeaderBlockError::NoColon { line: 2 }),
        ];
        for (block, error) in table {
            assert_eq!(
                read(block),
                Err(error),
                "{:?}",
                String::from_utf8_lossy(block)
            );
        }
    }

    proptest! {
        #[test]
        fn reading_is_total(block in any::<Vec<u8>>()) {
            let _headers = Headers::parse_block(&block);
            let _headers = Headers::parse_block(&[b"NATS/1.0\r\nA: ", &block[..], b"\r\n\r\n"].concat());
        }

        #[test]
        fn a_block_of_plain_lines_is_read_back(lines in proptest::collection::vec(("[!-9;-~]{0,8}", "[!-~]{1,8}( [!-~]{1,8})?"), 0..8)) {
            let mut block = b"NATS/1.0\r\n".to_vec();
            for (name, value) in &lines {
                block.extend_from_slice(format!("{name}: {value}\r\n").as_bytes());
            }
            block.extend_from_slice(b"\r\n");
            let lines: Vec<_> = lines.into_iter().map(|(name, value)| (name, value.into_bytes())).collect();
            prop_assert_eq!(read(&block), Ok(lines));
        }
    }
}
