//! The text of a failure, which keeps its cause however often it is reworded.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use super::KnownCause;

/// What has happened, in words for an operator: no payload, no header value, no secret. It is made
/// from a `String` or a `&str`, and reads like one.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Detail {
    text: Arc<str>,
    cause: Option<KnownCause>,
}

impl Detail {
    pub fn new(text: impl Into<Arc<str>>, cause: impl Into<Option<KnownCause>>) -> Self {
        Self {
            text: text.into(),
            cause: cause.into(),
        }
    }

    /// An error in the words of the system, a library or a server, with the cause that they name.
    pub fn foreign(error: impl fmt::Display) -> Self {
        let text = error.to_string();
        let cause = KnownCause::named_by(&text);
        Self::new(text, cause)
    }

    /// The failures of several servers in one line, with the most telling of their causes.
    pub fn join(details: &[Self]) -> Self {
        let texts: Vec<_> = details.iter().map(Self::as_str).collect();
        Self::new(
            texts.join("; "),
            details.iter().filter_map(Self::cause).min(),
        )
    }

    /// Another text for the same cause.
    pub fn reworded(&self, text: String) -> Self {
        Self::new(text, self.cause)
    }

    /// The text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    pub const fn cause(&self) -> Option<KnownCause> {
        self.cause
    }
}

impl<Text: Into<String>> From<Text> for Detail {
    fn from(text: Text) -> Self {
        Self::new(text.into(), None)
    }
}

impl Deref for Detail {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for Detail {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

impl fmt::Debug for Detail {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.text, formatter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_foreign_text_is_searched_and_its_cause_stays() {
        assert_eq!(Detail::from("connection refused").cause(), None);
        let refused = Detail::foreign("Connection refused (os error 111)");
        let joined = Detail::join(&["timed out".into(), refused.reworded("no".into())]);
        assert_eq!(
            joined,
            Detail::new("timed out; no", KnownCause::ConnectionRefused)
        );
    }
}
