//! `jetsink dlq redrive` publishes the originals complete and in order. It deletes a dead letter only after the stream has
//! confirmed its original, and stores nothing twice.

use std::collections::BTreeMap;

use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::Format;
use jetsink_harness::{
    Daemon, Rig, RigPlan, dlq, ensure, eventually, eventually_promptly, letter, oversized,
    start_dlq,
};
use jetsink_message::envelope::builder::envelope;
use serde_json::json;
use sha2::{Digest as _, Sha256};

const SIZE: (Stage, ReasonCode) = (Stage::Size, ReasonCode::PayloadTooLarge);

async fn letters(rig: &Rig, count: u64) {
    let parts = (1..=count).flat_map(|number| {
        let body = format!("{{\"number\":{number}}}");
        let id = format!("order-{number}");
        let original = envelope(number)
            .header("Tenant", "a")
            .header("Nats-Msg-Id", id)
            .payload(body);
        letter(&original.build(), SIZE, Format::Json, 65_536)
    });
    rig.client.store_parts("dlq.src", parts.collect()).await;
}

/// How often each number was stored in a stream.
async fn numbers(rig: &Rig, stream: &str) -> BTreeMap<u64, usize> {
    let mut found = BTreeMap::new();
    for message in rig.client.messages(stream).await {
        *found
            .entry(message.json()["number"].as_u64().unwrap())
            .or_default() += 1;
    }
    found
}

async fn left(rig: &Rig) -> u64 {
    rig.client.stream_info("DLQ").await["state"]["messages"]
        .as_u64()
        .unwrap()
}

#[tokio::test]
async fn originals_come_back_as_they_were_and_in_their_order() {
    let rig = Rig::start().await;
    let first = envelope(1)
        .header("Nats-Msg-Id", "order-1")
        .header("Tenant", "a")
        .header("Tenant", "b")
        .header("Nats-Expected-Last-Sequence", "99")
        .header("Nmqtt-Pub", "1");
    let mut parts = letter(&first.build(), SIZE, Format::Json, 65_536);
    parts.extend(letter(
        &envelope(2).payload(&b"\x00\xff"[..]).build(),
        SIZE,
        Format::Original,
        65_536,
    ));
    parts.extend(letter(
        &envelope(3).subject("elsewhere").build(),
        SIZE,
        Format::Json,
        65_536,
    ));
    rig.client.store_parts("dlq.src", parts).await;
    let dry = dlq(
        &rig.server,
        &[
            "redrive",
            "--stream",
            "DLQ",
            "--subject",
            "src.>",
            "--dry-run",
        ],
    )
    .await
    .assert_success();
    assert!(
        dry.text()
            .contains("would redrive 2 to their original subjects, keep 0"),
        "{}",
        dry.text()
    );
    assert_eq!(left(&rig).await, 3, "a dry run changes nothing");
    let refused = dlq(&rig.server, &["redrive", "--stream", "DLQ"]).await;
    assert!(
        refused.code == Some(1) && refused.err.contains("--yes"),
        "{}",
        refused.err
    );
    assert_eq!(
        left(&rig).await,
        3,
        "without a confirmation the command does nothing"
    );

    let ran = dlq(&rig.server, &["redrive", "--stream", "DLQ", "--yes"]).await;
    assert_eq!(ran.code, Some(1), "one letter cannot be redriven");
    assert!(ran.text().contains("redriven 2, kept 1"), "{}", ran.text());
    assert!(
        ran.err.contains("3: kept: elsewhere: no stream captures"),
        "{}",
        ran.err
    );
    assert_eq!(left(&rig).await, 1);
    let stored = rig.client.messages("SRC").await;
    assert_eq!(stored.len(), 2);
    assert_eq!(
        (stored[0].subject.as_str(), stored[0].payload.as_slice()),
        ("src.a", &b"{}"[..])
    );
    assert_eq!(stored[1].payload, b"\x00\xff");
    let first = &stored[0];
    assert_eq!(
        first.header("Jetsink-Original-nats-msg-id"),
        Some("order-1")
    );
    assert_eq!(first.header("Jetsink-Original-nmqtt-pub"), Some("1"));
    assert_eq!(first.header("Jetsink-Redrive-Count"), Some("1"));
    assert!(
        first
            .header("Nats-Msg-Id")
            .unwrap()
            .starts_with("jetsink.redrive.SRC.1.")
    );
    assert!(first.headers.find("Tenant: a").unwrap() < first.headers.find("Tenant: b").unwrap());
    let to = dlq(
        &rig.server,
        &[
            "redrive",
            "3",
            "--stream",
            "DLQ",
            "--yes",
            "--to",
            "src.repaired",
        ],
    )
    .await
    .assert_success();
    assert!(to.text().contains("redriven 1, kept 0"), "{}", to.text());
    assert_eq!(
        rig.client.message("SRC", 3).await.unwrap().subject,
        "src.repaired"
    );
    let back = dlq(
        &rig.server,
        &["redrive", "--stream", "DLQ", "--yes", "--to", "dlq.src"],
    )
    .await
    .assert_success();
    assert!(back.text().contains("redriven 0, kept 0"));
}

