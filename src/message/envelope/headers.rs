//! The headers of a message, in their order. A name can occur more than once, and upper and lower case are kept.

use bytes::Bytes;

/// The headers of one message. Headers with the same name are not merged, since NATS does not merge them.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Headers {
    lines: Vec<(String, Bytes)>,
    raw_block: Option<Box<Bytes>>,
}

impl Headers {
    /// No headers.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            lines: Vec::new(),
            raw_block: None,
        }
    }

    /// The headers of a message that no client can receive. The block is kept as it is, so there are no single lines.
    #[must_use]
    pub fn unread(block: Bytes) -> Self {
        Self {
            lines: Vec::new(),
            raw_block: Some(Box::new(block)),
        }
    }

    /// The block of [`unread`](Self::unread) headers.
    #[must_use]
    pub fn raw_block(&self) -> Option<&Bytes> {
        self.raw_block.as_deref()
    }

    /// Appends one header line.
    pub fn append(&mut self, name: impl Into<String>, value: impl Into<Bytes>) {
        self.lines.push((name.into(), value.into()));
    }

    /// Sorts the lines by their names. Lines with the same name keep their order.
    pub fn sort_by_name(&mut self) {
        self.lines.sort_by(|(one, _), (other, _)| one.cmp(other));
    }

    /// Removes the last header with exactly this name, and returns its value.
    pub fn remove_last(&mut self, name: &str) -> Option<Bytes> {
        let index = self.lines.iter().rposition(|(key, _)| key == name)?;
        Some(self.lines.remove(index).1)
    }

    /// How many header lines there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.lines.len()
    }

    /// Whether there is no header line.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    /// The lines in order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Bytes)> {
        self.lines
            .iter()
            .map(|(name, value)| (name.as_str(), value))
    }

    /// The first value of the header with exactly this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Bytes> {
        self.lines
            .iter()
            .find(|(key, _)| key == name)
            .map(|(_, value)| value)
    }

    /// Every value of headers with this name in any case, in order.
    pub fn all_ignoring_case<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Bytes> {
        self.lines
            .iter()
            .filter(move |(key, _)| key.eq_ignore_ascii_case(name))
            .map(|(_, value)| value)
    }

    /// Bytes of all names and values together (`size_policy.max_headers_bytes`), or of the unread block.
    #[must_use]
    pub fn total_bytes(&self) -> usize {
        let lines: usize = self
            .lines
            .iter()
            .map(|(name, value)| name.len() + value.len())
            .sum();
        lines + self.raw_block().map_or(0, Bytes::len)
    }
}

/// Whether a header with this name is a command to the server, or to its MQTT gateway. A message that jetsink publishes again
/// must not have such a header.
#[must_use]
pub fn is_command(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let known_as_data = name.starts_with("nats-sinks-") || name == "nats-message-id";
    name.starts_with("nmqtt-") || (name.starts_with("nats-") && !known_as_data)
}

/// Shows names only: values can be secrets and never reach a log.
impl std::fmt::Debug for Headers {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.raw_block {
            Some(block) => write!(formatter, "{} unread bytes", block.len()),
            None => formatter
                .debug_list()
                .entries(self.lines.iter().map(|(name, _)| name))
                .finish(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_one_name_keep_their_order_and_case_is_kept() {
        let mut headers = Headers::new();
        headers.append("X-A", "1");
        headers.append("x-a", "2");
        headers.append("X-A", "3");
        assert_eq!(headers.get("X-A").map(AsRef::as_ref), Some(&b"1"[..]));
        let all: Vec<_> = headers.all_ignoring_case("X-a").cloned().collect();
        assert_eq!(all, ["1", "2", "3"]);
        assert_eq!(headers.total_bytes(), 12);
        assert_eq!(headers.remove_last("X-A").as_deref(), Some(&b"3"[..]));
        assert_eq!((headers.len(), headers.remove_last("X-B")), (2, None));
    }

    #[test]
    fn debug_shows_no_value() {
        let mut headers = Headers::new();
        headers.append("Authorization", "CANARY");
        assert!(!format!("{headers:?}").contains("CANARY"));
        let unread = Headers::unread(Bytes::from_static(b"CANARY"));
        assert_eq!(format!("{unread:?}"), "6 unread bytes");
        assert_eq!((unread.len(), unread.total_bytes()), (0, 6));
    }
}
