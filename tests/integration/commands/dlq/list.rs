//! `jetsink dlq` lists dead letters, newest first and with filters. It needs only read permissions.

use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::{Format, Part};
use jetsink_harness::{CommandOutput, Daemon, Rig, RigPlan, ServerKind, dlq, letter, oversized};
use jetsink_message::envelope::SourceNames;
use jetsink_message::envelope::builder::envelope;
use serde_json::json;

const SIZE: (Stage, ReasonCode) = (Stage::Size, ReasonCode::PayloadTooLarge);
const SINK: (Stage, ReasonCode) = (Stage::Sink, ReasonCode::SinkRefused);

/// A dead letter as nats-sinks writes it, of a message with this subject.
pub(crate) fn of_nats_sinks(subject: &str) -> Part {
    let record = json!({
        "classification": null, "consumer": "old", "consumer_sequence": 3, "error": "policy says no",
        "error_type": "PolicyViolationError", "headers": { "Tenant": "b", "Nats-Msg-Id": "id-1" },
        "idempotency_key": "stream-sequence:OLD:9", "idempotency_key_unavailable_reason": null, "labels": [],
        "message_id": "id-1",
        "payload": { "delivered_size_bytes": 2, "nats_msg_size_header": null, "nats_msg_size_header_malformed": false,
                     "omitted": false, "omitted_reason": null, "original_size_bytes": 2, "present": true },
        "payload_base64": "aGk=", "pending": 0, "priority": null, "redelivered": false, "stream": "OLD",
        "stream_sequence": 9, "subject": subject, "timestamp": "2026-11-30T22:36:27+00:00",
    });
    let headers = [
        ("Nats-Sinks-Error-Type", "PolicyViolationError"),
        ("Nats-Sinks-Original-Subject", subject),
    ];
    let headers = headers
        .map(|(name, value)| (name.to_owned().into(), value.to_owned()))
        .into();
    Part {
        headers,
        body: record.to_string().into(),
    }
}

/// Sequences 1 to 7: two dead letters in JSON, one in the original format, one in two parts, a message that is no letter,
/// one of nats-sinks.
async fn fill(rig: &Rig) {
    let mut parts = Vec::new();
    parts.extend(letter(
        &envelope(1).header("Tenant", "a").build(),
        SIZE,
        Format::Json,
        65_536,
    ));
    parts.extend(letter(
        &envelope(2).subject("src.b").payload("no json").build(),
        SINK,
        Format::Json,
        65_536,
    ));
    let source = SourceNames::shared("OTHER", "x");
    let third = envelope(3)
        .source(source)
        .header("tenant", "a")
        .payload(&b"\x00\xff"[..])
        .build();
    parts.extend(letter(&third, SINK, Format::Original, 65_536));
    let fourth = envelope(4)
        .header("Tenant", "c")
        .payload(vec![b'y'; 65_400])
        .build();
    parts.extend(letter(&fourth, SIZE, Format::Json, 65_536));
    parts.push(Part {
        headers: Vec::new(),
        body: "{\"not\":\"a letter\"}".into(),
    });
    parts.push(of_nats_sinks("old.a"));
    assert_eq!(
        rig.client.store_parts("dlq.src", parts).await,
        [1, 2, 3, 4, 5, 6, 7]
    );
}

fn sequences(ran: &CommandOutput) -> Vec<u64> {
    ran.lines()
        .iter()
        .map(|line| line["sequence"].as_u64().unwrap())
        .collect()
}

async fn ls(rig: &Rig, filters: &[&str]) -> CommandOutput {
    let mut words = vec!["ls", "--stream", "DLQ", "--format", "json"];
    words.extend(filters);
    dlq(&rig.server, &words).await.assert_success()
}

