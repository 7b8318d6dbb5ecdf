//! `jetsink dlq` discards, exports, imports and follows dead letters, and creates streams for them.

use std::fs::File;
use std::process::Stdio;

use futures_util::{FutureExt as _, StreamExt as _};
use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::Format;
use jetsink_harness::{
    DEADLINE, Rig, RigPlan, Tmpfs, dlq, dlq_command, eventually, letter, on_both, start_dlq,
};
use jetsink_message::envelope::builder::envelope;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::time::timeout;

const SIZE: (Stage, ReasonCode) = (Stage::Size, ReasonCode::PayloadTooLarge);
const SINK: (Stage, ReasonCode) = (Stage::Sink, ReasonCode::SinkRefused);

/// Stores three dead letters. The third one has two parts.
async fn fill(rig: &Rig) {
    let mut parts = letter(
        &envelope(1).header("A", "b").build(),
        SIZE,
        Format::Json,
        65_536,
    );
    parts.extend(letter(
        &envelope(2).payload(&b"\xff"[..]).build(),
        SINK,
        Format::Original,
        65_536,
    ));
    parts.extend(letter(
        &envelope(3).payload(vec![b'z'; 65_536]).build(),
        SINK,
        Format::Json,
        65_536,
    ));
    rig.client.store_parts("dlq.src", parts).await;
}

async fn left(rig: &Rig, stream: &str) -> u64 {
    rig.client.stream_info(stream).await["state"]["messages"]
        .as_u64()
        .unwrap()
}

#[tokio::test]
async fn a_discard_leaves_a_line_for_the_audit() {
    let rig = Rig::start().await;
    fill(&rig).await;
    let audit = rig.folder().join("audit");
    let audit = audit.to_str().unwrap();
    let why = [
        "--stream",
        "DLQ",
        "--because",
        "ticket 17",
        "--audit-file",
        audit,
    ];
    let everything = dlq(&rig.server, &[&["discard", "--yes"], &why[..]].concat()).await;
    assert!(
        everything.code == Some(1) && everything.err.contains("--all"),
        "{}",
        everything.err
    );
    let unasked = dlq(&rig.server, &[&["discard", "--all"], &why[..]].concat()).await;
    assert!(
        unasked.code == Some(1) && unasked.err.contains("discard 3 dead letters"),
        "{}",
        unasked.err
    );
    assert_eq!(left(&rig, "DLQ").await, 4);
    let ran = dlq(
        &rig.server,
        &[&["discard", "--yes", "--stage", "sink"], &why[..]].concat(),
    )
    .await
    .assert_success();
    assert_eq!(ran.text(), "discarded 2, kept 0\n");
    assert_eq!(
        left(&rig, "DLQ").await,
        1,
        "discard deletes both parts of a letter"
    );
    let lines = std::fs::read_to_string(audit).unwrap();
    let lines: Vec<Value> = lines
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert_eq!(lines.len(), 2);
    assert_eq!(lines[1]["because"], "ticket 17");
    assert_eq!(
        (&lines[1]["action"], &lines[1]["stream_sequence"]),
        (&json!("discard"), &json!(3))
    );
    let named = ["discard", "1", "--yes", "--stream", "DLQ", "--because", "x"];
    let ran = dlq(&rig.server, &named).await.assert_success();
    assert!(ran.err.contains("\"because\":\"x\""), "{}", ran.err);
    assert_eq!(left(&rig, "DLQ").await, 0);
}

#[tokio::test]
async fn an_audit_file_on_a_full_disk_names_no_letter_that_is_still_there() {
    let rig = Rig::start().await;
    fill(&rig).await;
    let disk = Tmpfs::mount("16k");
    let audit = disk.path().join("audit");
    std::fs::write(&audit, "before\n").unwrap();
    disk.fill();
    // The lines for three dead letters do not fit into the page that the file already has on the full disk.
    let (because, file) = ("x".repeat(3_000), audit.to_str().unwrap());
    let words = [
        "discard",
        "--all",
        "--yes",
        "--stream",
        "DLQ",
        "--because",
        &because,
        "--audit-file",
        file,
    ];
    let ran = dlq(&rig.server, &words).await;
    assert!(
        ran.code == Some(1) && ran.text() == "discarded 0, kept 0\n",
        "{ran:?}"
    );
    assert_eq!(
        (
            left(&rig, "DLQ").await,
            std::fs::read_to_string(&audit).unwrap()
        ),
        (4, "before\n".to_owned())
    );
}

