//! `config import --output`: the folder that it writes routes messages as nats-sinks does.

use std::fs;
use std::path::Path;

use async_nats::HeaderMap;
use jetsink_harness::{Daemon, Rig};
use serde_json::{Value, json};

use super::folder::run_in;

/// The stream sequences of the records of a `files` sink.
fn stored(directory: &Path) -> Vec<u64> {
    let paths = directory
        .read_dir()
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let records = paths.filter(|path| path.extension().is_some_and(|found| found == "json"));
    let sequence = |path| {
        let record: Value = serde_json::from_slice(&fs::read(path).unwrap()).unwrap();
        record["stream_sequence"].as_u64()
    };
    let mut sequences: Vec<_> = records.filter_map(sequence).collect();
    sequences.sort_unstable();
    sequences
}

#[tokio::test]
async fn each_sink_gets_the_messages_of_its_routes() {
    let rig = Rig::start().await;
    let sinks = ["urgent", "eu.archive", "tagged", "rest", "unused"].map(|name| {
        let directory = rig.folder().join(name);
        let sink = json!({ "type": "file", "directory": directory, "partition_by_subject": false });
        (name.to_owned(), sink)
    });
    let urgent = json!({
        "subject": "src.*.orders",
        "priority": ["high", "fl\"ash"],
        "labels_none": "test",
    });
    let tagged = json!({
        "labels_any": "a;b",
        "headers": [{ "name": "X-Route", "values": "tag" }],
    });
    let theirs = json!({
        "nats": { "url": rig.server.url(), "stream": "SRC", "consumer": "old", "subject": "src.>" },
        "sink": { "type": "fanout" },
        "sinks": Value::from_iter(sinks),
        "routing": {
            "enabled": true,
            "no_match": "default_route",
            "default_targets": "rest",
            "routes": [
                { "name": "urgent", "match": urgent, "targets": "urgent" },
                { "name": "eu", "match": { "subject": "*.eu.>" }, "targets": ["eu.archive"] },
                { "name": "tagged", "match": tagged, "targets": [{ "sink": "tagged", "required": false }, "urgent"] },
            ],
        },
    });
    fs::write(rig.folder().join("theirs.json"), theirs.to_string()).unwrap();
    let (code, _, err) = run_in(rig.folder(), "config import theirs.json");
    assert!(
        code == Some(78) && err.contains("--output DIRECTORY"),
        "{err}"
    );
    let (code, out, err) = run_in(rig.folder(), "config import theirs.json --output p");
    assert_eq!((code, out.lines().count()), (Some(1), 5), "{out}{err}");
    for line in [
        "a new durable",
        "no sink is optional",
        "no route leads to \"unused\"",
    ] {
        assert!(err.contains(line), "{err}");
    }
    let (code, _, err) = run_in(rig.folder(), "config import theirs.json --output p");
    assert!(code == Some(1) && err.contains("it is not empty"), "{err}");

    let (priority, labels) = ("Nats-Sinks-Priority", "Nats-Sinks-Labels");
    for (subject, lines) in [
        ("src.eu.orders", &[(priority, "high")] as &[_]),
        ("src.eu.orders", &[(priority, "high"), (labels, "a;test")]),
        ("src.us.orders", &[(priority, "fl\"ash")]),
        ("src.us.orders", &[(labels, "b"), ("x-route", "tag")]),
        ("src.eu.returns", &[(labels, "b"), ("X-Route", "tag")]),
        ("src.us.orders", &[("X-Route", "tag")]),
        ("src.us", &[]),
    ] {
        let mut headers = HeaderMap::new();
        for (name, value) in lines {
            headers.insert(*name, *value);
        }
        rig.client.publish_with(subject, headers, "{}").await;
    }
    let quick_stop = [("JETSINK_CONSUMER__EXPIRES", "1s")];
    let mut daemon = Daemon::start_folder(&rig.folder().join("p"), &quick_stop);
    daemon.ready().await;
    for (name, expected) in [
        ("urgent", [1_u64, 3, 4].as_slice()),
        ("eu.archive", &[2, 5]),
        ("tagged", &[4]),
        ("rest", &[6, 7]),
    ] {
        let durable = format!("old-{}", name.replace('.', "-"));
        rig.settled("SRC", &durable).await;
        assert_eq!(stored(&rig.folder().join(name)), expected, "{name}");
    }
    let narrowed = rig.client.consumer_info("SRC", "old-eu-archive").await;
    assert_eq!(narrowed["config"]["filter_subject"], "src.eu.>");
    daemon.stop().await;
}

#[test]
fn untranslatable_key_is_named_with_its_sink() {
    let root = tempfile::tempdir().unwrap();
    let import = |conditions: Value, out: &str| {
        let hook = json!({ "type": "http", "url": "https://127.0.0.1:1/?token=CANARY" });
        let theirs = json!({
            "nats": { "stream": "S", "consumer": "c", "subject": "a.>" },
            "sink": {
                "type": "fanout",
                "sinks": { "db": { "type": "oracle" }, "hook": hook },
                "routes": [{ "name": "r", "match": conditions, "targets": ["db", "hook"] }],
            },
        });
        fs::write(root.path().join("theirs.json"), theirs.to_string()).unwrap();
        run_in(
            root.path(),
            &format!("config import theirs.json --output {out}"),
        )
    };
    let (code, _, err) = import(json!({ "subject": "a.b" }), "p");
    assert_eq!(code, Some(78), "{err}");
    for line in [
        "sinks.db: add a [sink]",
        "db.toml has no [sink] yet",
        "sinks.hook.url: write the secret into the file /run/secrets/sink-url-hook",
        "routing.no_match: a message that no route matches gets no dead letter",
    ] {
        assert!(err.contains(line), "{line}\n{err}");
    }
    let hook = fs::read_to_string(root.path().join("p/hook.toml")).unwrap();
    assert!(!(hook + &err).contains("CANARY"));

    let (code, _, err) = import(json!({ "subjekt": "a.b" }), "q");
    assert!(code == Some(65) && err.contains("subjekt"), "{err}");
    assert!(!root.path().join("q").exists());
}
