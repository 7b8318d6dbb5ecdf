//! Reading dead letters: those of jetsink, those of nats-sinks, and messages that are none.

use super::*;

#[test]
fn a_letter_is_read_back() {
    let envelope = envelope(vec![1; 65_500], &[("A", b"b"), ("A", b"\xff")]);
    let parts = rendered(&envelope, &rejection("x"), &original(), WORK_QUEUE).unwrap();
    let [first, second] = parts.clone().try_into().unwrap();
    for order in [parts, vec![second.clone(), first.clone()]] {
        let letter = parse(&order).unwrap();
        assert_eq!(letter.body.as_ref(), Some(&envelope.payload));
        assert_eq!(letter.headers.as_ref(), Some(&envelope.headers));
    }
    assert_eq!(
        parse(std::slice::from_ref(&first)),
        Err(ParseError::NotOneLetter)
    );
    assert_eq!(
        parse(&[first.clone(), first.clone()]),
        Err(ParseError::NotOneLetter)
    );
    assert_eq!(parse(&[]), Err(ParseError::NotOneLetter));
    let foreign = Part {
        headers: Vec::new(),
        body: "{}".into(),
    };
    assert_eq!(parse(&[foreign]), Err(ParseError::Malformed("the record")));
    let unwanted = RecordSettings {
        include_payload: false,
        include_headers: false,
        ..original()
    };
    for settings in [
        unwanted.clone(),
        RecordSettings {
            format: Format::Json,
            ..unwanted
        },
    ] {
        let parts = rendered(&envelope, &rejection("x"), &settings, WORK_QUEUE).unwrap();
        let letter = parse(&parts).unwrap();
        assert_eq!((letter.body, letter.headers), (None, None));
    }
}

#[test]
fn the_circumstances_are_read_back_from_each_form() {
    for (format, size) in [
        (Format::Json, 10),
        (Format::Original, 10),
        (Format::Json, 65_500),
    ] {
        for had_unclear_try in [false, true] {
            let letter = Letter {
                envelope: &envelope(vec![1; size], &[]),
                rejection: &rejection("x"),
                failed_at: Timestamp(1),
                sink: None,
            };
            let settings = RecordSettings {
                format,
                ..RecordSettings::default()
            };
            let circumstances = Circumstances {
                had_unclear_try,
                last_write_wins: !had_unclear_try,
                ..Circumstances::default()
            };
            let parts = render_with(&letter, None, circumstances, &settings, WORK_QUEUE).unwrap();
            let summary = parse(&parts).unwrap().summary;
            assert_eq!(
                (summary.had_unclear_try, summary.last_write_wins),
                (had_unclear_try, !had_unclear_try),
                "{format:?} {size}"
            );
        }
    }
}

#[test]
fn a_chain_of_parts_is_read_back() {
    let envelope = envelope(vec![1; 65_500], &[("A", b"b")]);
    let halves = rendered(&envelope, &rejection("x"), &original(), WORK_QUEUE).unwrap();
    let mut parts = chain(&halves, 5);
    assert_eq!(parts.len(), 5);
    let letter = parse(&parts).unwrap();
    assert_eq!(
        (letter.body, letter.headers),
        (Some(envelope.payload), Some(envelope.headers))
    );
    parts.swap(1, 3);
    assert!(parse(&parts).is_ok());
    parts.pop();
    assert_eq!(parse(&parts), Err(ParseError::NotOneLetter));
}

#[test]
fn headers_that_nobody_asked_for_are_not_taken_for_none() {
    for (format, size, count) in [
        (Format::Json, 10, 1),
        (Format::Original, 10, 1),
        // Too large for JSON, and for one message.
        (Format::Json, 60_000, 1),
        (Format::Json, 65_500, 2),
    ] {
        let settings = RecordSettings {
            format,
            include_headers: false,
            ..RecordSettings::default()
        };
        let message = envelope(vec![1; size], &[("A", b"b")]);
        let parts = rendered(&message, &rejection("x"), &settings, WORK_QUEUE).unwrap();
        assert_eq!(parts.len(), count, "{format:?} {size}");
        let letter = parse(&parts).unwrap();
        assert_eq!(letter.headers, None, "{format:?} {size}");
        assert_eq!(letter.body.as_ref(), Some(&message.payload));
    }
    let bare = rendered(
        &envelope("x", &[]),
        &rejection("x"),
        &original(),
        WORK_QUEUE,
    )
    .unwrap();
    assert_eq!(
        parse(&bare).unwrap().headers,
        Some(Headers::new()),
        "the message had no headers"
    );
}