#[tokio::test]
async fn a_discard_deletes_nothing_if_standard_error_does_not_take_its_audit_lines() {
    let rig = Rig::start().await;
    fill(&rig).await;
    let full_disk = File::create("/dev/full").unwrap();
    let (_, pipe_without_reader) = std::io::pipe().unwrap();
    for stderr in [Stdio::from(full_disk), Stdio::from(pipe_without_reader)] {
        let words = [
            "discard",
            "--all",
            "--yes",
            "--stream",
            "DLQ",
            "--because",
            "x",
        ];
        let ran = dlq_command(&rig.server, &words).stderr(stderr).run().await;
        assert_eq!(ran.code, Some(1), "{ran:?}");
        assert_eq!(ran.text(), "discarded 0, kept 0\n");
        assert_eq!(left(&rig, "DLQ").await, 4);
    }
}

#[tokio::test]
async fn letters_that_cannot_be_deleted_are_neither_discarded_nor_sent() {
    let rig = RigPlan::default()
        .dead_letters("deny_delete", true)
        .start()
        .await;
    fill(&rig).await;
    for words in [&["discard", "--all", "--because", "x"][..], &["redrive"]] {
        let ran = dlq(
            &rig.server,
            &[words, &["--yes", "--stream", "DLQ"]].concat(),
        )
        .await;
        assert_eq!(
            (ran.code, ran.text().as_str()),
            (Some(1), ""),
            "{}",
            ran.err
        );
        assert!(ran.err.contains("allows no deletion"), "{}", ran.err);
    }
    assert_eq!(
        rig.client.stream_info("SRC").await["state"]["messages"],
        0,
        "nothing was sent again"
    );
}

/// Starts a slow redrive of 20 dead letters, and returns when the first ones are deleted.
async fn redriving(rig: &Rig) -> tokio::process::Child {
    let parts = (1..=20)
        .flat_map(|sequence| letter(&envelope(sequence).build(), SINK, Format::Json, 65_536));
    rig.client.store_parts("dlq.src", parts.collect()).await;
    let child = start_dlq(
        &rig.server,
        &["redrive", "--stream", "DLQ", "--yes", "--rate", "2"],
    );
    eventually("the redrive has begun", async || {
        match left(rig, "DLQ").await {
            20 => Err("20 letters".into()),
            _ => Ok(()),
        }
    })
    .await;
    child
}

/// The server has the same error for this as for a message that is gone.
#[tokio::test]
async fn a_deletion_that_fails_is_reported_and_stops_the_redrive() {
    on_both(async |kind| {
        let rig = RigPlan::default().on(kind).start().await;
        let child = redriving(&rig).await;
        let mut config = rig.client.stream_info("DLQ").await["config"].clone();
        config["deny_delete"] = json!(true);
        rig.client.update_stream(&config).await;
        let ran = timeout(DEADLINE, child.wait_with_output())
            .await
            .unwrap()
            .unwrap();
        let said = String::from_utf8([ran.stdout, ran.stderr].concat()).unwrap();
        let deleted = 20 - left(&rig, "DLQ").await;
        assert!(
            said.starts_with(&format!(
                "redriven {deleted}, kept 0, sent and not deleted "
            )),
            "{said}"
        );
        assert!(
            ran.status.code() == Some(1) && said.contains("allows no deletion"),
            "{said}"
        );
        assert!(
            !said.contains("gone already") && left(&rig, "SRC").await < 20,
            "{said}"
        );
    })
    .await;
}