/// Anyone who can read the dead letter can compute the id of the redriven message, and use it before.
#[tokio::test]
async fn a_letter_stays_when_another_message_has_the_id_of_its_redrive() {
    let rig = Rig::start().await;
    letters(&rig, 1).await;
    let original = envelope(1).build();
    let subject = u64::from_be_bytes(*Sha256::digest(&original.subject).first_chunk().unwrap());
    let id = format!(
        "jetsink.redrive.SRC.1.{}.1.{subject:016x}",
        original.stored_at.0
    );
    let mut headers = async_nats::HeaderMap::new();
    headers.insert("Nats-Msg-Id", id.as_str());
    rig.client
        .publish_with("src.evil", headers, "{\"number\":99}")
        .await;
    let ran = dlq(&rig.server, &["redrive", "--stream", "DLQ", "--yes"]).await;
    assert!(
        ran.code == Some(1) && ran.err.contains("that is a different message"),
        "{ran:?}"
    );
    assert_eq!(left(&rig).await, 1);
    rig.client
        .api("STREAM.MSG.DELETE.SRC", &json!({ "seq": 1 }))
        .await;
    let ran = dlq(&rig.server, &["redrive", "--stream", "DLQ", "--yes"]).await;
    assert!(
        ran.code == Some(1) && ran.err.contains("cannot be read"),
        "{ran:?}"
    );
    assert_eq!(left(&rig).await, 1);
}

#[tokio::test]
async fn nothing_is_sent_to_where_the_server_obeys() {
    let rig = Rig::start().await;
    letters(&rig, 1).await;
    rig.client.publish("src.a", "{}").await;
    for service in [
        "$JS.API.STREAM.PURGE.SRC",
        "$JS.API.STREAM.DELETE.SRC",
        "$SYS.REQ.SERVER.PING",
    ] {
        for command in [
            &["redrive", "--yes"][..],
            &["redrive", "--dry-run"],
            &["import", "--yes"],
        ] {
            let ran = dlq(
                &rig.server,
                &[command, &["--stream", "DLQ", "--to", service]].concat(),
            )
            .await;
            assert!(
                ran.code == Some(2) && ran.err.contains("commands to the server"),
                "{ran:?}"
            );
        }
    }
    assert_eq!(
        (left(&rig).await, rig.client.messages("SRC").await.len()),
        (1, 1)
    );
}