#[test]
fn a_stored_letter_is_known_by_its_original_and_not_by_what_is_told_about_it() {
    for (size, settings, budget) in [
        (9, RecordSettings::default(), KEEPS),
        (9, original(), KEEPS),
        (70_000, original(), WORK_QUEUE),
    ] {
        let first = envelope(vec![b'x'; size], &[("A", b"1")]);
        let parts = rendered(&first, &rejection("too large"), &settings, budget).unwrap();
        let again = Envelope {
            delivery_count: 3,
            consumer_sequence: 60,
            ..first.clone()
        };
        let again = rendered(&again, &rejection("something else"), &settings, budget).unwrap();
        let others = [
            Envelope {
                payload: vec![b'y'; size].into(),
                ..first.clone()
            },
            Envelope {
                stream_sequence: 43,
                ..first.clone()
            },
            Envelope {
                subject: "orders.old".into(),
                ..first.clone()
            },
        ];
        let others =
            others.map(|other| rendered(&other, &rejection(""), &settings, budget).unwrap());
        for number in 0..parts.len() {
            assert!(carries_the_same(&parts, number, again[number].clone()));
            let is_told_apart =
                |other: &Vec<Part>| !carries_the_same(&parts, number, other[number].clone());
            assert!(others.iter().take(2).all(is_told_apart));
            // Only the first part shows a changed subject.
            assert!(number > 0 || is_told_apart(&others[2]));
            assert!(!carries_the_same(
                &parts,
                number,
                part(&Headers::new(), &"nothing".into())
            ));
        }
    }
}

#[test]
fn letters_that_come_back_again_and_again_do_not_grow() {
    for settings in [RecordSettings::default(), original()] {
        let mut envelope = envelope("hello", &[("A", b"b")]);
        let mut sizes = Vec::new();
        for _ in 0..50 {
            let letter = rendered(&envelope, &rejection("x"), &settings, KEEPS)
                .unwrap()
                .remove(0);
            sizes.push(published_bytes(&letter));
            envelope.headers = Headers::new();
            for (name, value) in letter.headers {
                envelope
                    .headers
                    .append(name.into_owned(), value.into_bytes());
            }
            envelope.payload = letter.body;
        }
        assert!(sizes.iter().all(|size| *size < 8_000), "{sizes:?}");
        assert_eq!(sizes[10..20], sizes[40..]);
    }
}

#[test]
fn a_forged_part_is_no_part_of_the_letter() {
    let envelope = envelope(vec![1; 65_500], &[("A", b"b")]);
    let mut parts = rendered(&envelope, &rejection("x"), &original(), WORK_QUEUE).unwrap();
    assert_eq!(
        header(&parts[0], "Jetsink-Next-Part-Sha256"),
        Some(&*sha256_hex(&parts[1].body))
    );
    parts[1].body = vec![2; parts[1].body.len()].into();
    assert_eq!(parse(&parts), Err(ParseError::NotOneLetter));
}

