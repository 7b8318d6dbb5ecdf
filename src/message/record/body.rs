//! The body of a message as JSON: validated when something first asks, and indexed when a field
//! path first needs a field.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::sync::OnceLock;

use jetsink_base::json::{self, Members};
use jetsink_base::position::Position;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The index lives as long as its message and is in no byte budget. This keeps it within 1 KiB.
const MAX_INDEXED_FIELDS: usize = 64;

/// Room for the fields of usual bodies, so that one allocation is enough.
const USUAL_FIELDS: usize = 16;

/// What is known about one body. It describes the bytes after a leading byte order mark, so one
/// parse serves the readers that skip the mark and those that do not.
#[derive(Clone, Default)]
pub(super) struct ParseCache {
    is_json: OnceLock<bool>,
    /// The top-level fields; `None` if there are too many, or a key has an escape.
    index: OnceLock<Option<Vec<IndexedField>>>,
}

impl ParseCache {
    /// For a body that is known to be strict JSON.
    pub(super) fn of_json() -> Self {
        Self {
            is_json: OnceLock::from(true),
            index: OnceLock::new(),
        }
    }
}

#[derive(Clone, Copy)]
struct IndexedField {
    key: Span,
    value: Span,
}

/// Byte offsets into the body.
#[derive(Clone, Copy)]
struct Span {
    start: u32,
    end: u32,
}

/// A view of a body and its [`ParseCache`]. A body with a byte order mark is not JSON, unless the
/// view [skips the mark](Self::skipping_byte_order_mark).
pub struct JsonBody<'a> {
    bytes: &'a [u8],
    cache: Cow<'a, ParseCache>,
    /// Stands in for the index of an object that has none, so that many paths scan it only once.
    scanned: OnceCell<Vec<(Cow<'a, str>, &'a str)>>,
}

impl<'a> JsonBody<'a> {
    /// A body that belongs to no [`Record`](super::Record). What the view learns ends with it.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self::with_validity(bytes, None)
    }

    /// As [`new`](Self::new), for a copy of a body. `is_json` is the [`validity`](Self::validity)
    /// of a view of the original that skips the byte order mark.
    pub fn with_validity(bytes: &'a [u8], is_json: Option<bool>) -> Self {
        let cache = ParseCache {
            is_json: is_json.map_or_else(OnceLock::new, OnceLock::from),
            index: OnceLock::new(),
        };
        Self {
            bytes,
            cache: Cow::Owned(cache),
            scanned: OnceCell::new(),
        }
    }

    /// `cache` must only ever be used with these bytes.
    pub(super) const fn cached(bytes: &'a [u8], cache: &'a ParseCache) -> Self {
        Self {
            bytes,
            cache: Cow::Borrowed(cache),
            scanned: OnceCell::new(),
        }
    }

    /// The body without a leading byte order mark. Call it once: a second mark is not skipped.
    pub fn skipping_byte_order_mark(self) -> Self {
        let unmarked = self.bytes.strip_prefix(BYTE_ORDER_MARK);
        Self {
            bytes: unmarked.unwrap_or(self.bytes),
            ..self
        }
    }

    pub const fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Whether the body is strict JSON, if that is known without parsing it.
    pub fn validity(&self) -> Option<bool> {
        if self.bytes.starts_with(BYTE_ORDER_MARK) {
            return Some(false);
        }
        self.cache.is_json.get().copied()
    }

    /// Whether the body is strict JSON.
    pub fn is_json(&self) -> bool {
        self.validity().unwrap_or_else(|| self.parse().is_some())
    }

    /// The JSON text without the white space around it; `None` if the body is not strict JSON.
    pub fn text(&self) -> Option<&'a str> {
        match self.validity() {
            // Safe code cannot remember that bytes are UTF-8. Checking is cheap beside parsing.
            Some(true) => simdutf8::basic::from_utf8(self.bytes.trim_ascii()).ok(),
            Some(false) => None,
            None => self.parse(),
        }
    }

    /// Why [`text`](Self::text) is `None`.
    pub fn why_not_json(&self) -> String {
        json::why_not_strict(self.bytes)
    }

    /// Where the body stops being JSON.
    pub fn fault_position(&self) -> Option<Position> {
        json::fault_offset(self.bytes).map(Position::Byte)
    }

    /// A field of the outermost object, as it is written.
    pub(super) fn field(&self, name: &str) -> Option<&'a str> {
        if !self.is_json() {
            return None;
        }
        let Some(index) = self.cache.index.get_or_init(|| self.build_index()) else {
            let (_, value) = self.scan().iter().find(|(key, _)| key == name)?;
            return Some(value);
        };
        let has_name = |field: &&IndexedField| field.key.of(self.bytes) == Some(name.as_bytes());
        let field = index.iter().find(has_name)?;
        std::str::from_utf8(field.value.of(self.bytes)?).ok()
    }

    fn parse(&self) -> Option<&'a str> {
        let text = json::strict(self.bytes);
        self.cache.is_json.get_or_init(|| text.is_some());
        text
    }

    fn scan(&self) -> &[(Cow<'a, str>, &'a str)] {
        self.scanned
            .get_or_init(|| self.text().and_then(json::fields).unwrap_or_default())
    }

    fn build_index(&self) -> Option<Vec<IndexedField>> {
        let object = self.text().filter(|text| text.starts_with('{'));
        let mut index = Vec::with_capacity(USUAL_FIELDS);
        for field in Members::of(object.unwrap_or_default()) {
            // A key with an escape is not in the body as it reads.
            let Cow::Borrowed(key) = field.name()? else {
                return None;
            };
            if index.len() == MAX_INDEXED_FIELDS {
                return None;
            }
            index.push(IndexedField {
                key: Span::locate(key, self.bytes)?,
                value: Span::locate(field.value, self.bytes)?,
            });
        }
        Some(index)
    }
}