/// Stream `ALL` sources its dead letters from `DLQ`. The server adds a header about the source to each letter.
#[tokio::test]
async fn letters_are_read_and_redriven_from_a_stream_that_sources_them() {
    let rig = Rig::start().await;
    rig.client
        .create_stream(&json!({ "name": "ALL", "sources": [{ "name": "DLQ" }] }))
        .await;
    letters(&rig, 3).await;
    eventually("stream ALL has sourced the three letters", async || {
        let count = rig.client.stream_info("ALL").await["state"]["messages"].clone();
        ensure(count == 3, count.to_string())
    })
    .await;
    let ls = dlq(&rig.server, &["ls", "--stream", "ALL", "--format", "json"])
        .await
        .assert_success();
    let originals: Vec<_> = ls
        .lines()
        .iter()
        .map(|line| line["stream_sequence"].clone())
        .collect();
    assert_eq!(originals, [3, 2, 1]);
    let ran = dlq(&rig.server, &["redrive", "--stream", "ALL", "--yes"])
        .await
        .assert_success();
    assert!(ran.text().contains("redriven 3, kept 0"), "{}", ran.text());
    assert_eq!(
        numbers(&rig, "SRC").await,
        BTreeMap::from([(1, 1), (2, 1), (3, 1)])
    );
    assert!(
        rig.client
            .messages("SRC")
            .await
            .iter()
            .all(|message| !message.headers.contains("\nNats-Stream-Source"))
    );
}

#[tokio::test]
async fn a_letter_is_not_sent_to_its_own_stream() {
    let rig = Rig::start().await;
    letters(&rig, 1).await;
    let ran = dlq(
        &rig.server,
        &["redrive", "--stream", "DLQ", "--yes", "--to", "dlq.again"],
    )
    .await;
    assert!(
        ran.code == Some(1)
            && ran
                .err
                .contains("captured by the dead-letter stream itself"),
        "{}",
        ran.err
    );
    assert_eq!(left(&rig).await, 1);
}

#[tokio::test]
async fn a_message_that_fails_again_and_again_is_left_alone_at_the_cap() {
    let rig = Rig::start().await;
    rig.client.publish_many("src.a", oversized(1)).await;
    let mut daemon = Daemon::start(&rig.settings_for_small(), &[]);
    daemon.ready().await;
    for round in 1..=4 {
        rig.drained().await;
        eventually("the dead letter is there", async || {
            ensure(left(&rig).await == 1, "not yet")
        })
        .await;
        let ran = dlq(&rig.server, &["redrive", "--stream", "DLQ", "--yes"]).await;
        if round <= 3 {
            assert!(ran.assert_success().text().contains("redriven 1"));
            eventually("the source stream has the redriven message", async || {
                let last = rig.client.stream_info("SRC").await["state"]["last_seq"]
                    .as_u64()
                    .unwrap();
                ensure(last == round + 1, last.to_string())
            })
            .await;
        } else {
            assert!(
                ran.code == Some(1) && ran.err.contains("3 times already"),
                "{}",
                ran.err
            );
        }
    }
    assert_eq!(left(&rig).await, 1);
    daemon.stop().await;
}

#[tokio::test]
async fn a_redrive_that_is_killed_and_run_again_stores_nothing_twice() {
    let rig = Rig::start().await;
    letters(&rig, 1000).await;
    // The test kills the redrive three times, at different points. At this rate the redrive cannot
    // end before a kill, even on a busy machine.
    for enough in [20, 70, 120] {
        let mut child = start_dlq(
            &rig.server,
            &["redrive", "--stream", "DLQ", "--yes", "--rate", "50"],
        );
        eventually_promptly("the redrive is in the middle of its work", async || {
            let last = rig.client.stream_info("SRC").await["state"]["last_seq"]
                .as_u64()
                .unwrap();
            ensure(last >= enough, last.to_string())
        })
        .await;
        child.kill().await.unwrap();
        // The next redrive would otherwise wait until the lock has expired.
        let lock = "CONSUMER.DELETE.DLQ.jetsink_redrive_lock";
        rig.client.api(lock, &json!(null)).await;
    }
    assert!(
        left(&rig).await > 0,
        "the redrive was killed before its end"
    );
    dlq(&rig.server, &["redrive", "--stream", "DLQ", "--yes"])
        .await
        .assert_success();
    assert_eq!(left(&rig).await, 0);
    assert_eq!(
        numbers(&rig, "SRC").await,
        (1..=1000).map(|number| (number, 1)).collect()
    );
    let stored = rig.client.messages("SRC").await;
    assert!(
        stored
            .windows(2)
            .all(|pair| pair[0].json()["number"].as_u64() < pair[1].json()["number"].as_u64())
    );
}