#[tokio::test]
async fn letters_of_every_form_are_listed_newest_first_and_filtered() {
    let rig = Rig::start().await;
    fill(&rig).await;
    let all = ls(&rig, &[]).await;
    assert_eq!(sequences(&all), [7, 4, 3, 2, 1]);
    assert!(
        all.err.contains("message 6 is not a dead letter"),
        "{}",
        all.err
    );
    assert!(all.err.ends_with("nats stream get DLQ 6\n"), "{}", all.err);
    let lines = all.lines();
    assert_eq!(lines[0]["form"], "nats-sinks");
    assert_eq!(lines[1]["second_part_sequence"], 5);
    assert_eq!(lines[4]["failed_at"], "2025-11-30T22:37:27.000000000Z");
    for (filters, expected) in [
        (&["--stage", "sink"][..], &[3, 2][..]),
        (&["--reason", "payload_too_large"], &[4, 1]),
        (&["--reason", "PolicyViolationError"], &[7]),
        (&["--subject", "src.*"], &[4, 3, 2, 1]),
        (&["--subject", "src.b", "--subject", "old.>"], &[7, 2]),
        (&["--from-stream", "OTHER"], &[3]),
        (&["--durable", "w"], &[4, 2, 1]),
        // A dead letter in two parts has the sequence of its first part.
        (&["--sequence", "2..4"], &[4, 3, 2]),
        (&["--sequence", "5..6"], &[]),
        (&["--original-sequence", "..2"], &[2, 1]),
        (
            &[
                "--since",
                "2025-11-30T22:39:00Z",
                "--until",
                "2025-11-30T22:40:00Z",
            ],
            &[3],
        ),
        (&["--header", "Tenant=a"], &[3, 1]),
        (&["--header", "tenant=c"], &[4]),
        (&["--key", "stream-sequence:SRC:2"], &[2]),
        (&["--limit", "2"], &[7, 4]),
    ] {
        let listed = ls(&rig, filters).await;
        assert_eq!(sequences(&listed), expected, "{filters:?}");
        assert!(
            !listed.err.contains("are missing"),
            "{filters:?}: {}",
            listed.err
        );
    }
    assert_eq!(
        rig.client.stream_info("DLQ").await["state"]["consumer_count"],
        0
    );
    let table = dlq(&rig.server, &["ls", "--stream", "DLQ"])
        .await
        .assert_success()
        .text();
    assert!(
        table.lines().next().unwrap().contains("REASON") && table.contains("SRC/1"),
        "{table}"
    );
}

#[tokio::test]
async fn statistics_count_what_is_there() {
    let rig = RigPlan::default()
        .dead_letters("allow_direct", true)
        .start()
        .await;
    fill(&rig).await;
    let stats = dlq(
        &rig.server,
        &["stats", "--stream", "DLQ", "--format", "json"],
    )
    .await
    .assert_success();
    let stats = &stats.lines()[0];
    assert_eq!(
        (
            &stats["letters"],
            &stats["messages"],
            &stats["no_dead_letters"]
        ),
        (&json!(5), &json!(7), &json!(1))
    );
    let reasons = json!([
        { "value": "payload_too_large", "letters": 2 },
        { "value": "sink_refused", "letters": 2 },
        { "value": "PolicyViolationError", "letters": 1 },
    ]);
    assert_eq!(stats["reasons"], reasons);
    let top = dlq(
        &rig.server,
        &["stats", "--stream", "DLQ", "--format", "json", "--top", "1"],
    )
    .await
    .assert_success();
    assert_eq!(top.lines()[0]["reasons"], json!([reasons[0]]));
    let table = dlq(
        &rig.server,
        &["stats", "--stream", "DLQ", "--stage", "sink"],
    )
    .await
    .assert_success()
    .text();
    assert!(
        table.starts_with("2 dead letters, payloads of 9 bytes"),
        "{table}"
    );
}

#[tokio::test]
async fn a_body_is_shown_as_it_is_stored() {
    let rig = Rig::start().await;
    for (sequence, body) in [
        (1, r#"{"wei":12345678901234567890123, "a":129.50}"#),
        (2, r#"{"n":1,"n":2}"#),
    ] {
        let parts = letter(
            &envelope(sequence).payload(body).build(),
            SINK,
            Format::Json,
            65_536,
        );
        rig.client.store_parts("dlq.src", parts).await;
        let shown = dlq(
            &rig.server,
            &["show", &sequence.to_string(), "--stream", "DLQ"],
        )
        .await
        .assert_success()
        .text();
        assert!(shown.ends_with(&format!(" bytes\n{body}\n")), "{shown}");
    }
}

#[tokio::test]
async fn flags_name_the_domain_and_the_inbox_prefix() {
    let users = r#"authorization { users = [ { user: admin, password: secret }, { user: reader, password: secret,
        permissions: { subscribe: "_MINE.>" } } ] }"#;
    let store = tempfile::tempdir().unwrap();
    let hub = format!("jetstream {{ store_dir: {:?}, domain: hub }}", store.path());
    let mut plan = RigPlan::default().server(&hub).server(users);
    plan.login = Some(("admin", "secret"));
    let rig = plan.start().await;
    fill(&rig).await;
    let listed = ls(
        &rig,
        &[
            "--user",
            "reader",
            "--domain",
            "hub",
            "--inbox-prefix",
            "_MINE",
        ],
    )
    .await;
    assert_eq!(sequences(&listed), [7, 4, 3, 2, 1]);
    let elsewhere = dlq(
        &rig.server,
        &[
            "ls", "--stream", "DLQ", "--user", "admin", "--domain", "other",
        ],
    )
    .await;
    assert!(
        elsewhere.code == Some(69) && elsewhere.err.contains("$JS.other.API"),
        "{elsewhere:?}"
    );
}