#[tokio::test]
async fn a_letter_that_is_deleted_during_its_redrive_is_gone_already() {
    let rig = Rig::start().await;
    let parts = (1..=2)
        .flat_map(|sequence| letter(&envelope(sequence).build(), SINK, Format::Json, 65_536));
    rig.client.store_parts("dlq.src", parts.collect()).await;
    // The test confirms the messages in place of a stream, and deletes their letters first.
    let mut published = rig.client.core().subscribe("back.x").await.unwrap();
    rig.client.api("INFO", &Value::Null).await;
    let confirm = async {
        for sequence in 1..=2 {
            let message = timeout(DEADLINE, published.next()).await.unwrap().unwrap();
            rig.client.delete_many("DLQ", &[sequence]).await;
            let confirmation = json!({ "stream": "SRC", "seq": sequence }).to_string();
            rig.client
                .core()
                .publish(message.reply.unwrap(), confirmation.into())
                .await
                .unwrap();
        }
    };
    let (ran, ()) = tokio::join!(
        dlq(
            &rig.server,
            &["redrive", "--stream", "DLQ", "--to", "back.x", "--yes"]
        ),
        confirm
    );
    let ran = ran.assert_success();
    assert_eq!(
        (ran.text().as_str(), ran.err.matches("gone already").count()),
        ("redriven 2, kept 0\n", 2)
    );
}

#[tokio::test]
async fn an_export_is_read_as_editors_save_it() {
    let rig = Rig::start().await;
    fill(&rig).await;
    rig.client
        .create_stream(&json!({ "name": "COPY", "subjects": ["copy.>"] }))
        .await;
    let text = dlq(&rig.server, &["export", "--stream", "DLQ"])
        .await
        .assert_success()
        .text();
    let windows = format!("\u{feff}{}\r\n \r\n", text.replace('\n', "\r\n"));
    let file = rig.folder().join("letters");
    let import = async |path: &str| {
        dlq(
            &rig.server,
            &[
                "import", path, "--stream", "COPY", "--to", "copy.x", "--yes",
            ],
        )
        .await
    };
    for bytes in [
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.into_bytes(),
    ] {
        std::fs::write(&file, bytes).unwrap();
        assert!(
            import(file.to_str().unwrap())
                .await
                .assert_success()
                .text()
                .starts_with("imported 4 messages")
        );
    }
    assert_eq!(left(&rig, "COPY").await, 4);
    let endless = import("/dev/zero").await;
    assert!(
        endless.code == Some(1) && endless.err.contains("line 1 has a NUL"),
        "{endless:?}"
    );
}

#[tokio::test]
async fn exported_letters_are_imported_whole_and_once() {
    let rig = Rig::start().await;
    fill(&rig).await;
    let config = json!({ "name": "COPY", "subjects": ["copy.>"], "retention": "limits", "storage": "file",
                         "num_replicas": 1, "discard": "new" });
    rig.client.create_stream(&config).await;
    let lines = dlq(&rig.server, &["export", "--stream", "DLQ"])
        .await
        .assert_success();
    assert_eq!(lines.lines().len(), 4);
    let file = rig.folder().join("letters");
    std::fs::write(&file, &lines.out).unwrap();
    let file = file.to_str().unwrap();
    let words = [
        "import", file, "--stream", "COPY", "--to", "copy.src", "--yes",
    ];
    let ran = dlq(&rig.server, &words).await.assert_success();
    assert_eq!(
        ran.text(),
        "imported 4 messages (0 of them were there already), refused 0\n"
    );
    let ran = dlq(&rig.server, &words).await.assert_success();
    assert_eq!(
        ran.text(),
        "imported 4 messages (4 of them were there already), refused 0\n"
    );
    assert_eq!(left(&rig, "COPY").await, 4);
    let ran = dlq(&rig.server, &["import", file, "--stream", "DLQ", "--yes"])
        .await
        .assert_success();
    assert_eq!(
        ran.text(),
        "imported 4 messages (4 of them were there already), refused 0\n"
    );
    assert_eq!(
        left(&rig, "DLQ").await,
        4,
        "the stream still has the letters that were exported"
    );
    for sequence in ["1", "2", "3"] {
        let raw = async |stream: &str| {
            dlq(
                &rig.server,
                &["show", sequence, "--raw", "--stream", stream],
            )
            .await
            .assert_success()
            .out
        };
        assert!(raw("DLQ").await == raw("COPY").await, "{sequence}");
    }
    dlq(
        &rig.server,
        &[
            "discard",
            "1",
            "--stream",
            "COPY",
            "--because",
            "x",
            "--yes",
        ],
    )
    .await
    .assert_success();
    let swallowed = dlq(&rig.server, &words).await;
    assert_eq!(swallowed.code, Some(1));
    assert!(
        swallowed
            .err
            .contains("line 1: refused: it was imported and deleted"),
        "{}",
        swallowed.err
    );
    let elsewhere = dlq(&rig.server, &["import", file, "--stream", "COPY", "--yes"]).await;
    assert!(
        elsewhere.code == Some(1) && elsewhere.text().contains("refused 4"),
        "DLQ captures the subject"
    );
}