/// Anybody who can guess the id of a dead letter can publish another message under it first. The daemon must not take this
/// message for its own letter.
#[test]
fn a_part_that_leads_no_tool_to_the_others_is_another_one() {
    let long = envelope(vec![1; 65_500], &[("A", b"b")]);
    let halves = rendered(&long, &rejection("x"), &original(), WORK_QUEUE).unwrap();
    assert_eq!(halves.len(), 2);
    for parts in [chain(&halves, 3), halves] {
        for (number, part) in parts.iter().enumerate() {
            assert!(carries_the_same(&parts, number, part.clone()));
            let without = |name: &str| {
                let headers = part
                    .headers
                    .iter()
                    .filter(|(own, _)| own != name)
                    .cloned()
                    .collect();
                Part {
                    headers,
                    body: part.body.clone(),
                }
            };
            let mut lying = without("Jetsink-Next-Part-Sha256");
            lying
                .headers
                .push(("Jetsink-Next-Part-Sha256".into(), "0".repeat(64)));
            for other in [
                lying,
                without("Nats-Sinks-Original-Subject"),
                without("Jetsink-Consumer"),
            ] {
                assert!(!carries_the_same(&parts, number, other), "{number}");
            }
        }
    }
    let whole = rendered(
        &envelope("x", &[]),
        &rejection("x"),
        &RecordSettings::default(),
        KEEPS,
    )
    .unwrap();
    let text = String::from_utf8(whole[0].body.to_vec()).unwrap();
    let unreadable = text.replacen('{', r#"{"delivery_count":"x","#, 1).into();
    let unreadable = Part {
        body: unreadable,
        ..whole[0].clone()
    };
    assert!(
        !carries_the_same(&whole, 0, unreadable),
        "`dlq ls` would not recognise it as a dead letter"
    );
}

fn headers(lines: &[(&str, &str)]) -> Headers {
    let mut headers = Headers::new();
    for (name, value) in lines {
        headers.append(*name, (*value).to_owned());
    }
    headers
}

#[test]
fn a_letter_of_nats_sinks_tells_what_it_has() {
    let body = br#"{"subject":"a\u00fc","stream":"S","stream_sequence":7,"error_type":"X","headers":{"A":"b"},
        "payload":{"original_size_bytes":2},"payload_base64":"aGk=","timestamp":"2026-11-30T22:36:27+00:00"}"#;
    let summary = summarise(&Headers::new(), body).unwrap();
    assert_eq!(
        (summary.form, summary.subject.as_str()),
        (Form::NatsSinks, "aü")
    );
    assert_eq!(
        (summary.stream_sequence, summary.reason, summary.body_bytes),
        (Some(7), None, Some(2))
    );
    assert_eq!(
        summary.stored_at,
        Some(Timestamp(1_796_078_187_000_000_000))
    );
    let original = parse(&[part(&Headers::new(), &Bytes::from_static(body))]).unwrap();
    assert_eq!(
        (original.headers, original.body.as_deref()),
        (Some(headers(&[("A", "b")])), Some(&b"hi"[..]))
    );
}

#[test]
fn foreign_message_is_no_letter() {
    let with_schema =
        |schema: &str| format!(r#"{{"schema":"{schema}","subject":"a","payload":{{}}}}"#);
    assert!(summarise(&Headers::new(), with_schema(SCHEMA).as_bytes()).is_some());
    let other = with_schema("jetsink.dead_letter.v2");
    for body in [
        &b""[..],
        b"{}",
        b"[1]",
        b"hi",
        br#"{"subject":"a"}"#,
        b"{\"subject\":",
        other.as_bytes(),
    ] {
        assert!(summarise(&Headers::new(), body).is_none());
    }
    let no_subject = headers(&[("Jetsink-Schema", SCHEMA)]);
    assert!(summarise(&no_subject, b"").is_none());
    let third = headers(&[
        ("Jetsink-Part", "3/2"),
        ("Nats-Sinks-Original-Subject", "a"),
    ]);
    assert!(summarise(&third, b"").is_none());
}

#[test]
fn a_later_version_is_told_from_what_is_no_letter() {
    let v2 = "jetsink.dead_letter.v2";
    let json = Bytes::from(format!(
        r#"{{"schema":"{v2}","subject":{{"other":"shape"}}}}"#
    ));
    let in_headers = headers(&[("Jetsink-Schema", v2), ("Nats-Sinks-Original-Subject", "a")]);
    for (headers, body) in [(Headers::new(), json.clone()), (in_headers, Bytes::new())] {
        assert!(is_newer(&headers, &body) && summarise(&headers, &body).is_none());
        assert_eq!(parse(&[part(&headers, &body)]), Err(ParseError::Newer));
    }
    assert!(
        !is_newer(&headers(&[("Jetsink-Schema", SCHEMA)]), &json),
        "the payload is only the original's"
    );
    assert!(!is_newer(&Headers::new(), br#"{"schema":"shop.order.v2"}"#));
}

#[test]
fn headers_that_nobody_reads_are_marked() {
    let body = br#"{"schema":"jetsink.dead_letter.v1","subject":"a","payload":{},"headers_base64":"/w=="}"#;
    assert!(summarise(&Headers::new(), body).unwrap().headers_unread);
    let marked = [
        ("Jetsink-Schema", SCHEMA),
        ("Nats-Sinks-Original-Subject", "a"),
        ("Jetsink-Headers-Unread", "true"),
    ];
    assert!(summarise(&headers(&marked), b"").unwrap().headers_unread);
}

#[test]
fn a_summary_shows_nothing_of_the_message() {
    let body = br#"{"subject":"CANARY","error":"CANARY","message_id":"CANARY","payload":{}}"#;
    let summary = summarise(&Headers::new(), body).unwrap();
    assert!(!format!("{summary:?}").contains("CANARY"));
}
