//! Keys: valid and invalid ones, where they are read, several at a time, and validity times.

use super::super::keys::{KeyFault, KeyRing};
use super::*;

fn text(bytes: &[u8]) -> Secret {
    Secret::new(STANDARD.encode(bytes))
}

fn opened(algorithm: Algorithm, source: SecretSource) -> Result<AuthenticityCheck, KeyRingError> {
    let key = KeySettings {
        key_id: "k1".into(),
        source,
        not_before: None,
        not_after: None,
    };
    let rules = vec![rule("orders.>", algorithm, vec![key], DEFAULT_FIELDS)];
    let settings = AuthenticitySettings {
        headers: AuthenticityHeaders::default(),
        rules,
        allow_unmatched: false,
    };
    AuthenticityCheck::open(
        Authenticity::Required(settings),
        &MetadataSettings::default(),
    )
}

fn key_error(algorithm: Algorithm, secret: Secret) -> Option<KeyError> {
    match opened(algorithm, SecretSource::Inline(secret)) {
        Ok(_) => None,
        Err(KeyRingError {
            source: KeyFault::NoKey { source, .. },
            ..
        }) => Some(source),
        Err(other) => panic!("{other}"),
    }
}

#[test]
fn keys_are_validated() {
    for (length, valid) in [
        (0, false),
        (31, false),
        (32, true),
        (64, true),
        (1024, true),
        (1025, false),
    ] {
        let error = (!valid).then_some(KeyError::HmacLength { bytes: length });
        assert_eq!(
            key_error(Algorithm::HmacSha256, text(&vec![0; length])),
            error
        );
        assert_eq!(
            SigningKey::parse(Algorithm::HmacSha256, &text(&vec![0; length])).err(),
            error
        );
    }
    for length in [0, 31, 33, 64] {
        let error = Some(KeyError::Ed25519Length { bytes: length });
        assert_eq!(key_error(Algorithm::Ed25519, text(&vec![0; length])), error);
        assert_eq!(
            SigningKey::parse(Algorithm::Ed25519, &text(&vec![0; length])).err(),
            error
        );
    }
    let mut identity = [0; 32];
    identity[0] = 1;
    // The neutral element, and the point of order 4 with y = 0.
    assert_eq!(
        key_error(Algorithm::Ed25519, text(&identity)),
        Some(KeyError::Weak)
    );
    assert_eq!(
        key_error(Algorithm::Ed25519, text(&[0; 32])),
        Some(KeyError::Weak)
    );
    let mut no_point = [0; 32];
    no_point[0] = 2;
    assert_eq!(
        key_error(Algorithm::Ed25519, text(&no_point)),
        Some(KeyError::NoPoint)
    );
}

#[test]
fn keys_are_strict_standard_base64() {
    let good = STANDARD.encode([0xFB_u8; 32]);
    for bad in [
        good.trim_end_matches('=').to_owned(),
        good.replace('+', "-").replace('/', "_"),
        format!("{good}x"),
        // The unused bits of the last character are not zero.
        good.replace("s=", "t="),
        "CANARY!".to_owned(),
    ] {
        assert_ne!(bad, good);
        for algorithm in BOTH {
            let error = key_error(algorithm, Secret::new(bad.clone()));
            assert_eq!(error, Some(KeyError::NotBase64), "{bad}");
        }
    }
}

#[test]
fn white_space_in_a_key_is_ignored() {
    let good = STANDARD.encode([0xFB_u8; 64]);
    let (first, second) = good.split_at(64);
    for text in [
        format!(" {good}\n\n"),
        format!("{first}\n{second}\n"),
        format!("{first}\r\n\t{second}\r\n"),
    ] {
        let key = SigningKey::parse(Algorithm::HmacSha256, &Secret::new(text.clone())).unwrap();
        assert_eq!(key.secret_text().expose(), good);
        assert_eq!(key_error(Algorithm::HmacSha256, Secret::new(text)), None);
    }
}

#[test]
fn errors_name_the_place_and_never_the_content() {
    /// The error with its causes.
    fn chain(error: &dyn std::error::Error) -> String {
        error.source().map_or_else(
            || error.to_string(),
            |source| format!("{error}: {}", chain(source)),
        )
    }
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("the-key");
    let error =
        chain(&opened(Algorithm::HmacSha256, SecretSource::File(path.clone())).unwrap_err());
    let start = "message_authenticity.rules[0] (orders.>): the key k1 cannot be used: ";
    assert!(
        error.starts_with(start) && error.contains("the-key"),
        "{error}"
    );
    std::fs::write(&path, "CANARY\n").unwrap();
    let error = opened(Algorithm::HmacSha256, SecretSource::File(path)).unwrap_err();
    let text = chain(&error);
    assert!(
        text.contains("the-key") && text.contains("jetsink keygen"),
        "{text}"
    );
    assert!(!format!("{error:?} {text}").contains("CANARY"));
}

#[test]
fn keys_never_show_themselves() {
    for algorithm in BOTH {
        let key = SigningKey::generate(algorithm).unwrap();
        let secret = key.secret_text();
        let check = open(vec![rule(
            ">",
            algorithm,
            vec![verifying(&key, "k1")],
            DEFAULT_FIELDS,
        )]);
        let shown = format!("{key:?} {check:?} {secret:?}");
        assert!(!shown.contains(secret.expose()));
        let bytes = STANDARD.decode(secret.expose()).unwrap();
        assert!(
            !shown.contains(format!("{:?}", &bytes[..4]).trim_matches(['[', ']'])),
            "{shown}"
        );
        let again = SigningKey::parse(algorithm, &secret).unwrap();
        assert_eq!(again.secret_text(), secret);
        assert_eq!(again.public_text(), key.public_text());
        assert_eq!(again.algorithm(), algorithm);
        assert_ne!(
            SigningKey::generate(algorithm).unwrap().secret_text(),
            secret
        );
    }
}