#[tokio::test]
async fn another_message_with_the_id_of_an_import_is_not_taken_for_it() {
    let rig = Rig::start().await;
    fill(&rig).await;
    let config = json!({ "name": "COPY", "subjects": ["copy.>"], "retention": "limits", "storage": "file",
                         "num_replicas": 1, "discard": "new" });
    rig.client.create_stream(&config).await;
    let lines = dlq(&rig.server, &["export", "1", "--stream", "DLQ"])
        .await
        .assert_success();
    let line = &lines.lines()[0];
    let mut headers = async_nats::HeaderMap::new();
    let id = format!(
        "jetsink.import.DLQ.1.{}",
        line["stored_at"].as_str().unwrap()
    );
    headers.insert("Nats-Msg-Id", id.as_str());
    rig.client
        .publish_with("copy.src", headers, "garbage")
        .await;
    let file = rig.folder().join("letters");
    std::fs::write(&file, &lines.out).unwrap();
    let words = [
        "import",
        file.to_str().unwrap(),
        "--stream",
        "COPY",
        "--to",
        "copy.src",
        "--yes",
    ];
    let ran = dlq(&rig.server, &words).await;
    assert_eq!(ran.code, Some(1));
    assert_eq!(
        ran.text(),
        "imported 0 messages (0 of them were there already), refused 1\n"
    );
    assert!(
        ran.err
            .contains("another message, 1 of stream COPY, has its id"),
        "{}",
        ran.err
    );
}

#[tokio::test]
async fn new_letters_are_followed() {
    let rig = Rig::start().await;
    fill(&rig).await;
    let last = dlq(
        &rig.server,
        &[
            "tail",
            "--stream",
            "DLQ",
            "-n",
            "2",
            "--no-follow",
            "--format",
            "json",
        ],
    )
    .await
    .assert_success();
    let sequences: Vec<_> = last
        .lines()
        .iter()
        .map(|line| line["sequence"].as_u64().unwrap())
        .collect();
    assert_eq!(sequences, [2, 3]);
    let mut child = start_dlq(&rig.server, &["tail", "--stream", "DLQ", "-n", "1"]);
    let mut out = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut next = async || {
        timeout(DEADLINE, out.next_line())
            .await
            .expect("no line")
            .unwrap()
            .unwrap()
    };
    assert!(next().await.contains("REASON"));
    assert!(next().await.contains("SRC/3"));
    assert!(next().await.contains("made by a test"));
    for number in 10..13 {
        rig.client
            .store_parts(
                "dlq.src",
                letter(&envelope(number).build(), SIZE, Format::Json, 65_536),
            )
            .await;
        assert!(next().await.contains(&format!("SRC/{number}")));
        assert!(next().await.contains("made by a test"));
    }
    child.kill().await.unwrap();
}

