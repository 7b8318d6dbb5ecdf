//! `decode`: the recipe of the guide, the limits of the daemon, and the commands.

use std::fs;
use std::io::Write as _;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use flate2::Compression;
use flate2::write::GzEncoder;
use jetsink_harness::servers::Postgres;
use jetsink_harness::{Daemon, Jetsink, Rig, RigPlan, Settings};
use rustix::process::Signal;
use serde_json::{Value, json};

const GUIDE: &str = include_str!("../../docs/guides/transform.md");
const VECTORS: &str = include_str!("../decoding/vectors.jsonl");
const ORDER_PROTO: &str = include_str!("../decoding/proto/shop/order.proto");
const DESCRIPTOR_SET: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/decoding/schema.binpb");

/// Field 7 with the number 1, which `shop.Order` does not have.
const NEW_FIELD: &[u8] = b"\x38\x01";

/// The first block of this language in the recipe.
fn recipe(language: &str) -> &'static str {
    let (_, section) = GUIDE.split_once("## Protobuf into PostgreSQL").unwrap();
    let (_, block) = section.split_once(&format!("```{language}\n")).unwrap();
    block.split_once("```").unwrap().0
}

/// The body that a real producer wrote.
fn vector(name: &str) -> Vec<u8> {
    let vector = VECTORS
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap())
        .find(|vector| vector["name"] == name)
        .unwrap();
    BASE64_STANDARD
        .decode(vector["body"].as_str().unwrap())
        .unwrap()
}

fn gzip(body: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(body).unwrap();
    encoder.finish().unwrap()
}

fn with_rules(rig: &Rig, rules: &str) -> Settings {
    let mut settings = rig.settings();
    settings.set("dead_letter.include_payload", true);
    settings.merge(&Settings::parse(rules));
    settings
}

/// The lines of the file sink.
fn stored(rig: &Rig) -> Vec<Value> {
    let mut paths: Vec<_> = fs::read_dir(rig.sink())
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.is_file())
        .collect();
    paths.sort();
    let text: String = paths
        .iter()
        .map(|path| fs::read_to_string(path).unwrap())
        .collect();
    text.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

fn peak_memory_kib(daemon: &Daemon) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", daemon.id())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    line.unwrap().trim_end_matches("kB").trim().parse().unwrap()
}

/// Runs a command in a folder, with these rules in `jetsink.toml`. Gives its exit code and output.
fn run_with_rules(folder: &Path, rules: &str, arguments: &[&str]) -> (Option<i32>, String) {
    let pipeline = "nats.servers = ['nats://127.0.0.1:1']
                    consumer = { stream = 'S', durable = 'd' }
                    sink.type = 'stdout'";
    fs::write(folder.join("jetsink.toml"), format!("{pipeline}\n{rules}")).unwrap();
    let output = Jetsink::new().args(arguments).dir(folder).run_blocking();
    (output.code, output.combined())
}

#[tokio::test]
async fn the_recipe_writes_protobuf_into_postgresql() {
    let rig = Rig::start().await;
    let postgres = Postgres::start().await;
    // The vectors were made with this schema.
    assert_eq!(recipe("proto"), ORDER_PROTO);
    fs::write(rig.folder().join("order.proto"), recipe("proto")).unwrap();
    let recipe = recipe("toml").replace("/etc/jetsink", rig.folder().to_str().unwrap());
    let mut settings = with_rules(&rig, &recipe);
    settings
        .set("nats.servers", vec![rig.server.url()])
        .set("consumer.stream", "SRC")
        .set("consumer.durable", "w")
        .set("sink.postgres.url", postgres.url());
    let damaged = b"\x2a\x09\x12\x07CANARY\xff";
    for body in [
        &vector("order from protoc")[..],
        &vector("empty order"),
        damaged,
        b"\x18\x01",
    ] {
        rig.client.publish("src.orders", body).await;
    }

    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;

    let rows = postgres.sql(
        "SELECT id, placed_at AT TIME ZONE 'UTC', status, total_cents, customer, tags FROM orders \
         ORDER BY stream_sequence",
    );
    assert_eq!(
        rows.await,
        [
            "9007199254740993|2026-03-01 09:30:00.25|PAID|11990|Ada|{gift,express}",
            "0|NULL|PAID|0|NULL|{}",
        ]
    );
    assert_eq!(rig.dead_letters().await, [3]);
    let letter = rig.client.messages("DLQ").await[0].json();
    assert_eq!(letter["payload_base64"], BASE64_STANDARD.encode(damaged));
    let error = GUIDE
        .lines()
        .find(|line| line.starts_with("transform.rules[0].decode"));
    assert!(letter.to_string().contains(error.unwrap()), "{letter}");
    assert!(!daemon.log().contains("CANARY"));
}

