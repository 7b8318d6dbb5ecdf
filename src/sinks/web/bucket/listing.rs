//! Removes the keys from a bucket listing that the object_store library cannot parse.
//!
//! Stores allow keys with `//`, `..` or control characters, but one such key makes the library fail
//! the whole listing. jetsink writes no such key, so it can ignore those objects.

use object_store::path::Path;

/// The XML elements of an entry and of its key: in S3 and Google Cloud Storage, and in Azure.
const ELEMENTS: [(&str, &str); 2] = [("Contents", "Key"), ("Blob", "Name")];

/// The XML of a listing without the entries that the library would reject.
pub(super) fn without_invalid_keys(listing: &str) -> String {
    ELEMENTS
        .iter()
        .fold(listing.to_owned(), |listing, (entry, key)| {
            filter(&listing, entry, key)
        })
}

/// Removes each `entry` element whose `key` element is invalid. A text search suffices: XML escapes
/// each `<` in a key, so no key can imitate a tag.
fn filter(mut rest: &str, entry: &str, key: &str) -> String {
    let (entry_start, entry_end) = (format!("<{entry}>"), format!("</{entry}>"));
    let (key_start, key_end) = (format!("<{key}>"), format!("</{key}>"));
    let mut kept = String::with_capacity(rest.len());
    while let Some((before, content, after)) = split_element(rest, &entry_start, &entry_end) {
        kept.push_str(before);
        if split_element(content, &key_start, &key_end).is_none_or(|(_, key, _)| is_valid(key)) {
            kept.extend([&entry_start, content, &entry_end]);
        }
        rest = after;
    }
    kept + rest
}

/// The text before the first element with these tags, its content, and the text after it.
fn split_element<'a>(text: &'a str, start: &str, end: &str) -> Option<(&'a str, &'a str, &'a str)> {
    let (before, rest) = text.split_once(start)?;
    let (content, after) = rest.split_once(end)?;
    Some((before, content, after))
}

/// Whether the library accepts a key. The key is still escaped for XML, so a control character can
/// appear as a character reference such as `&#1;` or `&#x1;`.
fn is_valid(key: &str) -> bool {
    let is_control = |reference: &str| {
        let number = reference.split(';').next().unwrap_or_default();
        let byte = number
            .strip_prefix('x')
            .map_or_else(|| number.parse(), |hex| u8::from_str_radix(hex, 16));
        byte.is_ok_and(|byte| byte.is_ascii_control())
    };
    Path::parse(key).is_ok() && !key.split("&#").skip(1).any(is_control)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_entries_with_invalid_keys_are_removed() {
        for (entry, name) in ELEMENTS {
            let listing = |keys: &[&str]| {
                let entries = keys
                    .iter()
                    .map(|key| format!("<{entry}><{name}>{key}</{name}><Size>1</Size></{entry}>"));
                format!(
                    "<List><Name>a//b</Name>{}<Next>c//d</Next></List>",
                    entries.collect::<String>()
                )
            };
            let all = [
                "a//b",
                "a/b",
                "a/../b",
                "it&#39;s/&amp;#1;",
                "a&#x1;",
                "a&#10;",
                "a\tb",
                "folder/",
            ];
            assert_eq!(
                without_invalid_keys(&listing(&all)),
                listing(&["a/b", "it&#39;s/&amp;#1;", "folder/"])
            );
        }
    }
}