#[tokio::test]
async fn only_new_letters_are_followed_on_request() {
    let rig = Rig::start().await;
    fill(&rig).await;
    let mut child = start_dlq(
        &rig.server,
        &["tail", "--stream", "DLQ", "--new", "--format", "json"],
    );
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    // Nothing shows when the command has read the stream, so letters keep coming until it shows one.
    let mut sequence = 3;
    let first = eventually("a letter is shown", async || {
        sequence += 1;
        rig.client
            .store_parts(
                "dlq.src",
                letter(&envelope(sequence).build(), SINK, Format::Json, 65_536),
            )
            .await;
        lines
            .next_line()
            .now_or_never()
            .ok_or_else(|| "no line".to_owned())
    })
    .await;
    let first: Value = serde_json::from_str(&first.unwrap().unwrap()).unwrap();
    assert!(first["stream_sequence"].as_u64().unwrap() > 3, "{first}");
}

#[tokio::test]
async fn a_stream_for_dead_letters_is_made_once_and_never_altered() {
    let rig = RigPlan::default()
        .dead_letters("duplicate_window", 120_000_000_000_u64)
        .dead_letters("discard", "old")
        .dead_letters("max_msgs", 100)
        .start()
        .await;
    let words = [
        "init",
        "--stream",
        "NEW",
        "--subject",
        "new.dlq",
        "--max-age",
        "90d",
    ];
    let ran = dlq(&rig.server, &words).await.assert_success();
    assert_eq!(ran.text(), "created stream NEW for new.dlq\n");
    let config = rig.client.stream_info("NEW").await["config"].clone();
    assert_eq!(
        (&config["retention"], &config["discard"]),
        (&json!("limits"), &json!("new"))
    );
    assert_eq!(
        (&config["allow_direct"], &config["duplicate_window"]),
        (&json!(true), &json!(300_000_000_000_u64))
    );
    assert_eq!(
        dlq(&rig.server, &words).await.assert_success().text(),
        "stream NEW exists and is suitable\n"
    );
    let other = dlq(
        &rig.server,
        &["init", "--stream", "DLQ", "--subject", "dlq.src"],
    )
    .await;
    assert_eq!(other.code, Some(1));
    assert!(
        other.err.contains("is left as it is") && other.err.contains("duplicate_window"),
        "{}",
        other.err
    );
    assert!(other.err.contains("discard: "), "{}", other.err);
    let file = rig.folder().join("jetsink.toml");
    std::fs::write(&file, rig.settings().text()).unwrap();
    let printed = dlq(
        &rig.server,
        &["init", "-c", file.to_str().unwrap(), "--print"],
    )
    .await
    .assert_success();
    assert!(
        printed.text().contains(r#""subjects":["dlq.src"]"#),
        "{}",
        printed.text()
    );
}

#[tokio::test]
async fn a_stream_for_dead_letters_needs_no_name() {
    let rig = RigPlan::default().start().await;
    let mut settings = rig.settings();
    settings
        .unset("dead_letter.stream")
        .set("dead_letter.subject", "rejected.src");
    let file = rig.folder().join("jetsink.toml");
    std::fs::write(&file, settings.text()).unwrap();
    let words = ["init", "-c", file.to_str().unwrap(), "--without-advisories"];
    let printed = dlq(&rig.server, &[&words[..], &["--print"]].concat())
        .await
        .assert_success();
    assert!(
        printed.text().contains("nats stream add 'SRC_DLQ'"),
        "{printed:?}"
    );
    assert_eq!(
        dlq(&rig.server, &words).await.assert_success().text(),
        "created stream SRC_DLQ for rejected.src\n"
    );
    // `init` takes the stream that already captures the subject, whatever its name is.
    std::fs::write(&file, settings.set("dead_letter.subject", "dlq.src").text()).unwrap();
    let ran = dlq(&rig.server, &words).await.assert_success();
    assert!(
        ran.text().contains("stream DLQ exists and is suitable"),
        "{ran:?}"
    );
}