/// After a crash nobody can tell whether the consumer of a work queue has already taken a message. An operator must then check
/// the dead letters that were sent and not yet deleted, so there must be few of them.
#[tokio::test]
async fn a_redrive_into_a_work_queue_leaves_little_unfinished() {
    let plan = RigPlan::unlimited_deliveries().source("retention", "workqueue").server(
        "authorization { users: [ { user: admin, password: admin }, { user: sender, password: secret, permissions: \
         { publish: { deny: \"$JS.API.STREAM.MSG.DELETE.>\" } } } ] }",
    );
    let rig = RigPlan {
        login: Some(("admin", "admin")),
        ..plan
    }
    .start()
    .await;
    letters(&rig, 300).await;
    let ran = dlq(
        &rig.server,
        &["redrive", "--stream", "DLQ", "--yes", "--user", "sender"],
    )
    .await;
    assert_ne!(ran.code, Some(0), "nothing could be deleted");
    let sent = numbers(&rig, "SRC").await.len();
    assert!((1..=16).contains(&sent), "{sent} letters are unfinished");
    assert_eq!(left(&rig).await, 300);
}

/// Stores seven dead letters. Some cannot be redriven, each for another reason. A dry run must foresee all of them.
async fn of_every_kind(rig: &Rig) {
    let letters = [
        envelope(1).build(),
        envelope(2).subject("elsewhere").build(),
        envelope(3).subject("dlq.again").build(),
        envelope(4).header("Cookie", "s").build(),
        envelope(5).header("A", &b"\xff"[..]).build(),
        envelope(6)
            .source(jetsink_message::envelope::SourceNames::shared("OTHER", "w"))
            .build(),
        envelope(7).payload(vec![b'x'; 2000]).build(),
    ];
    let parts = letters
        .iter()
        .flat_map(|own| letter(own, SIZE, Format::Json, 65_536));
    rig.client.store_parts("dlq.src", parts.collect()).await;
}

#[tokio::test]
async fn a_dry_run_says_what_the_run_does() {
    for (through, kept) in [(false, &[2, 3, 4, 5, 6][..]), (true, &[6, 7])] {
        let rig = Rig::start().await;
        of_every_kind(&rig).await;
        let file = rig.folder().join("small.toml");
        std::fs::write(&file, rig.settings_for_small().text()).unwrap();
        let mut words = vec![
            "redrive",
            "--durable",
            "w",
            "--yes",
            "-c",
            file.to_str().unwrap(),
        ];
        words.extend(through.then_some("--through-pipeline"));
        let dry = dlq(
            &rig.server,
            &[&words[..], &["--dry-run", "--format", "json"]].concat(),
        )
        .await
        .assert_success();
        let stays: Vec<_> = dry
            .lines()
            .iter()
            .filter(|line| line["redrive"] == false)
            .cloned()
            .collect();
        let stays: Vec<_> = stays
            .iter()
            .map(|line| line["sequence"].as_u64().unwrap())
            .collect();
        assert_eq!(stays, kept, "{}", dry.text());
        let ran = dlq(&rig.server, &words).await;
        assert!(
            ran.text()
                .contains(&format!("redriven {}, kept {}", 7 - kept.len(), kept.len())),
            "{ran:?}"
        );
        let info = rig.client.messages("DLQ").await;
        assert_eq!(
            info.iter()
                .map(|letter| letter.sequence)
                .collect::<Vec<_>>(),
            kept
        );
    }
}

