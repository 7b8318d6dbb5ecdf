//! Normalizes the text values of message metadata, such as the priority and the list of labels.

use std::collections::HashSet;

/// The trimmed text; `None` where it is blank.
pub(super) fn text(text: &str) -> Option<String> {
    let text = text.trim();
    (!text.is_empty()).then(|| text.to_owned())
}

/// The trimmed texts in their order, without blanks and duplicates.
pub(super) fn unique<'a>(texts: impl Iterator<Item = &'a str>) -> Vec<String> {
    // A set, since a message can have thousands of labels.
    let mut seen = HashSet::new();
    let kept = texts
        .map(str::trim)
        .filter(|text| !text.is_empty() && seen.insert(*text));
    kept.map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_trimmed_and_unique() {
        let labels = |value: &str| unique(value.split(';'));
        assert_eq!(labels(" a;b ;; a ;\tc;"), ["a", "b", "c"]);
        assert!(labels(" ; ").is_empty());
        assert_eq!(text(" a b\t"), Some("a b".to_owned()));
        assert_eq!(text(" \t"), None);
    }
}
