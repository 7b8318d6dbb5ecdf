//! Responses can repeat the URL or the headers of their request, as in `Cannot POST /hook/…`. Both
//! can be secret.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_base::secret::REDACTED;
use percent_encoding::percent_decode_str;
use reqwest::Url;
use reqwest::header::HeaderValue;

/// A path segment or query value of this length may be a token. Shorter ones are common words and numbers, which also occur in
/// useful explanations.
const MIN_TOKEN: usize = 10;

/// The text without the path and the query of the URL, and without their long parts.
pub(super) fn without_secrets_of(url: &Url, text: &str) -> String {
    let (path, query) = (
        url.path().trim_end_matches('/'),
        url.query().unwrap_or_default(),
    );
    let values = query
        .split('&')
        .map(|pair| pair.split_once('=').map_or(pair, |(_, value)| value));
    let tokens = path
        .split('/')
        .chain(values)
        .filter(|part| part.len() >= MIN_TOKEN);
    let mut text = text.to_owned();
    for secret in [path, query].into_iter().chain(tokens) {
        if !secret.is_empty() {
            let decoded = percent_decode_str(secret).decode_utf8_lossy();
            text = text.replace(secret, REDACTED).replace(&*decoded, REDACTED);
        }
    }
    text
}

/// The text without the values of these headers. A response can escape their punctuation, so their
/// longer words are removed too.
pub(super) fn without_values<'a>(
    values: impl Iterator<Item = &'a HeaderValue>,
    text: &str,
) -> String {
    const MIN_WORD: usize = 4;
    let mut secrets = Vec::new();
    for value in values {
        let value = String::from_utf8_lossy(value.as_bytes());
        let basic = value
            .strip_prefix("Basic ")
            .and_then(|encoded| STANDARD.decode(encoded).ok());
        let value = format!(
            "{value} {}",
            String::from_utf8_lossy(&basic.unwrap_or_default())
        );
        let parts = value.split([' ', ':']).filter(|part| !part.is_empty());
        let words = value.split(|character: char| !character.is_ascii_alphanumeric());
        secrets.extend(
            parts
                .chain(words.filter(|word| word.len() >= MIN_WORD))
                .map(regex::escape),
        );
    }
    if secrets.is_empty() {
        return text.to_owned();
    }
    secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
    let pattern = regex::Regex::new(&secrets.join("|"));
    pattern.map_or_else(
        |_| REDACTED.to_owned(),
        |pattern| pattern.replace_all(text, REDACTED).into_owned(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_values_go_also_if_they_are_escaped_or_decoded() {
        let values =
            ["Bearer CANARY/SECOND", "Basic YWRhOmh1bnRlcjI="].map(HeaderValue::from_static);
        assert_eq!(
            without_values(
                values.iter(),
                r"CANARY/SECOND or CANARY\/SECOND has expired; wrong password hunter2"
            ),
            r"[redacted] or [redacted]\/[redacted] has expired; wrong password [redacted]"
        );
    }

    #[test]
    fn an_explanation_stays_and_the_url_goes() {
        let url =
            Url::parse("https://h/orders/hunter2%2Bhunter2?key=abc&sig=CANARY-CANARY").unwrap();
        for (text, shown) in [
            (
                "Cannot POST /orders/hunter2%2Bhunter2?key=abc&sig=CANARY-CANARY",
                "Cannot POST [redacted]?[redacted]",
            ),
            (
                r#"{"path":"\/orders\/hunter2+hunter2"}"#,
                r#"{"path":"\/orders\/[redacted]"}"#,
            ),
            ("CANARY-CANARY has expired", "[redacted] has expired"),
            ("orders need a currency", "orders need a currency"),
        ] {
            assert_eq!(without_secrets_of(&url, text), shown);
        }
        assert_eq!(
            without_secrets_of(&Url::parse("https://h").unwrap(), "a/b"),
            "a/b"
        );
    }
}
