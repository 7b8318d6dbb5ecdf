use jetsink_dead_letter::Summary;
use jetsink_message::envelope::{Identity, ORIGIN_HEADERS, ORIGINAL_ID_HEADER};

use super::*;

const LETTER: CopyContext<'_> = CopyContext {
    stream: "DLQ",
    sequence: 7,
    stored_at: Timestamp(9),
    origin: None,
    request_key: None,
    now: Timestamp(10),
    max_payload: 1024,
};

fn options() -> PublishOptions {
    PublishOptions::default()
}

fn original(lines: &[(&str, &str)], body: usize) -> OperationMessage {
    let mut headers = Headers::new();
    for (name, value) in lines {
        headers.append(*name, (*value).to_owned());
    }
    OperationMessage {
        subject: "orders.new".into(),
        headers,
        payload: vec![b'x'; body].into(),
        stored_at: Timestamp(0),
        stream_sequence: 1,
    }
}

fn lines(message: &OperationMessage) -> Vec<(String, String)> {
    let lines = message.headers.iter();
    lines
        .map(|(name, value)| (name.to_owned(), String::from_utf8_lossy(value).into_owned()))
        .collect()
}

fn expected(lines: &[(&str, &str)]) -> Vec<(String, String)> {
    lines
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect()
}

#[test]
fn headers_come_back_and_commands_do_not() {
    let received = [
        ("Tenant", "a"),
        ("Tenant", "b"),
        ("Nats-Sinks-Priority", "high"),
        ("Nats-Msg-Id", "order-17"),
        ("Nats-Expected-Stream", "S"),
        ("nats-Trace-Dest", "t"),
        ("Nmqtt-Pub", "1"),
    ];
    let message = rebuild(original(&received, 10), LETTER, &options()).unwrap();
    let wanted = [
        ("Tenant", "a"),
        ("Tenant", "b"),
        ("Nats-Sinks-Priority", "high"),
        ("Jetsink-Original-nats-msg-id", "order-17"),
        ("Jetsink-Original-nats-trace-dest", "t"),
        ("Jetsink-Original-nmqtt-pub", "1"),
        ("Nats-Msg-Id", "jetsink.redrive.DLQ.7.9.1"),
        ("Jetsink-Redrive-Count", "1"),
    ];
    assert_eq!(lines(&message), expected(&wanted));
    assert_eq!(message.subject, "orders.new");
}

#[test]
fn a_second_redrive_counts_on_and_has_another_id() {
    let received = [
        ("Jetsink-Original-Nats-Msg-Id", "order-17"),
        ("Nats-Msg-Id", "jetsink.redrive.DLQ.3.1.1"),
        (COUNT_HEADER, "1"),
    ];
    let message = rebuild(original(&received, 10), LETTER, &options()).unwrap();
    let wanted = [
        ("Jetsink-Original-Nats-Msg-Id", "order-17"),
        ("Nats-Msg-Id", "jetsink.redrive.DLQ.7.9.2"),
        (COUNT_HEADER, "2"),
    ];
    assert_eq!(lines(&message), expected(&wanted));
    let kept = PublishOptions {
        keep_message_id: true,
        ..options()
    };
    let message = rebuild(original(&received, 10), LETTER, &kept).unwrap();
    assert_eq!(
        message.headers.get(MESSAGE_ID).map(AsRef::as_ref),
        Some(&b"order-17"[..])
    );
}

#[test]
fn the_first_place_of_the_original_stays_known() {
    let origin = |stream, sequence| {
        Some(Origin {
            stream,
            sequence,
            stored_at: Timestamp(1),
        })
    };
    let first = rebuild(
        original(&[], 10),
        CopyContext {
            origin: origin("A", 3),
            ..LETTER
        },
        &options(),
    )
    .unwrap();
    assert_eq!(Origin::of(&first.headers), origin("A", 3));
    let again = OperationMessage {
        headers: first.headers,
        ..original(&[], 10)
    };
    let second = rebuild(
        again,
        CopyContext {
            origin: origin("A", 9),
            ..LETTER
        },
        &options(),
    )
    .unwrap();
    assert_eq!(Origin::of(&second.headers), origin("A", 3));
    assert_eq!(
        second.headers.all_ignoring_case(ORIGIN_HEADERS[0]).count(),
        1
    );
}