#[tokio::test]
async fn unknown_fields_are_counted_until_a_reload_brings_the_new_schema() {
    let rig = Rig::start().await;
    let schema = rig.folder().join("order.proto");
    fs::write(&schema, ORDER_PROTO).unwrap();
    let rules = format!(
        "[[transform.rules]]
         decode = ['protobuf']
         protobuf = {{ proto_files = [{schema:?}], message = 'shop.Order' }}
         mask = ['payload.customer.email']"
    );
    let daemon = Daemon::start(&with_rules(&rig, &rules), &[]);
    let body = [&vector("order")[..], NEW_FIELD].concat();
    rig.client
        .publish_many("src.a", vec![body.clone(); 3])
        .await;
    rig.drained().await;

    let newer = ORDER_PROTO.replace("tags = 6;", "tags = 6; bool is_gift = 7;");
    fs::write(&schema, newer).unwrap();
    daemon.signal(Signal::HUP);
    daemon.logs("SIGHUP: the configuration was reloaded").await;
    rig.client.publish("src.a", body).await;
    rig.drained().await;

    let records = stored(&rig);
    let gifts: Vec<_> = records
        .iter()
        .map(|record| record["payload"]["is_gift"].as_bool())
        .collect();
    assert_eq!(gifts, [None, None, None, Some(true)]);
    assert_eq!(
        records[0]["payload"]["customer"],
        json!({ "name": "Ada", "email": "***" })
    );
    let metrics = daemon.metrics().await.unwrap();
    assert_eq!(
        metrics.sum("jetsink_protobuf_unknown_fields_total", &[]),
        3.0
    );
    let warning = "1 field that the schema does not have, the first with number 7 in shop.Order";
    assert_eq!(daemon.log().matches(warning).count(), 1, "{}", daemon.log());
}