#[tokio::test]
async fn one_letter_is_shown_with_its_original() {
    let rig = RigPlan::default()
        .dead_letters("allow_direct", true)
        .start()
        .await;
    fill(&rig).await;
    let show = async |words: &[&str]| {
        let words: Vec<&str> = [&["show", "--stream", "DLQ"], words].concat();
        dlq(&rig.server, &words).await
    };
    let first = show(&["1"]).await.assert_success().text();
    assert!(
        first.contains("payload_too_large")
            && first.contains("Tenant: a")
            && first.contains("payload: JSON"),
        "{first}"
    );
    let third = show(&["3"]).await.assert_success().text();
    assert!(third.contains("payload: binary, 2 bytes"), "{third}");
    let stranger = show(&["6"]).await;
    assert!(
        stranger.code == Some(1) && stranger.err.contains("nats stream get DLQ 6"),
        "{}",
        stranger.err
    );
    let last = show(&["7"]).await.assert_success().text();
    assert!(
        last.contains("policy says no") && last.contains("payload: text, 2 bytes\nhi"),
        "{last}"
    );
    for (sequence, body) in [("2", &b"no json"[..]), ("3", b"\x00\xff"), ("7", b"hi")] {
        assert_eq!(show(&[sequence, "--raw"]).await.assert_success().out, body);
    }
    for part in ["4", "5"] {
        assert_eq!(
            show(&[part, "--raw"]).await.assert_success().out,
            vec![b'y'; 65_400],
            "`show` prints the whole letter, whichever part the command names"
        );
    }
    let missing = show(&["99"]).await;
    assert_eq!(missing.code, Some(1));
    assert!(missing.err.contains("no message 99"), "{}", missing.err);
}