#[test]
fn the_letters_of_one_original_have_one_id_for_each_kind_of_copy() {
    let id = |letter: u64, subject: &str, without_headers: bool| {
        let origin = Origin {
            stream: "A",
            sequence: 3,
            stored_at: Timestamp(1),
        };
        let letter = CopyContext {
            sequence: letter,
            origin: Some(origin),
            ..LETTER
        };
        copy_id(
            letter,
            1,
            subject,
            &PublishOptions {
                without_headers,
                ..options()
            },
        )
    };
    assert_eq!(
        id(7, "a", false),
        "jetsink.redrive.A.3.1.1.ca978112ca1bbdca"
    );
    assert_eq!(id(8, "a", false), id(7, "a", false));
    assert_ne!(id(7, "b", false), id(7, "a", false));
    assert_ne!(id(7, "a", true), id(7, "a", false));
}

#[test]
fn a_copy_has_only_its_own_request_key_and_only_if_that_fits() {
    let key = RequestKey::Kept(Identity {
        sequence: 3,
        stored_at: Timestamp(1),
    });
    let letter = CopyContext {
        origin: Some(Origin {
            stream: "A",
            sequence: 3,
            stored_at: Timestamp(1),
        }),
        request_key: Some(key),
        ..LETTER
    };
    let forged = || original(&[(REQUEST_KEY_HEADER, "forged")], 10);
    let copy = rebuild(forged(), letter, &options()).unwrap();
    assert_eq!(RequestKey::read(&copy.headers, "A"), Some(key));
    let tight = CopyContext {
        max_payload: copy.wire_bytes() - 1,
        ..letter
    };
    let smaller = rebuild(forged(), tight, &options()).unwrap();
    assert_eq!(smaller.headers.get(REQUEST_KEY_HEADER), None);
    assert_eq!(Origin::of(&smaller.headers), letter.origin);
}

#[test]
fn a_letter_of_an_earlier_release_keeps_the_key_unless_its_rejection_was_clear() {
    for (stage, is_kept) in [("delivery", true), ("sink", false), ("policy", false)] {
        let letter = Summary {
            stream: Some("A".into()),
            stream_sequence: Some(3),
            stored_at: Some(Timestamp(1)),
            consumer: Some("hook".into()),
            stage: Some(stage.into()),
            ..Summary::default()
        };
        let key = request_key(&letter, &Headers::new(), false).unwrap();
        assert_eq!(key.kept_for("hook").is_some(), is_kept, "{stage}");
    }
}

#[test]
fn a_schedule_is_not_ended_by_its_own_body() {
    let schedule = || original(&[("Nats-Schedule", "@every 2s")], 10);
    let body = PublishOptions {
        without_headers: true,
        ..options()
    };
    assert!(
        rebuild(schedule(), LETTER, &options()).is_err()
            && rebuild(schedule(), LETTER, &body).is_err()
    );
    let elsewhere = PublishOptions {
        to: Some("repair".into()),
        ..body
    };
    assert!(
        rebuild(schedule(), LETTER, &elsewhere)
            .unwrap()
            .headers
            .get("Nats-Schedule")
            .is_none()
    );
}

/// What the daemon takes for the message id is the same before and after, however often the
/// message is redriven.
#[test]
fn the_message_id_stays_that_of_the_original() {
    let id_of = |headers: &Headers| {
        let mut envelope = jetsink_message::envelope::builder::envelope(1).build();
        envelope.headers = headers.clone();
        envelope.message_id().map(str::to_owned)
    };
    for received in [
        &[("Nats-Msg-Id", "order-17")][..],
        &[("nats-msg-id", "order-17")],
        &[("Nats-Msg-Id", " "), ("Nats-Message-Id", "order-17")],
        &[("message-id", "order-17")],
        &[("Tenant", "a")],
        &[
            ("Nats-Msg-Id", "order-17"),
            ("Jetsink-Original-nats-msg-id", "no id of this message"),
        ],
        &[("Jetsink-Original-nats-msg-id", "no id of this message")],
    ] {
        let before = original(received, 10);
        let expected = id_of(&before.headers);
        let keep = PublishOptions {
            keep_message_id: true,
            ..options()
        };
        for runs in [
            [options(), options()],
            [keep.clone(), options()],
            [options(), keep],
        ] {
            let mut next = before.clone();
            for options in runs {
                let message = rebuild(next.clone(), LETTER, &options).unwrap();
                assert_eq!(
                    id_of(&message.headers),
                    expected,
                    "{received:?} {options:?}"
                );
                assert!(
                    message
                        .headers
                        .all_ignoring_case(ORIGINAL_ID_HEADER)
                        .count()
                        <= 1
                );
                next.headers = message.headers;
            }
        }
    }
}