#[test]
fn two_keys_of_a_rule_overlap_and_have_distinct_ids() {
    for algorithm in BOTH {
        let (old, new) = (
            SigningKey::generate(algorithm).unwrap(),
            SigningKey::generate(algorithm).unwrap(),
        );
        let keys = vec![verifying(&old, "old"), verifying(&new, "new")];
        let check = open(vec![rule(">", algorithm, keys, DEFAULT_FIELDS)]);
        assert_eq!(check.key_ids(), ["old", "new"]);
        let message = Message::new("a", b"x");
        assert_eq!(
            reason(
                &check,
                &message.clone().signed_by(&old, "old", DEFAULT_FIELDS)
            ),
            None
        );
        assert_eq!(
            reason(
                &check,
                &message.clone().signed_by(&new, "new", DEFAULT_FIELDS)
            ),
            None
        );
        // The signature covers the key id, and the id selects the key.
        let crossed = message.clone().signed_by(&old, "new", DEFAULT_FIELDS);
        assert_eq!(reason(&check, &crossed), Some(ReasonCode::SignatureInvalid));
        let other = message.signed_by(&old, "other", DEFAULT_FIELDS);
        assert_eq!(reason(&check, &other), Some(ReasonCode::KeyIdMismatch));
    }
    let key = key(Algorithm::HmacSha256);
    let twice = vec![verifying(&key, "k1"), verifying(&key, "k1")];
    let settings = AuthenticitySettings {
        headers: AuthenticityHeaders::default(),
        rules: vec![
            exempt("a"),
            rule(">", Algorithm::HmacSha256, twice, DEFAULT_FIELDS),
        ],
        allow_unmatched: false,
    };
    let error = AuthenticityCheck::open(
        Authenticity::Required(settings),
        &MetadataSettings::default(),
    );
    assert!(matches!(
        error,
        Err(KeyRingError {
            rule: 1,
            source: KeyFault::IdTwice,
            ..
        })
    ));
}

#[test]
fn a_key_outside_its_window_counts_as_not_there() {
    let key = key(Algorithm::HmacSha256);
    let window = |first: Option<i64>, last: Option<i64>| {
        let settings = KeySettings {
            not_before: first.map(Timestamp),
            not_after: last.map(Timestamp),
            ..verifying(&key, "k1")
        };
        open(vec![rule(
            ">",
            Algorithm::HmacSha256,
            vec![settings],
            DEFAULT_FIELDS,
        )])
    };
    let message = Message::new("a", b"x").signed_by(&key, "k1", DEFAULT_FIELDS);
    let outside = Some(ReasonCode::KeyIdMismatch);
    for (first, last, expected) in [
        (None, None, None),
        (Some(1_000), Some(1_000), None),
        (Some(1_001), None, outside),
        (None, Some(999), outside),
        (Some(999), Some(1_001), None),
    ] {
        assert_eq!(
            reason(&window(first, last), &message),
            expected,
            "{first:?} {last:?}"
        );
    }
}

/// Whether the Ed25519 key of the tests accepts this signature of the bytes `message`.
fn accepts(signature: &str) -> bool {
    let keys = vec![verifying(&key(Algorithm::Ed25519), "k1")];
    let rules = vec![rule(">", Algorithm::Ed25519, keys, DEFAULT_FIELDS)];
    let settings = AuthenticitySettings {
        headers: AuthenticityHeaders::default(),
        rules,
        allow_unmatched: false,
    };
    let ring = KeyRing::read(&settings).unwrap();
    ring.get(0, "k1", Timestamp(0))
        .unwrap()
        .verifies(b"message", &STANDARD.decode(signature).unwrap())
}

#[test]
fn a_signature_whose_r_has_small_order_is_refused() {
    use ed25519_dalek::{Signature, Verifier as _};
    // R is the neutral element and S = k·a, so the equation holds.
    let weak =
        "AQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAADUxTIxMf+Wg8+z0wGXx4bJBD8QUtbC1Sk/Gdbza5ERBA==";
    let signature = Signature::from_slice(&STANDARD.decode(weak).unwrap()).unwrap();
    let public = ed25519_dalek::SigningKey::from_bytes(&[7; 32]).verifying_key();
    assert!(
        public.verify(b"message", &signature).is_ok(),
        "a check that is not strict accepts it"
    );
    assert!(!accepts(weak));
}

#[test]
fn an_s_beyond_the_group_order_is_refused() {
    let good =
        "nkatCVJCSGq2iwtmZK3gkJyY4C3gGdmIEMRI1+WNQxnIrpQaR09u9k6p3SIQbFxSGW5HKPmjRkc3u6yE3y+rCg==";
    // The order of the group is added to S. A library that reduces S accepts it.
    let beyond =
        "nkatCVJCSGq2iwtmZK3gkJyY4C3gGdmIEMRI1+WNQxm1gop3YbKATiVG1cXuZTtnGW5HKPmjRkc3u6yE3y+rGg==";
    assert!(accepts(good));
    assert!(!accepts(beyond));
}