impl Span {
    /// Where `part`, a slice of `body`, lies in it.
    fn locate(part: &str, body: &[u8]) -> Option<Self> {
        let start = part.as_ptr().addr().checked_sub(body.as_ptr().addr())?;
        Some(Self {
            start: u32::try_from(start).ok()?,
            end: u32::try_from(start + part.len()).ok()?,
        })
    }

    fn of(self, body: &[u8]) -> Option<&[u8]> {
        let start = usize::try_from(self.start).ok()?;
        let end = usize::try_from(self.end).ok()?;
        body.get(start..end)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop, prop_assert_eq, proptest};

    use super::*;

    fn object(fields: usize) -> String {
        let fields: Vec<_> = (0..fields).map(|n| format!("\"k{n}\":{n}")).collect();
        format!("{{{}}}", fields.join(","))
    }

    #[test]
    fn one_parse_serves_views_with_and_without_the_byte_order_mark() {
        let bytes = "\u{feff} {\"a\": [1]}\n".as_bytes();
        let cache = ParseCache::default();
        let before = json::validations();
        for _ in 0..2 {
            let exact = JsonBody::cached(bytes, &cache);
            assert_eq!(exact.text(), None);
            assert_eq!(exact.field("a"), None);
            let skipping = exact.skipping_byte_order_mark();
            assert_eq!(skipping.text(), Some("{\"a\": [1]}"));
            assert_eq!(skipping.field("a"), Some("[1]"));
        }
        assert_eq!(json::validations() - before, 1);

        let twice = JsonBody::new("\u{feff}\u{feff}1".as_bytes());
        assert_eq!(twice.skipping_byte_order_mark().text(), None);
    }

    #[test]
    fn a_body_that_is_not_json_is_validated_once_too() {
        let cache = ParseCache::default();
        let before = json::validations();
        for _ in 0..2 {
            let body = JsonBody::cached(br#"{"a":1,"a":2}"#, &cache);
            assert_eq!(body.field("a"), None);
            assert_eq!(body.text(), None);
        }
        assert_eq!(json::validations() - before, 1);
    }

    #[test]
    fn only_few_plain_keys_are_indexed_and_all_are_found() {
        for (text, is_indexed) in [
            (object(MAX_INDEXED_FIELDS), true),
            (object(MAX_INDEXED_FIELDS + 1), false),
            (r#"{"k\u0037":7}"#.to_owned(), false),
        ] {
            let cache = ParseCache::default();
            for _ in 0..2 {
                let body = JsonBody::cached(text.as_bytes(), &cache);
                assert_eq!(body.field("k7"), Some("7"), "{text}");
                assert_eq!(body.field("k"), None, "{text}");
            }
            assert_eq!(cache.index.get().unwrap().is_some(), is_indexed, "{text}");
        }
    }

    proptest! {
        #[test]
        fn the_cache_agrees_with_a_fresh_parse(
            fields in prop::collection::vec(("[aé\"]{0,2}", "1|null|\"é\"|\\[ 2 \\]|\\{\"a\":3\\}"), 0..4),
            padding in "[ \n\u{c}]{0,2}",
        ) {
            let written: Vec<_> = fields.iter().map(|(key, value)| format!("{key:?} : {value}")).collect();
            let text = format!("{padding}{{{}}}{padding}", written.join(","));
            let strict = json::strict(text.as_bytes());
            let cache = ParseCache::default();
            for key in fields.iter().map(|(key, _)| key.as_str()).chain(["", "other"]) {
                let body = JsonBody::cached(text.as_bytes(), &cache);
                prop_assert_eq!(body.text(), strict);
                prop_assert_eq!(body.field(key), strict.and_then(|text| json::field(text, key)));
            }
        }
    }
}
