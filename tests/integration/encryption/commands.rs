//! `decrypt`, `keygen`, `check`, `explain` and `config import`, and the reader of the guide.

use std::fs::{self, File};
use std::process::Command;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use jetsink_harness::{Daemon, Rig, Settings};
use serde_json::{Value, json};

use super::{Keys, assert_hidden, body, json, visible_content};

const GUIDE: &str = include_str!("../../../docs/guides/encryption.md");
/// Envelopes that nats-sinks 0.4.3 (https://pypi.org/project/nats-sinks/) has made with test keys,
/// some of them changed afterwards, each with the verdict of nats-sinks.
const VECTORS: &str = include_str!("../../stored/vectors/encryption.jsonl");
const PIPELINE: &str =
    "nats.servers = ['nats://127.0.0.1:1']\nconsumer.stream = 'S'\nconsumer.durable = 'd'\n";

#[tokio::test]
async fn the_vectors_of_nats_sinks_give_their_results() {
    let keys = Keys::new().await;
    assert_eq!(VECTORS.lines().count(), 15);
    for vector in VECTORS.lines().map(json) {
        let (id, key) = vector["keys"].as_object().unwrap().iter().next().unwrap();
        keys.write("shared.key", key.as_str().unwrap());
        let flags = format!("--key {id}=shared.key --raw");
        let ran = keys
            .decrypt(&flags, vector["envelope"].as_str().unwrap())
            .await;
        let expected = match vector["expect"].as_str().unwrap() {
            "opens" => {
                let plain = vector["plaintext_base64"].as_str().unwrap();
                (Some(0), BASE64_STANDARD.decode(plain).unwrap())
            }
            _ => (Some(1), Vec::new()),
        };
        assert_eq!(
            (ran.code, ran.out),
            expected,
            "{}: {}",
            vector["name"],
            ran.err
        );
    }
}

/// The lines of the file sink for these messages.
async fn stored(rules: &str, messages: &[(&str, &[u8])]) -> Vec<String> {
    let rig = Rig::start().await;
    let mut signed = async_nats::HeaderMap::new();
    signed.insert("Nats-Sinks-Authenticity-Signature", "CANARY");
    for (subject, payload) in messages {
        rig.client
            .publish_with(subject, signed.clone(), *payload)
            .await;
    }
    let daemon = Daemon::start(rig.settings().merge(&Settings::parse(rules)), &[]);
    rig.drained().await;
    daemon.stop().await;
    let text = String::from_utf8(visible_content(&rig.sink())).unwrap();
    text.lines().map(str::to_owned).collect()
}

