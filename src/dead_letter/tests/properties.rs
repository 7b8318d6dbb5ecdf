//! Generated messages: every one fits into a dead letter, and comes back from it.

use super::*;

fn any_lines() -> impl Strategy<Value = Vec<(String, Vec<u8>)>> {
    let names = prop::sample::select(vec![
        "Nats-Expected-Stream",
        "nats-rollup",
        "Nats-TTL",
        "Nats-Msg-Id",
        "Nmqtt-Pub",
        "Jetsink-Reason",
        "X",
        "Ü",
    ]);
    let name = proptest::prop_oneof![names.prop_map(str::to_owned), "[!-9;-~]{1,40}"];
    let value = any::<Vec<u8>>().prop_map(|value| {
        value
            .into_iter()
            .filter(|byte| !matches!(byte, b'\r' | b'\n'))
            .collect()
    });
    let value = proptest::prop_oneof![8 => value, 1 => Just(b"1".to_vec())];
    let large = (1_usize..60_000).prop_map(|size| vec![b'"'; size]);
    prop::collection::vec((name, proptest::prop_oneof![9 => value, 1 => large]), 0..12)
}

proptest! {
    #[test]
    fn every_letter_fits_and_keeps_the_message(
        lines in any_lines(),
        subject in "\\PC{1,60}",
        detail in any::<String>(),
        payload_bytes in 0_usize..150_000,
        max_payload in 1_024_usize..100_000,
        source_keeps_body in any::<bool>(),
        json in any::<bool>(),
    ) {
        let payload: Vec<u8> = (0..payload_bytes).map(|index| (index % 251).to_le_bytes()[0]).collect();
        let mut envelope = envelope(payload.clone(), &[]);
        for (name, value) in &lines {
            envelope.headers.append(name.clone(), value.clone());
        }
        envelope.subject = subject;
        let settings = RecordSettings {
            format: if json { Format::Json } else { Format::Original }, ..RecordSettings::default()
        };
        let budget = SizeBudget { max_payload, source_keeps_body };
                let parts = match rendered(&envelope, &rejection(&detail), &settings, budget) {
            Ok(parts) => parts,
            Err(error) => {
                prop_assert!(!source_keeps_body || max_payload < 8_192, "{payload_bytes} {max_payload}");
                let at = |max_payload| {
                    rendered(&envelope, &rejection(&detail), &settings, SizeBudget { max_payload, ..budget })
                };
                prop_assert!(at(error.needed).is_ok() && at(error.needed - 1).is_err(), "{}", error);
                return Ok(());
            }
        };

        for part in &parts {
            prop_assert!(published_bytes(part) + "Nats-Expected-Stream: \r\n".len() + 255 <= max_payload);
            prop_assert!(published_bytes(part) - part.body.len() <= 65_535);
            for (name, value) in &part.headers {
                let ours = ["Jetsink-", "Nats-Sinks-"].iter().any(|own| name.starts_with(own));
                prop_assert!(ours || name == "Nats-Msg-Id", "{name}");
                prop_assert!(!value.chars().any(char::is_control) && value.trim() == value);
            }
            let mut names: Vec<_> = part.headers.iter().map(|(name, _)| name.to_ascii_lowercase()).collect();
            names.sort_unstable();
            names.dedup();
            prop_assert_eq!(names.len(), part.headers.len());
        }
        let letter = parse(&parts).unwrap();
        prop_assert_eq!(&letter.summary.subject, &envelope.subject);
        prop_assert_eq!((letter.summary.stream.as_deref(), letter.summary.stream_sequence), (Some("ORDERS"), Some(42)));
        prop_assert_eq!(letter.summary.reason.as_deref(), Some("payload_too_large"));
        if let Some(body) = &letter.body {
            prop_assert_eq!(body, &envelope.payload);
        }
        if let Some(headers) = &letter.headers {
            let sorted = |headers: &Headers| {
                let mut lines: Vec<_> =
                    headers.iter().map(|(name, value)| (name.to_owned(), value.clone())).collect();
                lines.sort_by(|one, other| one.0.cmp(&other.0));
                lines
            };
            prop_assert_eq!(sorted(headers), sorted(&envelope.headers));
        }
        let is_json = header(&parts[0], "Jetsink-Schema").is_none();
        if is_json {
            let record: Value = serde_json::from_slice(&parts[0].body).unwrap();
            prop_assert_eq!(record.to_string(), String::from_utf8(parts[0].body.to_vec()).unwrap());
            prop_assert_eq!(record["subject"].as_str(), Some(envelope.subject.as_str()));
            match record.get("payload_base64").and_then(Value::as_str) {
                Some(text) => prop_assert_eq!(STANDARD.decode(text).unwrap(), payload),
                None => prop_assert!(source_keeps_body),
            }
        } else {
            let (block, body) = recovered(&parts);
            if header(&parts[0], "Jetsink-Payload-Unavailable-Reason").is_none() {
                prop_assert_eq!(body, payload);
            } else {
                prop_assert!(source_keeps_body);
            }
            if header(&parts[0], "Jetsink-Headers-Unavailable-Reason").is_none() {
                prop_assert_eq!(wire_lines(&block), lines);
            } else {
                prop_assert!(source_keeps_body);
            }
        }
    }
}

proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(100))]
    #[test]
    fn whatever_a_server_takes_fits_into_a_letter(
        sign in prop::sample::select(vec!["x", "\u{1}", "\u{3000}", "\"", "ü"]),
        subject_bytes in 1_usize..=4_000,
        header_bytes in 0_usize..=65_000,
        payload_bytes in 0_usize..=1 << 20,
        max_payload in 1_usize << 16..=1 << 20,

        json in any::<bool>(),
    ) {
                // The limit of the server covers headers and body, but not the subject.
        let payload_bytes = payload_bytes.min(max_payload - header_bytes);
        let mut envelope = envelope(vec![0xA5; payload_bytes], &[("A", &vec![b'"'; header_bytes])]);

        envelope.subject = sign.repeat((subject_bytes / sign.len()).max(1));
        let settings = if json { RecordSettings::default() } else { original() };
        let budget = SizeBudget { max_payload, source_keeps_body: false };
        let parts = rendered(&envelope, &rejection("x"), &settings, budget).unwrap();
        for part in &parts {
            prop_assert!(published_bytes(part) + EXPECTED_STREAM_LINE <= max_payload);
        }
        let letter = parse(&parts).unwrap();
        prop_assert!(letter.summary.subject == envelope.subject);
        prop_assert!(letter.headers.as_ref() == Some(&envelope.headers));
        prop_assert!(letter.body.as_ref() == Some(&envelope.payload));
    }
}
