//! Reads environment variables as people set them. A template leaves an unused variable empty, and
//! `echo` adds a line break to a secret.

/// The value of a variable. `None` if it is unset or empty. Bytes that are not UTF-8 become U+FFFD,
/// so such a value fails where it is used, and no default takes its place.
pub fn read(name: &str) -> Option<String> {
    let value = std::env::var_os(name)?;
    let value = without_final_line_break(&value.to_string_lossy()).to_owned();
    (!value.is_empty()).then_some(value)
}

pub fn without_final_line_break(text: &str) -> &str {
    let text = text.strip_suffix('\n').unwrap_or(text);
    text.strip_suffix('\r').unwrap_or(text)
}
