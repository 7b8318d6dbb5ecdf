//! A recipe of the manual may cause only the warnings that its page announces.

use regex::Regex;

/// The lines of jetsink's log or standard error that are warnings.
pub fn warnings_in(output: &str) -> Vec<&str> {
    let warning = Regex::new(r#"(?i)(^|: |Z |^ *)warning[: ]|Z +WARN |"level":"WARN""#).unwrap();
    output
        .lines()
        .filter(|line| warning.is_match(line))
        .collect()
}

/// Fails unless the page announces each warning with a part of its text, as in: jetsink warns "finds no value".
#[track_caller]
pub fn assert_announced(output: &str, page: &str) {
    let page = page.replace('\n', " ");
    let announcement = Regex::new(r#"\bwarns?\b[^".]*"([^"]+)""#).unwrap();
    let announced: Vec<_> = announcement
        .captures_iter(&page)
        .map(|found| found.extract::<1>().1[0])
        .collect();
    let mut warnings = warnings_in(output);
    warnings.retain(|warning| !announced.iter().any(|words| warning.contains(words)));
    assert!(
        warnings.is_empty(),
        "the recipe does not announce: {warnings:#?}"
    );
}
