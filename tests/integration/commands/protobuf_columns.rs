//! `jetsink columns` takes the fields and types of Protobuf messages from their schema.

use jetsink_harness::ServerKind;
use jetsink_harness::shell::{Shell, assert_ended};

const SCHEMA: &str = r#"syntax = "proto3";
    message Reading {
        double leak = 1; optional string fault = 2; map<string, string> tags = 3; uint64 count = 4;
        Place place = 5; optional int32 pin = 6; optional string secret = 7; repeated bytes frames = 8;
    }
    message Place { float height = 1; Place within = 2; }"#;
const RULE: &str = r#"
    [[transform.rules]]
    decode = ["protobuf"]
    protobuf = { proto_files = ["reading.proto"], message = "Reading" }
    mask = ["payload.pin"]
    remove = ["payload.secret"]
"#;

#[tokio::test]
async fn fields_that_the_sample_lacks_get_columns_unless_the_rule_removes_them() {
    let shell = Shell::new(ServerKind::New).await;
    std::fs::write(shell.path("reading.proto"), SCHEMA).unwrap();
    std::fs::write(shell.path("rule"), RULE).unwrap();
    let leak_and_tag = [
        b"\x09",
        &0.5_f64.to_le_bytes()[..],
        b"\x1a\x06\x0a\x01k\x12\x01v",
        b"\x42\x02\xff\xfe",
    ]
    .concat();
    shell.client.publish("orders.new", leak_and_tag).await;
    let propose = "jetsink init --stream ORDERS --to sqlite:r.db --set dead_letter.include_payload=true && cat rule >> jetsink.toml && jetsink columns | tee columns";
    let proposal = shell.run(propose).await.assert_success().text();
    for (field, data_type) in [
        ("leak", "float"),
        ("fault", "text"),
        ("tags", "json"),
        // SQLite would round a large uint64 in a decimal column.
        ("count", "text"),
        ("place.height", "float"),
        ("place.within.within", "json"),
        ("pin", "text"),
        // SQLite keeps an array as JSON, which cannot hold binary values.
        ("frames", "json"),
    ] {
        let line = format!(r#"from = "payload.{field}", type = "{data_type}""#);
        assert!(proposal.contains(&line), "{line}\n{proposal}");
    }
    assert!(!proposal.contains("secret"), "{proposal}");
    let ran = shell
        .run(
            "cat columns >> jetsink.toml && jetsink dlq init >/dev/null && jetsink run --until-end",
        )
        .await;
    assert_ended(&ran, 0, "1 stored");
    assert!(!ran.err.contains("finds no value"), "{}", ran.err);

    // The schema confirms neither a removed field nor the key of a map.
    shell
        .client
        .publish("orders.new", b"\x20\x01".to_vec())
        .await;
    let other_paths =
        "sed -i 's/payload.fault/payload.secret/; s/payload.tags/payload.tags.x/' jetsink.toml";
    let first_run = "JETSINK_CONSUMER__DURABLE=other jetsink run --until-end --dlq-init";
    let ran = shell.run(&format!("{other_paths} && {first_run}")).await;
    assert_ended(&ran, 0, "payload.secret matched none");
    assert_ended(&ran, 0, "payload.tags.x matched none");
}
