//! Recognises secrets by their form.

/// The shortest text that counts as an nkey seed. A complete seed has 58 letters, but a large part of one must stay
/// secret too.
const MIN_SECRET_BYTES: usize = 40;

/// The usual headers that give access. No dead letter and no archive has them by default.
pub const ACCESS_HEADERS: [&str; 5] = [
    "Authorization",
    "Proxy-Authorization",
    "Cookie",
    "Set-Cookie",
    "X-Api-Key",
];

/// A header or parameter whose name contains one of these words counts as a credential.
const CREDENTIALS: [&str; 8] = [
    "authorization",
    "cookie",
    "api-key",
    "api_key",
    "apikey",
    "password",
    "secret",
    "token",
];

/// Whether a header or parameter of this name carries a credential.
pub fn names_credential(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    CREDENTIALS.iter().any(|word| name.contains(word))
}

/// What kind of secret a text is or contains. `None`: it does not look like one.
#[must_use]
pub fn kind_of(text: &str) -> Option<&'static str> {
    let mut words = text.split(|letter: char| !letter.is_ascii_alphanumeric());
    if words.any(is_seed) {
        Some("an nkey seed")
    } else if text.contains("-----BEGIN ") {
        Some("a key or credentials")
    } else if text.contains("data:") && text.contains(";base64") {
        Some("an embedded secret")
    } else if text.split_whitespace().any(is_jwt) {
        Some("a JWT")
    } else if text.split_whitespace().any(has_user_info) {
        Some("a URL with credentials")
    } else {
        None
    }
}

/// Base32 that begins with `S` and the letter of a role.
fn is_seed(word: &str) -> bool {
    let base32 = |letter: u8| letter.is_ascii_uppercase() || (b'2'..=b'7').contains(&letter);
    let mut letters = word.chars();
    word.len() >= MIN_SECRET_BYTES
        && letters.next() == Some('S')
        && letters.next().is_some_and(|role| "ACNOUX".contains(role))
        && word.bytes().all(base32)
}

/// A JWT has three parts between dots, and begins with `{"` in base64.
fn is_jwt(word: &str) -> bool {
    word.split_once("eyJ")
        .is_some_and(|(_, rest)| rest.matches('.').count() >= 2 && rest.len() >= MIN_SECRET_BYTES)
}

fn has_user_info(word: &str) -> bool {
    let authority = word
        .split_once("://")
        .and_then(|(_, rest)| rest.split(['/', '?', '#']).next());
    authority.is_some_and(|authority| authority.contains('@'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_known_by_their_form() {
        let seed = nkeys::KeyPair::new_user().seed().unwrap();
        let cut = seed.split_at(MIN_SECRET_BYTES).0;
        for text in [
            &*seed,
            cut,
            &format!("/etc/{seed}.nk"),
            "data:;base64,U1VB",
            "-----BEGIN USER NKEY SEED-----",
            "eyJ0eXAiOiJKV1QiLCJhbGciOiJlZDI1NTE5In0.eyJqdGkiOiJ4In0.c2ln",
            "nats://u:p@h:4222",
            "at nats://token@h",
        ] {
            assert!(kind_of(text).is_some(), "{text}");
        }
        for text in [
            "",
            "ORDERS",
            "SUPPLIERS",
            "orders.>",
            "/etc/jetsink/a@b",
            "https://a.b/c@d",
            "a@b.c",
        ] {
            assert_eq!(kind_of(text), None, "{text}");
        }
    }
}
