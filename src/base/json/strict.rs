//! Strict JSON: payloads that a record can have unchanged.
//!
//! *Strict* means RFC 8259 and more: no key twice in one object (also not in two spellings), no half of a surrogate pair, no
//! number beyond the range of a double, no nesting deeper than [`MAX_DEPTH`]. Common readers refuse or misread these. One such
//! payload would make its whole line unreadable.

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use super::scan::is_surely_strict;

/// Deepest nesting of a payload. Common readers allow 127 levels, and a record adds one.
pub const MAX_DEPTH: usize = 126;

/// Room for the keys of usual payloads, so that one allocation is enough.
pub(super) const USUAL_KEYS: usize = 16;

#[cfg(feature = "testing")]
thread_local! {
    static VALIDATIONS: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// How often this thread has called [`strict`].
#[cfg(feature = "testing")]
pub fn validations() -> usize {
    VALIDATIONS.get()
}

/// The payload as text without the white space around it, if it is one strict JSON value.
#[must_use]
pub fn strict(payload: &[u8]) -> Option<&str> {
    #[cfg(feature = "testing")]
    VALIDATIONS.set(VALIDATIONS.get() + 1);
    let text = simdutf8::basic::from_utf8(payload).ok()?;
    if !is_surely_strict(text) {
        check(text).ok()?;
    }
    Some(text.trim_matches([' ', '\t', '\n', '\r']))
}

/// Checks that a text is one strict JSON value. The error names the place and quotes nothing.
pub(super) fn check(text: &str) -> serde_json::Result<()> {
    let mut keys = Vec::with_capacity(USUAL_KEYS);
    let mut json = serde_json::Deserializer::from_str(text);
    Strict {
        keys: &mut keys,
        depth: 0,
    }
    .deserialize(&mut json)?;
    json.end()
}

/// Reads a value and keeps nothing of it.
struct Strict<'keys, 'json> {
    /// Keys of the objects that are open.
    keys: &'keys mut Vec<Cow<'json, str>>,
    /// Objects and arrays around the value.
    depth: usize,
}

/// The name of a field; borrowed where it has no escapes.
#[derive(Deserialize)]
pub(super) struct Key<'json>(#[serde(borrow)] pub(super) Cow<'json, str>);

impl<'json> Strict<'_, 'json> {
    /// Notes that the value is an object or an array.
    fn open<E: Error>(&mut self) -> Result<(), E> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(E::custom(format_args!(
                "more than {MAX_DEPTH} levels of nesting"
            )));
        }
        Ok(())
    }

    fn inner(&mut self) -> Strict<'_, 'json> {
        Strict {
            keys: self.keys,
            depth: self.depth,
        }
    }
}

impl<'json> DeserializeSeed<'json> for Strict<'_, 'json> {
    type Value = ();

    fn deserialize<D: Deserializer<'json>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'json> Visitor<'json> for Strict<'_, 'json> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("strict JSON")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E>(self, _: &str) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'json>>(mut self, mut items: A) -> Result<(), A::Error> {
        self.open()?;
        while items.next_element_seed(self.inner())?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'json>>(mut self, mut fields: A) -> Result<(), A::Error> {
        self.open()?;
        let first = self.keys.len();
        while let Some(Key(key)) = fields.next_key()? {
            self.keys.push(key);
            fields.next_value_seed(self.inner())?;
        }
        if has_duplicate(self.keys.get_mut(first..).unwrap_or_default()) {
            return Err(A::Error::custom("an object has a key twice"));
        }
        self.keys.truncate(first);
        Ok(())
    }
}