#[tokio::test]
async fn decompressed_bytes_and_deletes_of_a_bucket_are_stored() {
    let rig = Rig::start().await;
    let _daemon = Daemon::start(
        &with_rules(&rig, "[[transform.rules]]\ndecode = 'gzip'"),
        &[],
    );
    rig.client
        .publish("src.a", gzip(br#"{"total":119.90}"#))
        .await;
    rig.client.publish("src.a", gzip(b"plain text")).await;
    let mut delete = async_nats::HeaderMap::new();
    delete.insert("KV-Operation", "DEL");
    rig.client.publish_with("src.a", delete, "").await;
    rig.client.publish("src.a", "").await;
    rig.drained().await;

    let records = stored(&rig);
    assert_eq!(records.len(), 3);
    assert_eq!(records[0]["payload"], json!({ "total": 119.9 }));
    assert!(records[1]["payload"].to_string().contains("plain text"));
    assert_eq!(rig.dead_letters().await, [4]);
}

#[tokio::test]
async fn bombs_are_refused_within_the_memory_limit() {
    let mut plan = RigPlan::unlimited_deliveries();
    plan.server.extra = "max_payload: 2MB".into();
    let rig = plan.start().await;
    let rules = format!(
        "[[transform.rules]]
         subject = 'src.gzip'
         decode = ['gzip']
         [[transform.rules]]
         subject = 'src.zstd'
         decode = ['zstd']
         [[transform.rules]]
         subject = 'src.protobuf'
         decode = ['protobuf']
         protobuf = {{ descriptor_file = {DESCRIPTOR_SET:?}, message = 'kinds.Collections' }}"
    );
    let mut settings = with_rules(&rig, &rules);
    settings.set("dead_letter.include_payload", false);
    let daemon = Daemon::start(&settings, &[]);
    rig.client.publish("src.protobuf", "").await;
    rig.client.publish("src.protobuf", "invalid").await;
    rig.drained().await;
    let before = peak_memory_kib(&daemon);

    // A frame with a window of 2 GiB, and 1 GiB in blocks that repeat one byte.
    let blocks = b"\x02\0\x10\0".repeat(8192);
    let huge_window = [b"\x28\xb5\x2f\xfd\0\xa8", &blocks[..]].concat();
    let usual_window = [b"\x28\xb5\x2f\xfd\0\x68", &blocks[..]].concat();
    // Entries of `by_number`, each with another key of three bytes.
    let large_map = (0..150_000_u32).flat_map(|key| {
        let [low, middle, high, _] = key.to_le_bytes();
        [
            0x4a,
            4,
            0x08,
            low | 0x80,
            middle | 0x80,
            high << 2 | (middle >> 7) << 1 | low >> 7,
        ]
    });
    for (subject, body, reason) in [
        (
            "src.gzip",
            gzip(&vec![0; 4 << 20]).repeat(256),
            "payload_too_large",
        ),
        ("src.zstd", usual_window, "payload_too_large"),
        ("src.zstd", huge_window, "decode_failed"),
        (
            "src.protobuf",
            b"\x3a\0".repeat(500_000),
            "payload_too_large",
        ),
        ("src.protobuf", large_map.collect(), "payload_too_large"),
    ] {
        let size = body.len();
        let sequence = rig.client.publish(subject, body).await;
        rig.drained().await;
        assert_eq!(rig.dead_letters().await.last(), Some(&sequence));
        let letter = rig.client.messages("DLQ").await.pop().unwrap();
        assert_eq!(letter.header("Jetsink-Reason"), Some(reason));
        let growth = peak_memory_kib(&daemon).saturating_sub(before);
        println!("{subject}, {size} bytes: the peak has grown by {growth} KiB");
        assert!(growth < 24 << 10, "{subject}: {growth} KiB");
    }
}

#[tokio::test]
async fn columns_are_proposed_for_the_decoded_bodies() {
    let rig = Rig::start().await;
    let rules = format!(
        "[[transform.rules]]
         decode = ['protobuf']
         protobuf = {{ descriptor_file = {DESCRIPTOR_SET:?}, message = 'shop.Order' }}
         remove = ['payload.customer.email']
         [sink]
         type = 'postgres'
         [sink.postgres]
         url = 'postgres://jetsink@127.0.0.1:1/shop'
         table = 'orders'"
    );
    let config = rig.folder().join("orders.toml");
    fs::write(&config, with_rules(&rig, &rules).text()).unwrap();
    rig.client.publish("src.a", vector("order")).await;
    rig.client.publish("src.a", "invalid").await;

    let output = Jetsink::line("columns").config(config).run().await;
    let proposal = output.assert_success().text();
    let column = r#"placed_at = { from = "payload.placed_at", type = "timestamp" }"#;
    assert!(
        proposal.contains(column) && !proposal.contains("email"),
        "{proposal}"
    );
}

#[test]
fn explain_shows_the_decoded_body_as_the_first_step() {
    let folder = tempfile::tempdir().unwrap();
    let body = gzip(&[b"\x08\x07", NEW_FIELD].concat());
    fs::write(folder.path().join("body"), body).unwrap();
    let rules = format!(
        "[[transform.rules]]
         subject = 'other'
         decode = ['protobuf']
         protobuf = {{ descriptor_file = 'absent', message = 'Other' }}
         [[transform.rules]]
         decode = ['gzip', 'protobuf']
         protobuf = {{ descriptor_file = {DESCRIPTOR_SET:?}, message = 'shop.Order' }}
         keep = 'payload.id == 7'"
    );
    let arguments = ["explain", "--subject", "a", "--payload", "body"];
    let (code, text) = run_with_rules(folder.path(), &rules, &arguments);
    assert_eq!(code, Some(0), "{text}");
    let decoded = r#"gzip, protobuf  →  {"id":7,"status":"DRAFT","total_cents":0,"tags":[]}"#;
    assert!(text.find(decoded).unwrap() < text.find("payload.id == 7").unwrap());
    assert!(
        text.contains("without 1 field that the schema does not have"),
        "{text}"
    );
}

#[test]
fn check_refuses_rules_that_cannot_decode() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("order.proto"), ORDER_PROTO).unwrap();
    let protobuf = "decode = ['protobuf']\nprotobuf =";
    for (rule, expected) in [
        (
            "decode = ['cbor', 'gzip']".to_owned(),
            "cbor gives JSON, so nothing can follow it",
        ),
        ("decode = ['mspack']".to_owned(), "msgpack"),
        (
            "protobuf.message = 'A'".to_owned(),
            "decode does not name protobuf",
        ),
        (
            format!("{protobuf} {{ message = 'A' }}"),
            "name the .proto files",
        ),
        (
            format!("{protobuf} {{ proto_files = ['a'] }}"),
            "name the type of the payloads",
        ),
        (
            format!("{protobuf} {{ message = 'A', proto_files = ['a'], descriptor_file = 'b' }}"),
            "is the whole schema",
        ),
        (
            format!("{protobuf} {{ message = 'Order', proto_files = ['order.proto'] }}"),
            "transform.rules[0].protobuf.message: the schema has no message Order; did you mean shop.Order?",
        ),
    ] {
        let (code, text) = run_with_rules(
            folder.path(),
            &format!("[[transform.rules]]\n{rule}"),
            &["check"],
        );
        assert!(code != Some(0) && text.contains(expected), "{rule}: {text}");
    }
}

#[test]
fn check_refuses_a_policy_that_asks_a_decoded_subject_for_json() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("schema.json"), "{}").unwrap();
    let check = |subject: &str, requirement: &str| {
        let rules = format!(
            "[[transform.rules]]
             subject = 'orders.json'
             keep = 'true'
             [[transform.rules]]
             subject = 'orders.*'
             decode = ['cbor']
             [pre_sink_policy]
             enabled = true
             rules = [{{ subject = '{subject}', {requirement} }}]"
        );
        run_with_rules(folder.path(), &rules, &["check"])
    };
    for requirement in ["require_json = true", "json_schema = 'schema.json'"] {
        let (code, text) = check("*.new", requirement);
        assert!(
            code != Some(0) && text.contains("transform.rules[1] decodes"),
            "{text}"
        );
        for subject in ["orders.json", "invoices.>"] {
            let (code, text) = check(subject, requirement);
            assert_eq!(code, Some(0), "{text}");
        }
    }
}
