//! The field `_id` of documents from MongoDB, which the cluster refuses within a document.

use jetsink_base::json::{self, Members};

/// The JSON value within `{"$oid": …}`, which is how MongoDB's tools write an id. Any other value is
/// returned as it is.
pub(super) fn unwrapped(value: &str) -> &str {
    let mut members = Members::of(value);
    match (members.next(), members.next()) {
        (Some(only), None) if only.name().as_deref() == Some("$oid") => only.value,
        _ => value,
    }
}

/// Removes the field `_id` from the document at `lines[start..]` if it is the document's `key`, so
/// that nothing is lost.
pub(super) fn remove_if_key(key: &str, lines: &mut Vec<u8>, start: usize) {
    let document = lines.get(start..).unwrap_or_default();
    if memchr::memmem::find(document, b"\"_id\"").is_none() {
        return;
    }
    let mut members = Members::of(std::str::from_utf8(document).unwrap_or_default());
    let mut previous_end = None;
    while let Some(member) = members.next() {
        if member.name().as_deref() != Some("_id") {
            previous_end = Some(member.span.end);
            continue;
        }
        let value = unwrapped(member.value);
        if json::string(value).as_deref().unwrap_or(value) == key {
            // One of the commas beside the field goes with it.
            let removed = match members.next() {
                Some(next) => member.span.start..next.span.start,
                None => previous_end.unwrap_or(member.span.start)..member.span.end,
            };
            lines.drain(start + removed.start..start + removed.end);
        }
        return;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_id_that_is_the_key_leaves_the_document() {
        for (document, expected) in [
            (r#"{"_id":"7"}"#, "{}"),
            (r#"{"_id": 7, "a":1}"#, r#"{"a":1}"#),
            (r#"{"a":1,"_id":{"$oid":"7"}}"#, r#"{"a":1}"#),
            (r#"{"a":1,"_id":"7","b":2}"#, r#"{"a":1,"b":2}"#),
            (r#"{"_id":"8"}"#, r#"{"_id":"8"}"#),
            (r#"{"a":{"_id":"7"}}"#, r#"{"a":{"_id":"7"}}"#),
        ] {
            let mut lines = format!("action\n{document}\n").into_bytes();
            remove_if_key("7", &mut lines, "action\n".len());
            assert_eq!(lines, format!("action\n{expected}\n").as_bytes());
        }
    }
}