/// Whether a key occurs twice. For a few keys, comparing all pairs is faster than sorting: most pairs differ in length.
pub(super) fn has_duplicate<Key: Ord>(keys: &mut [Key]) -> bool {
    if keys.len() <= USUAL_KEYS {
        return keys
            .iter()
            .enumerate()
            .any(|(index, key)| keys.iter().take(index).any(|earlier| earlier == key));
    }
    keys.sort_unstable();
    keys.windows(2).any(|pair| pair.first() == pair.last())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{Strategy, prop_assert_eq, proptest};

    use super::*;
    use crate::json::{Object, write_on_one_line};

    fn one_line(payload: &[u8]) -> Option<String> {
        strict(payload).map(|json| {
            let mut out = Vec::new();
            write_on_one_line(json, &mut out);
            String::from_utf8(out).unwrap()
        })
    }

    #[test]
    fn numbers_keep_their_spelling() {
        for text in [
            "18446744073709551615",
            "1e300",
            "-0",
            "1.10",
            "1E+2",
            &"9".repeat(50),
        ] {
            let payload = format!("{{\"n\":{text}}}");
            assert_eq!(one_line(payload.as_bytes()), Some(payload));
        }
        for text in [
            "01", "+1", "1.", ".5", "1e", "NaN", "Infinity", "-", "0x1", "1_0", "1e400",
        ] {
            assert_eq!(one_line(text.as_bytes()), None, "{text}");
        }
    }

    #[test]
    fn json_that_readers_refuse_is_not_strict() {
        for text in [
            "",
            " ",
            "{",
            "{}}",
            "[1,]",
            "{\"a\":1,}",
            "{a:1}",
            "'a'",
            "\"a",
            "\"\\x\"",
            "\"\t\"",
            "nul",
            "truee",
            "1 2",
            "\u{feff}1",
            "{\"a\":1,\"a\":2}",
            "{\"a\":1,\"\\u0061\":2}",
            "\"\\ud83d\"",
            "\"\\ude00\"",
            "\"\\ud83dx\"",
            "[}",
            "{\"a\" 1}",
            "{\"a\":{\"b\":1,\"b\":1}}",
        ] {
            assert_eq!(one_line(text.as_bytes()), None, "{text}");
        }
        assert_eq!(one_line(b"\"\xff\""), None);
        let many: Vec<_> = (0..50).map(|key| format!("\"k{key}\":0")).collect();
        let object = format!("{{{}}}", many.join(","));
        assert_eq!(one_line(object.as_bytes()), Some(object.clone()));
        assert_eq!(one_line(object.replace("k49", "k0").as_bytes()), None);
        assert!(one_line(b"{\"a\":{\"a\":1},\"b\":[{\"a\":1},{\"a\":1}]}").is_some());
        assert!(one_line(b"\"\\ud83d\\ude00\"").is_some());
    }

    #[test]
    fn depth_is_bounded() {
        for (depth, valid) in [
            (1, true),
            (MAX_DEPTH, true),
            (MAX_DEPTH + 1, false),
            (128, false),
            (200, false),
            (100_000, false),
        ] {
            let text = format!("{}{}", "[".repeat(depth), "]".repeat(depth));
            assert_eq!(one_line(text.as_bytes()).is_some(), valid, "{depth}");
        }
    }

    #[test]
    fn line_breaks_go_and_nothing_else_changes() {
        assert_eq!(one_line(b"\n{\r\n\"a\":\n1 }\n").unwrap(), "{  \"a\": 1 }");
        assert_eq!(
            one_line("\"\u{2028}\u{2029}\u{85}\u{e9}\"".as_bytes()).unwrap(),
            "\"\\u2028\\u2029\\u0085\u{e9}\""
        );
    }

    fn nearly_json() -> impl Strategy<Value = String> {
        proptest::collection::vec(
            proptest::sample::select(vec![
                "{",
                "}",
                "[",
                "]",
                ",",
                ":",
                "\"a\"",
                "\"b\"",
                "\"\\u0061\"",
                "1",
                "-0.5e3",
                "true",
                "null",
                " ",
                "\n",
                "{\"a\":1}",
                "[1,2]",
                "\"\\ud83d\"",
                "\"a\":",
                "\"b\":",
                "{\"a\":1,\"a\":2}",
            ]),
            0..12,
        )
        .prop_map(|parts| parts.concat())
    }

    proptest! {
        #[test]
        fn agrees_with_the_reader_of_documents(text in nearly_json()) {
            let document = format!("{{\"a\":{text}}}");
            let expected = Object::parse(document.as_bytes(), usize::MAX).is_ok();
            prop_assert_eq!(one_line(document.as_bytes()).is_some(), expected, "{}", document);
        }
    }
}