#[tokio::test]
async fn rules_choose_the_format_and_decrypt_names_each_line_that_does_not_open() {
    let keys = Keys::new().await;
    let keygen = format!(
        "keygen --algorithm aes-256-gcm --output {}",
        keys.path("shared.key")
    );
    let shared = keys
        .run(&keygen)
        .await
        .assert_success()
        .text()
        .replace("\">\"", "'src.shared'");
    let rules = format!(
        "transform.rules = [{{ subject = 'src.masked', mask = ['payload.n'] }}, {{}}]
         [[encryption.rules]]\nsubject = 'src.open'\nenabled = false\n{shared}{}",
        keys.rule("src.>", &["a"])
    );
    let text = body(1);
    let messages: [(&str, &[u8]); 6] = [
        ("src.a", text.as_bytes()),
        ("src.a", b"\xff\x00"),
        ("src.masked", text.as_bytes()),
        ("src.shared", text.as_bytes()),
        ("src.open", b"{}"),
        ("src.a", b""),
    ];
    let lines = stored(&rules, &messages).await;
    assert_hidden("the sink", lines[..4].concat());
    let theirs = &json(&lines[3])["payload"]["_nats_sinks_encryption"];
    assert_eq!(
        (&theirs["key_id"], theirs.get("plaintext_sha256")),
        (&json!("key-1"), None)
    );

    let ran = keys
        .decrypt("--key a.key --key shared.key", lines.join("\n"))
        .await
        .assert_success();
    assert_eq!(ran.err, "2 lines had no envelope\n");
    let records = ran.lines();
    assert_eq!(records[0]["payload"], json(&text));
    assert_eq!(records[1]["payload"]["payload"], "/wA=");
    assert_eq!(
        (&records[2]["payload"]["n"], &records[2]["transformed"]),
        (&json!("***"), &json!(true))
    );
    assert_eq!(records[3]["payload"], json(&text));
    assert_eq!(records[4..], [json(&lines[4]), json(&lines[5])]);

    let record = json(&lines[0]);
    let with = |pointer: &str, value: Value| {
        let mut changed = record.clone();
        *changed.pointer_mut(pointer).unwrap() = value;
        changed.to_string()
    };
    let other = json(&lines[1]);
    let moved = with("/payload", other["payload"].clone());
    let cases = [
        (moved.clone(), "belongs to another message, SRC.2."),
        (
            with("/stream", json!("OTHER")),
            "belongs to another message",
        ),
        (
            with("/timestamp", other["timestamp"].clone()),
            "belongs to another message",
        ),
        (
            with("/payload/_jetsink_sealed/of", json!("SRC.1.1")),
            "was changed",
        ),
        (
            with("/payload/_jetsink_sealed/v", json!(2)),
            "use a newer jetsink",
        ),
        (lines[3].clone(), "it needs the key key-1"),
        (lines[0].split_at(100).0.to_owned(), "it is not JSON"),
    ];
    let input: Vec<_> = cases
        .iter()
        .map(|(line, _)| line)
        .chain([&lines[0]])
        .cloned()
        .collect();
    let ran = keys.decrypt("--key a.key --raw", input.join("\n")).await;
    assert_eq!((ran.code, ran.text()), (Some(1), text));
    for ((number, (_, cause)), error) in (1..).zip(&cases).zip(ran.err.lines()) {
        assert!(
            error.starts_with(&format!("input, line {number}: ")) && error.contains(cause),
            "{error}"
        );
    }
    assert!(
        ran.err.ends_with("7 lines could not be decrypted\n"),
        "{}",
        ran.err
    );
    assert_eq!(
        keys.decrypt("--key a.key --raw --ignore-identity", moved)
            .await
            .out,
        b"\xff\x00"
    );

    // No byte of an envelope can change unnoticed.
    let envelope = record["payload"].to_string().into_bytes();
    let changed = (0..envelope.len()).map(|position| {
        let mut changed = envelope.clone();
        changed[position] ^= 1;
        changed
    });
    let changed: Vec<_> = changed.collect();
    let ran = keys
        .decrypt("--key a.key --raw", changed.join(&b'\n'))
        .await;
    assert_eq!((ran.code, ran.out), (Some(1), Vec::new()));
}

#[tokio::test]
async fn the_reader_of_the_guide_opens_records() {
    // tests/tools.sh installs the package `cryptography` along with moto.
    let packages = concat!(env!("CARGO_MANIFEST_DIR"), "/target/tools/moto-files");
    let keys = Keys::new().await;
    let messages: [(&str, &[u8]); 2] = [("src.a", b"{\"n\":1}"), ("src.a", b"\xff")];
    keys.write(
        "records",
        stored(&keys.rule(">", &["a", "b"]), &messages)
            .await
            .join("\n"),
    );
    let (_, reader) = GUIDE.split_once("```python\n").unwrap();
    keys.write("reader.py", reader.split_once("```").unwrap().0);
    let output = Command::new("python3")
        .env("PYTHONPATH", packages)
        .args([&keys.path("reader.py"), "b", &keys.path("b.key")])
        .stdin(File::open(keys.path("records")).unwrap())
        .output()
        .unwrap();
    assert_eq!(output.stdout, b"{\"n\":1}\n\xff\n", "{output:?}");
}

