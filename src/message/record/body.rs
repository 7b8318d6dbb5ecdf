//! The body of a message as JSON, parsed when the first field path asks for it.

use std::borrow::Cow;
use std::cell::OnceCell;

use crate::base::json;

/// One body for many paths: it is validated once, and its fields are found in one pass.
pub(crate) struct JsonBody<'a> {
    bytes: &'a [u8],
    text: OnceCell<Option<&'a str>>,
    fields: OnceCell<Vec<(Cow<'a, str>, &'a str)>>,
}

impl<'a> JsonBody<'a> {
    pub(crate) const fn new(bytes: &'a [u8]) -> Self {
        Self {
            bytes,
            text: OnceCell::new(),
            fields: OnceCell::new(),
        }
    }

    /// The body without a leading byte order mark.
    pub(crate) fn skipping_byte_order_mark(bytes: &'a [u8]) -> Self {
        Self::new(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes))
    }

    /// The JSON text; `None` if the body is not strict JSON.
    pub(crate) fn text(&self) -> Option<&'a str> {
        *self.text.get_or_init(|| json::strict(self.bytes))
    }

    /// Why [`text`](Self::text) is `None`.
    pub(crate) fn why_not_json(&self) -> String {
        json::why_not_strict(self.bytes)
    }

    /// A field of the outermost object, as it is written.
    pub(super) fn field(&self, name: &str) -> Option<&'a str> {
        let fields = self
            .fields
            .get_or_init(|| self.text().and_then(json::fields).unwrap_or_default());
        let (_, value) = fields.iter().find(|(key, _)| key == name)?;
        Some(value)
    }
}
