//! Audits of directories: beside a daemon, with damaged files, and what is refused.

use std::fs;

use jetsink_harness::audit::{audit, counts, files_below, finds_and_repairs, lose_next, store};
use jetsink_harness::{Daemon, RigPlan, Sandbox, ServerKind, sequences, small};
use serde_json::{Value, json};

use crate::commands::check::granted::restricted;

#[tokio::test]
async fn an_audit_stays_clean_while_a_daemon_rotates_and_compresses() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut settings = rig.settings_with_usual_limits();
    settings
        .set("sink.file.rotate_bytes", "64 KiB")
        .set("sink.file.compression", "zstd")
        .set("sink.file.partition", "subject")
        .set("delivery.rate_limit", 200);
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    let body = format!("{{\"pad\":\"{}\"}}", "x".repeat(8000)).into_bytes();
    for round in 0..6 {
        let subject = format!("src.{}", round % 2);
        rig.client
            .publish_many(&subject, vec![body.clone(); 80])
            .await;
        let report = audit(&settings, &[]).await;
        assert_eq!(report["clean"], true, "{report}");
        let count = |outcome: &str| report["counts"][outcome].as_u64().unwrap();
        assert!(
            count("stored") >= report["ack_floor"].as_u64().unwrap(),
            "{report}"
        );
        assert_eq!(
            count("stored") + count("unsettled"),
            80 * (round + 1),
            "{report}"
        );
    }
    rig.drained().await;
    assert_eq!(
        counts(&audit(&settings, &[]).await),
        json!({ "stored": 480 })
    );
    daemon.stop().await;

    let files = files_below(&rig.sink());
    let compressed = files.iter().find(|path| path.extension().unwrap() == "zst");
    let (path, bytes) = compressed
        .map(|path| (path, fs::read(path).unwrap()))
        .unwrap();
    fs::write(path, &bytes[..bytes.len() / 2]).unwrap();
    let report = audit(&settings, &[]).await;
    assert!(report["unchecked"]["unreadable"].is_array(), "{report}");
    assert_eq!(report["counts"]["missing"], 0);
    assert_eq!(report["clean"], false);
    let repair = audit(&settings, &["--repair", "1..480", "--yes"]).await;
    assert_eq!(repair["repaired"], 0);
    let warning = report["warnings"][0].as_str().unwrap();
    assert!(warning.starts_with(path.to_str().unwrap()), "{warning}");
}

#[tokio::test]
async fn one_file_per_message_is_audited_by_name_also_on_a_headers_only_durable() {
    for (record, is_headers_only) in [("full", true), ("payload", false)] {
        let plan = RigPlan::unlimited_deliveries().durable("headers_only", is_headers_only);
        let rig = plan.start().await;
        let mut settings = rig.settings();
        settings
            .unset("sink")
            .set("sink.type", "files")
            .set("sink.files.record", record)
            .set("sink.files.directory", rig.sink().to_str().unwrap());
        if is_headers_only {
            settings.set("consumer.headers_only", "expected");
        }
        rig.client.publish_many("src.a", small(3)).await;
        store(&rig, &settings).await;
        let files = files_below(&rig.sink());
        let content = fs::read_to_string(&files[1]).unwrap();
        fs::remove_file(&files[1]).unwrap();
        let backup = rig.sink().join("backup");
        fs::create_dir(&backup).unwrap();
        fs::copy(&files[2], backup.join(files[2].file_name().unwrap())).unwrap();
        let after = finds_and_repairs(&settings, &["2"]).await;
        assert_eq!(after["doubled"], json!(["3"]));
        assert_eq!(fs::read_to_string(&files[1]).unwrap(), content);
    }
}

#[tokio::test]
async fn the_records_of_an_earlier_stream_do_not_count() {
    let plan = RigPlan::unlimited_deliveries();
    let rig = plan.clone().start().await;
    rig.client.publish_many("src.a", small(4)).await;
    store(&rig, &rig.settings()).await;
    rig.client.api("STREAM.DELETE.SRC", &Value::Null).await;
    plan.make(&rig.client).await;
    rig.client.publish_many("src.a", small(3)).await;
    let before = audit(&rig.settings(), &[]).await;
    assert_eq!(counts(&before), json!({ "unsettled": 3 }));
    lose_next(&rig.client, "SRC").await;
    store(&rig, &rig.settings()).await;
    let after = finds_and_repairs(&rig.settings(), &["1"]).await;
    assert_eq!(counts(&after), json!({ "stored": 3 }));
    assert_eq!(sequences(&rig.sink()), [1, 1, 2, 2, 3, 3, 4]);
}

#[tokio::test]
async fn an_audit_runs_under_its_permissions_and_refuses_what_it_cannot_read() {
    let mut sandbox = Sandbox::start(ServerKind::New).await;
    sandbox.stream("A", json!({})).await;
    sandbox.durable("A", "w", json!({})).await;
    sandbox.client.publish_many("a.x", small(2)).await;
    let mut settings = sandbox.settings("A");
    let absent = sandbox.run(&settings, &["audit"]).await;
    assert_eq!(absent.code, Some(69), "{}", absent.err);
    fs::create_dir(sandbox.sink()).unwrap();
    for (key, value, code, words) in [
        (
            "sink.file.record",
            "payload",
            78,
            "does not identify its message",
        ),
        ("consumer.durable", "other", 69, "has no durable other"),
    ] {
        let ran = sandbox
            .run(settings.clone().set(key, value), &["audit"])
            .await;
        assert_eq!(ran.code, Some(code), "{}", ran.err);
        assert!(ran.err.contains(words), "{}", ran.err);
    }
    let mut stdout = settings.clone();
    stdout.unset("sink").set("sink.type", "stdout");
    let unsupported = sandbox.run(&stdout, &["audit"]).await;
    assert_eq!(unsupported.code, Some(78));
    assert!(unsupported.err.contains("stdout sink cannot be read back"));
    let beyond = sandbox
        .run(&settings, &["audit", "--sequence", "3.."])
        .await;
    assert_eq!(beyond.code, Some(69), "{}", beyond.text());
    let open_ended = sandbox.run(&settings, &["audit", "--repair", "1.."]).await;
    assert_eq!(open_ended.code, Some(2));

    lose_next(&sandbox.client, "A").await;
    let block = sandbox
        .run(&settings, &["permissions", "--for", "audit"])
        .await;
    restricted(&mut sandbox, &mut settings, &block.assert_success().text()).await;
    let report = audit(&settings, &[]).await;
    assert_eq!(counts(&report), json!({ "missing": 1, "unsettled": 1 }));
    assert_eq!(fs::read_dir(sandbox.sink()).unwrap().count(), 0);
}
