//! Text that is cheap to copy and to cut.

use std::borrow::Cow;
use std::ops::{Deref, Range};
use std::rc::Rc;

/// A part of the message, of the expression, or of a text that the evaluation has made.
#[derive(Clone, Debug)]
pub(super) enum Text<'a> {
    Borrowed(&'a str),
    Shared(Rc<String>, Range<usize>),
}

impl Text<'_> {
    /// `part` must be a slice of this text.
    pub(super) fn part(&self, part: &str) -> Self {
        let start = part.as_ptr().addr().saturating_sub(self.as_ptr().addr());
        let end = start + part.len();
        match self {
            Self::Borrowed(text) => Self::Borrowed(text.get(start..end).unwrap_or_default()),
            Self::Shared(text, range) => {
                Self::Shared(Rc::clone(text), range.start + start..range.start + end)
            }
        }
    }

    /// As [`part`](Self::part), for a slice that decoding may have replaced by a new text.
    pub(super) fn decoded_part(&self, part: Cow<'_, str>) -> Self {
        match part {
            Cow::Borrowed(part) => self.part(part),
            Cow::Owned(text) => text.into(),
        }
    }
}

impl Deref for Text<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        match self {
            Self::Borrowed(text) => text,
            Self::Shared(text, range) => text.get(range.clone()).unwrap_or_default(),
        }
    }
}

impl From<String> for Text<'_> {
    fn from(text: String) -> Self {
        let range = 0..text.len();
        Self::Shared(Rc::new(text), range)
    }
}

impl<'a> From<Cow<'a, str>> for Text<'a> {
    fn from(text: Cow<'a, str>) -> Self {
        match text {
            Cow::Borrowed(text) => Self::Borrowed(text),
            Cow::Owned(text) => text.into(),
        }
    }
}