/// A user who may read the dead-letter stream, and nothing else.
async fn reads_with_few_permissions(kind: ServerKind) {
    let mut plan = RigPlan::default().server(
        "authorization { users: [ { user: admin, password: admin }, { user: reader, password: secret, permissions: \
         { publish: [\"$JS.API.STREAM.INFO.DLQ\", \"$JS.API.STREAM.MSG.GET.DLQ\"], subscribe: [\"_INBOX.>\"] } } ] }",
    );
    plan.server.kind = kind;
    plan.login = Some(("admin", "admin"));
    let rig = plan.start().await;
    fill(&rig).await;
    let reader = ["--stream", "DLQ", "--user", "reader"];
    for words in [
        &["ls"][..],
        &["stats"],
        &["show", "4"],
        &["tail", "--no-follow"],
    ] {
        let ran = dlq(&rig.server, &[words, &reader].concat())
            .await
            .assert_success();
        assert!(!ran.err.contains("denies"), "{words:?}: {}", ran.err);
        assert!(ran.text().contains("payload_too_large"), "{words:?}");
    }
    let redrive = dlq(
        &rig.server,
        &[&["redrive", "1", "--yes"], &reader[..]].concat(),
    )
    .await;
    assert_ne!(redrive.code, Some(0));
    assert!(redrive.err.contains("the server denies"), "{}", redrive.err);
    let discard = dlq(
        &rig.server,
        &[&["discard", "1", "--yes", "--because", "x"], &reader[..]].concat(),
    )
    .await;
    assert_eq!(discard.text(), "discarded 0, kept 1\n", "{}", discard.err);
    assert!(
        discard.err.contains(r#""action":"discard_failed""#),
        "no such audit line: {}",
        discard.err
    );
    assert_eq!(rig.client.stream_info("DLQ").await["state"]["messages"], 7);
}

#[tokio::test]
async fn reading_needs_two_permissions() {
    tokio::join!(
        reads_with_few_permissions(ServerKind::New),
        reads_with_few_permissions(ServerKind::Old)
    );
}

#[tokio::test]
async fn gaps_neither_hide_letters_nor_cost_a_question_each() {
    for kind in [ServerKind::New, ServerKind::Old] {
        let rig = RigPlan::default().on(kind).start().await;
        let store = async |from: u64, to: u64| {
            let parts = (from..to)
                .flat_map(|number| letter(&envelope(number).build(), SIZE, Format::Json, 65_536));
            rig.client.store_parts("dlq.src", parts.collect()).await
        };
        store(0, 10).await;
        for (gap, sequence) in [
            (1_989, 2_000),
            (1_999, 4_000),
            (1_999, 6_000),
            (1_999, 8_000),
        ] {
            rig.client
                .publish_many("dlq.src", vec![Vec::new(); gap])
                .await;
            store(sequence - 1, sequence).await;
        }
        store(8_000, 8_010).await;
        rig.client
            .api("STREAM.MSG.DELETE.DLQ", &json!({ "seq": 5 }))
            .await;
        // The test deletes the messages between the dead letters one by one, as a redrive does.
        let requests: Vec<u64> = (11..=8_000)
            .filter(|sequence| sequence % 2_000 != 0)
            .collect();
        rig.client.delete_many("DLQ", &requests).await;
        let found = sequences(&ls(&rig, &[]).await);
        let expected = (8_001..=8_010)
            .rev()
            .chain([8_000, 6_000, 4_000, 2_000])
            .chain([10, 9, 8, 7, 6, 4, 3, 2, 1]);
        assert_eq!(found, expected.collect::<Vec<_>>(), "{kind:?}");
        let stats = dlq(
            &rig.server,
            &["stats", "--stream", "DLQ", "--format", "json"],
        )
        .await
        .assert_success();
        assert_eq!(stats.lines()[0]["letters"], 23);
    }
}

#[tokio::test]
async fn the_daemons_own_file_names_server_and_stream() {
    let rig = Rig::start().await;
    rig.client.publish_many("src.a", oversized(3)).await;
    let settings = rig.settings_for_small();
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    let file = rig.folder().join("jetsink.toml");
    std::fs::write(&file, settings.text()).unwrap();
    let file = file.to_str().unwrap();
    let ran = dlq(&rig.server, &["ls", "-c", file, "--format", "json"])
        .await
        .assert_success();
    assert_eq!(sequences(&ran), [3, 2, 1]);
    assert_eq!(ran.lines()[0]["reason"], "payload_too_large");
    let wrong = dlq(&rig.server, &["ls"]).await;
    assert_eq!(wrong.code, Some(1));
    assert!(wrong.err.contains("--stream"), "{}", wrong.err);
    let missing = dlq(&rig.server, &["ls", "--stream", "NONE"]).await;
    assert_eq!(missing.code, Some(69));
}

#[tokio::test]
async fn letters_of_nats_sinks_come_back_with_body_and_headers() {
    let rig = Rig::start().await;
    rig.client
        .store_parts(
            "dlq.src",
            vec![of_nats_sinks("src.a"), of_nats_sinks("src.b")],
        )
        .await;
    let words = ["redrive", "--stream", "DLQ", "--yes"];
    let ran = dlq(&rig.server, &words).await;
    assert!(
        ran.err.contains("from stream OLD; --to-stream SRC"),
        "{}",
        ran.err
    );
    let ran = dlq(&rig.server, &[&words[..], &["--to-stream", "SRC"]].concat())
        .await
        .assert_success();
    assert!(ran.text().contains("redriven 2, kept 0"), "{}", ran.text());
    assert_eq!(rig.client.stream_info("DLQ").await["state"]["messages"], 0);
    let stored = rig.client.messages("SRC").await;
    let seen: Vec<_> = stored
        .iter()
        .map(|message| (message.subject.as_str(), &*message.payload))
        .collect();
    assert_eq!(seen, [("src.a", &b"hi"[..]), ("src.b", &b"hi"[..])]);
    assert_eq!(stored[0].header("Tenant"), Some("b"));
    assert_eq!(
        stored[0].header("Jetsink-Original-nats-msg-id"),
        Some("id-1")
    );
}