#[tokio::test]
async fn check_refuses_what_would_read_or_show_a_body() {
    let keys = Keys::new().await;
    let rule = keys.rule("s.secret.>", &["a"]);
    let check = async |settings: &str, rules: &str| {
        keys.write("jetsink.toml", format!("{PIPELINE}{settings}\n{rules}"));
        keys.run("check").await
    };
    let table = |more: &str| {
        format!("sink = {{ type = 'sqlite', sqlite = {{ path = '/t.db', table = 't', {more} }} }}")
    };
    let stdout = "sink.type = 'stdout'";
    for (settings, key) in [
        (table("columns = { n = 'payload.n' }"), "sink.sqlite.columns.n"),
        (table("columns = { n = 'size(payload)' }"), "sink.sqlite.columns.n"),
        (table("rows = 'payload.items', columns = { n = 'item.n' }"), "sink.sqlite.rows"),
        (table("key = ['subject'], delete_when = 'payload.gone'"), "sink.sqlite.delete_when"),
        ("sink = { type = 'file', file = { directory = '/d', partition = '{payload.n}' } }".into(), "sink.file.partition"),
        ("sink = { type = 'http', http = { url = 'https://example.com/{payload.n}' } }".into(), "sink.http.url"),
        ("sink = { type = 'mqtt', mqtt = { url = 'mqtt://localhost', topic = '{payload.n}' } }".into(), "sink.mqtt.topic"),
        ("sink = { type = 'nats', nats = { stream = 'C', subject = 'c.{payload.n}' } }".into(), "sink.nats.subject"),
        (
            "sink = { type = 'object_store', object_store = { url = 's3://b', format = 'parquet', columns = { n = { value = 'payload.n' } } } }".into(),
            "sink.object_store.columns.n",
        ),
        (format!("{stdout}\ndead_letter = {{ subject = 'dlq', format = 'original' }}"), "dead_letter.format"),
    ] {
        let ran = check(&settings, &rule).await;
        let is_named = ran.err.contains(key) && ran.err.contains("encryption.rules[0] encrypts");
        assert!(ran.code == Some(78) && is_named, "{settings}: {ran:?}");
        check(&format!("consumer.filter_subjects = ['s.open.>']\n{settings}"), &rule).await.assert_success();
    }
    check(
        &table("columns = { body = 'payload', region = 'tokens[1]' }"),
        &rule,
    )
    .await
    .assert_success();

    let exempt = "[[encryption.rules]]\nenabled = false\n";
    for (rules, cause) in [
        (format!("{exempt}{rule}"), "never reached"),
        ("[[encryption.rules]]".into(), "recipients: is missing"),
        (
            "[[encryption.rules]]\nkey_file = 'k'".into(),
            "belongs to a shared key",
        ),
        (keys.rule(">", &["a", "a"]), "an earlier recipient"),
        (rule.replace("a.pub", "a.key"), "it is a private key"),
    ] {
        let ran = check(stdout, &rules).await;
        assert!(
            format!("{}{}", ran.text(), ran.err).contains(cause),
            "{rules}: {ran:?}"
        );
    }
    assert!(
        keys.decrypt("--key a.pub", "")
            .await
            .err
            .contains("it is a public key")
    );

    // Neither command needs the key.
    check(stdout, &rule).await.assert_success();
    fs::remove_file(keys.path("a.pub")).unwrap();
    let explained = keys
        .run("explain --subject s.secret.x --payload a.key")
        .await
        .assert_success()
        .text();
    assert!(
        explained.contains("encryption      for a\n  encryption.rules[0]"),
        "{explained}"
    );
    let explained = keys
        .run("explain --subject s.other")
        .await
        .assert_success()
        .text();
    assert!(
        explained.contains("encryption      none: no rule matches"),
        "{explained}"
    );
    keys.write("cases.toml", "[[case]]\nname = 'a'\nsubject = 's.secret.x'\npayload = '{}'\nexpect = 'pass'\nstored_payload = '{}'");
    keys.run("test cases.toml").await.assert_success();
}

#[tokio::test]
async fn import_translates_the_rules_and_drops_the_policy_that_they_meet() {
    let keys = Keys::new().await;
    let theirs = json!({
        "nats": { "url": "nats://127.0.0.1:1", "stream": "S", "consumer": "d", "subject": "s.>" },
        "sink": { "type": "file", "directory": "/d" },
        "encryption": { "enabled": true, "key_id": "all", "key_b64_env": "KEY", "rules": [
            { "subject": "s.open.>", "enabled": false },
            { "subject": "s.secret.>", "key_id": "own" },
        ] },
        "pre_sink_policy": { "enabled": true, "rules": [
            { "subject": "s.secret.>", "require_encrypted_payload": true },
            { "subject": "s.>", "require_encrypted_payload": true },
        ] },
    });
    keys.write("theirs.json", theirs.to_string());

    let ran = keys.run("config import theirs.json").await;

    let ours: Value = toml::from_str(&ran.text()).unwrap();
    let rule = |subject, id| json!({ "subject": subject, "format": "nats-sinks", "key_id": id, "key_env": "KEY" });
    let rules = json!([{ "subject": "s.open.>", "enabled": false }, rule("s.secret.>", "own"), rule(">", "all")]);
    assert_eq!(ours["encryption"]["rules"], rules);
    let policy = &ours["pre_sink_policy"]["rules"];
    assert_eq!(policy[0].get("require_encrypted_payload"), None);
    assert_eq!(policy[1]["require_encrypted_payload"], true);
    assert_eq!(
        (ran.code, ran.err.lines().count()),
        (Some(1), 1),
        "{}",
        ran.err
    );
    assert!(
        ran.err
            .starts_with("pre_sink_policy.rules[1].require_encrypted_payload: ")
    );
}
