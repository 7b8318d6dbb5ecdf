//! Finds the credentials that are written into the body of a request, where some APIs want their key.

use std::sync::LazyLock;

use regex::Regex;

use super::{REDACTED, names_credential};

/// A shorter value also occurs in other places of a body.
const MIN_BYTES: usize = 4;
const NAME_ENDINGS: [&str; 4] = ["auth", "key", "pass", "pwd"];

/// `"name": "value"` or `name=value`, where the value has no placeholder.
static ENTRY: LazyLock<Option<Regex>> = LazyLock::new(|| {
    Regex::new(r#"([\w-]+)(?:\\?["']\s*:\s*\\?["']([^"'{}\\]+)|=([^=&"'{}\\\s]+))"#).ok()
});

/// The values with the name of a credential, and the words that look like tokens.
pub fn written_credentials(text: &str) -> Vec<String> {
    let entries = ENTRY.iter().flat_map(|entry| entry.captures_iter(text));
    let named = entries.filter_map(|entry| {
        let name = entry.get(1)?.as_str().to_ascii_lowercase();
        let is_secret =
            names_credential(&name) || NAME_ENDINGS.iter().any(|ending| name.ends_with(ending));
        let value = entry.get(2).or_else(|| entry.get(3))?.as_str();
        (is_secret && value.len() >= MIN_BYTES).then_some(value)
    });
    let words = text.split(|sign: char| !sign.is_ascii_alphanumeric());
    let tokens = words.filter(|word| is_token(word));
    named.chain(tokens).map(str::to_owned).collect()
}

/// Replaces each of the `credentials` in a text.
pub fn without_credentials(text: &str, credentials: &[String]) -> String {
    let hide = |text: String, credential: &String| text.replace(credential, REDACTED);
    credentials.iter().fold(text.to_owned(), hide)
}

fn is_token(word: &str) -> bool {
    const MIN_TOKEN_BYTES: usize = 20;
    word.len() >= MIN_TOKEN_BYTES
        && word.contains(|sign: char| sign.is_ascii_digit())
        && word.contains(|sign: char| sign.is_ascii_alphabetic())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_written_values_that_can_be_credentials_are_found() {
        for (text, expected) in [
            (
                r#"{"token": "open sesame", "text": "Hot"}"#,
                &["open sesame"][..],
            ),
            (r#"{'routing_key':'R0UT'}"#, &["R0UT"]),
            (r#""to=ops&password=hunter2&n={payload.n}""#, &["hunter2"]),
            (
                r#"{"user": "u7QiRzpo4DXghDmr9QzzfQ"}"#,
                &["u7QiRzpo4DXghDmr9QzzfQ"],
            ),
            (r#"{"token": payload.token, "key": "{payload.id}"}"#, &[]),
            ("payload.token==payload.internationalization", &[]),
        ] {
            assert_eq!(written_credentials(text), expected, "{text}");
        }
    }
}