#[tokio::test]
async fn published_but_undeleted_letter_is_a_duplicate() {
    let plan = RigPlan::default().server(
        "authorization { users: [ { user: admin, password: admin }, { user: sender, password: secret, permissions: \
         { publish: { deny: \"$JS.API.STREAM.MSG.DELETE.>\" } } } ] }",
    );
    let rig = RigPlan {
        login: Some(("admin", "admin")),
        ..plan
    }
    .start()
    .await;
    letters(&rig, 300).await;
    let ran = dlq(
        &rig.server,
        &["redrive", "--stream", "DLQ", "--yes", "--user", "sender"],
    )
    .await;
    assert_ne!(ran.code, Some(0));
    assert!(ran.err.contains("the server denies"), "{}", ran.err);
    assert_eq!(left(&rig).await, 300, "nothing could be deleted");
    let sent = numbers(&rig, "SRC").await.len();
    assert!(sent > 0);
    std::fs::write(rig.folder().join("password"), "admin").unwrap();
    let password = rig.folder().join("password");
    let admin = [
        "--user",
        "admin",
        "--password-file",
        password.to_str().unwrap(),
    ];
    let words = [
        &["redrive", "--stream", "DLQ", "--yes", "--format", "json"],
        &admin[..],
    ]
    .concat();
    let result = &dlq(&rig.server, &words).await.assert_success().lines()[0];
    assert_eq!(
        (&result["redriven"], &result["already_there"]),
        (&json!(300), &json!(sent))
    );
    assert_eq!(left(&rig).await, 0);
    assert_eq!(
        numbers(&rig, "SRC").await,
        (1..=300).map(|number| (number, 1)).collect()
    );
}

#[tokio::test]
async fn a_body_of_max_payload_comes_back_byte_for_byte() {
    let rig = RigPlan::default()
        .source("retention", "workqueue")
        .start()
        .await;
    let body: Vec<u8> = (0..65_536_u32)
        .map(|index| (index % 251).to_le_bytes()[0])
        .collect();
    rig.client.publish("src.bad", body.clone()).await;
    let mut daemon = Daemon::start(&rig.settings_for_small(), &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(left(&rig).await, 2, "the letter has two parts");
    assert_eq!(rig.client.stream_info("SRC").await["state"]["messages"], 0);
    for part in ["1", "2"] {
        let shown = dlq(&rig.server, &["show", part, "--raw", "--stream", "DLQ"])
            .await
            .assert_success();
        assert!(shown.out == body, "part {part} shows another payload");
    }
    let ran = dlq(&rig.server, &["redrive", "--stream", "DLQ", "--yes"])
        .await
        .assert_success();
    assert!(ran.text().contains("redriven 1, kept 0"), "{}", ran.text());
    assert!(ran.err.contains("without a message id"), "{}", ran.err);
    assert_eq!(left(&rig).await, 0, "both parts are gone");
    let stored = rig.client.message("SRC", 2).await.unwrap();
    assert!(stored.payload == body && stored.subject == "src.bad" && stored.headers.is_empty());
}

#[tokio::test]
async fn an_id_that_is_kept_is_not_taken_for_a_redrive_when_the_stream_swallows_it() {
    let rig = Rig::start().await;
    let mut headers = async_nats::HeaderMap::new();
    headers.insert("Nats-Msg-Id", "order-1");
    rig.client.publish_with("src.a", headers, "{}").await;
    let own = envelope(1).header("Nats-Msg-Id", "order-1").build();
    rig.client
        .store_parts("dlq.src", letter(&own, SIZE, Format::Json, 65_536))
        .await;
    let words = ["redrive", "--stream", "DLQ", "--yes", "--keep-message-id"];
    let ran = dlq(&rig.server, &words).await;
    assert!(
        ran.code == Some(1) && ran.err.contains("has its Nats-Msg-Id (duplicate window)"),
        "{}",
        ran.err
    );
    assert_eq!(
        (left(&rig).await, rig.client.messages("SRC").await.len()),
        (1, 1)
    );
    let ran = dlq(&rig.server, &[&words[..], &["--to", "src2.a"]].concat()).await;
    assert!(ran.err.contains("no stream captures"), "{}", ran.err);
    rig.client
        .create_stream(
            &json!({ "name": "SRC2", "subjects": ["src2.>"], "retention": "limits", "storage": "file",
                                      "num_replicas": 1, "discard": "old" }),
        )
        .await;
    dlq(&rig.server, &[&words[..], &["--to", "src2.a"]].concat())
        .await
        .assert_success();
    assert_eq!(
        rig.client
            .message("SRC2", 1)
            .await
            .unwrap()
            .header("Nats-Msg-Id"),
        Some("order-1")
    );
}