#[test]
fn id_that_old_servers_miss_is_recognized() {
    let hides = |name: &str, value: &str| {
        rebuild(original(&[(name, value)], 10), LETTER, &options())
            .unwrap()
            .hides_id()
    };
    assert!(!hides("Nats-Msg-Id", "a") && !hides("Tenant", "a"));
    assert!(hides("X", "Nats-Msg-Id: a") && hides("X-Nats-Msg-Id", "a"));
}

#[test]
fn unsendable_letter_stays() {
    let too_often = rebuild(original(&[(COUNT_HEADER, "3")], 10), LETTER, &options()).unwrap_err();
    assert!(
        too_often.0.contains("3 times already; --max-redrives 4"),
        "{too_often}"
    );
    // A publisher can write any number.
    let forged = || original(&[(COUNT_HEADER, "4294967295")], 10);
    let most = PublishOptions {
        max_redrives: 4_294_967_296,
        ..options()
    };
    assert!(
        rebuild(forged(), LETTER, &options()).is_err() && rebuild(forged(), LETTER, &most).is_ok()
    );
    let mut spaced = original(&[], 10);
    spaced.subject = "a b\r\nPUB c 1".into();
    assert!(rebuild(spaced.clone(), LETTER, &options()).is_err());
    let kept = [
        "$JS.API.STREAM.PURGE.S",
        "$JS.hub.API.STREAM.DELETE.S",
        "$SYS.REQ.SERVER.PING",
        "$O.b.C.part",
    ];
    for service in kept {
        let mut forged = original(&[], 10);
        forged.subject = service.into();
        assert!(rebuild(forged, LETTER, &options()).is_err(), "{service}");
    }
    let elsewhere = PublishOptions {
        to: Some("repair".into()),
        ..options()
    };
    assert_eq!(
        rebuild(spaced, LETTER, &elsewhere).unwrap().subject,
        "repair"
    );
}

#[test]
fn a_body_that_fills_the_limit_goes_without_an_id_and_nothing_else() {
    let full = rebuild(original(&[], 1024), LETTER, &options()).unwrap();
    assert!(full.is_bare() && full.headers.is_empty() && full.payload.len() == 1024);
    assert!(rebuild(original(&[("A", "b")], 1005), LETTER, &options()).is_err());
    assert!(rebuild(original(&[], 1025), LETTER, &options()).is_err());
    let long = "x".repeat(200);
    let renamed = rebuild(
        original(&[("A", "b"), ("Nats-Trace-Dest", &long)], 850),
        LETTER,
        &options(),
    )
    .unwrap();
    assert_eq!(
        renamed.headers.len(),
        3,
        "a message that is too large loses its renamed commands first"
    );
}

fn headers(name: &str, value: &str) -> Headers {
    let mut headers = Headers::new();
    headers.append(name, value.to_owned());
    headers
}

#[test]
fn only_what_the_server_would_have_obeyed_is_lost() {
    assert!(
        require_same_meaning(&headers("Nats-Schedule", "@every 2s"))
            .unwrap_err()
            .0
            .contains("Nats-Schedule")
    );
    for name in [
        "Nats-Scheduler",
        "Nats-Expected-Stream",
        "nats-schedule",
        "Tenant",
    ] {
        assert_eq!(require_same_meaning(&headers(name, "x")), Ok(()), "{name}");
    }
}

#[test]
fn a_message_is_sent_with_the_time_it_has_left() {
    const SECOND: i64 = 1_000_000_000;
    let left = |text: &str, now: i64| {
        time_left(
            &headers(TTL, text),
            Some(Timestamp(0)),
            Timestamp(now * SECOND),
        )
        .ok()
        .flatten()
    };
    assert_eq!(left("1h0m0s", 60).as_deref(), Some("3540s"));
    assert_eq!(left("90", 60).as_deref(), Some("30s"));
    assert_eq!(left("never", 60).as_deref(), Some("never"));
    for text in ["5s", "60", "soon", ""] {
        assert_eq!(left(text, 60), None, "{text}");
    }
    assert!(time_left(&headers(TTL, "5s"), None, Timestamp(0)).is_err());
    assert_eq!(time_left(&Headers::new(), None, Timestamp(0)), Ok(None));
}
