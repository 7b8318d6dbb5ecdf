//! `decode = "debezium"`, with a daemon.

use jetsink_harness::audit::{audit, counts};
use jetsink_harness::{Daemon, Rig, RigPlan, Settings, jetsink};
use serde_json::{Value, json};

use super::database::Database;
use super::recipe;

pub(super) const SUBJECT: &str = "src.customers";

/// The example of the guide, for the stream of a rig. jetsink creates its durable `mirror`.
pub(super) fn settings(rig: &Rig, database: &Database) -> Settings {
    let example = recipe("DebeziumStream").replace("table = \"customers\"", "table = \"mirror\"");
    let mut settings = rig.settings_with_usual_limits();
    settings
        .merge(&database.settings(&example))
        .set("consumer.stream", "SRC")
        .set("consumer.expires", "1s")
        .set("consumer.durable", "mirror")
        .set("consumer.filter_subjects", vec![SUBJECT]);
    settings
}

/// An event with its schema.
pub(super) fn event(operation: &str, row: &Value) -> String {
    let fields = json!([
        { "field": "id", "type": "int32" },
        { "field": "name", "type": "string" },
        { "field": "credit", "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal",
          "parameters": { "scale": "2" } },
        { "field": "born", "type": "int32", "name": "io.debezium.time.Date" },
        { "field": "settings", "type": "string", "name": "io.debezium.data.Json" },
        { "field": "photo", "type": "bytes" },
    ]);
    let side = |name| json!({ "field": name, "type": "struct", "fields": fields });
    let mut payload = json!({ "op": operation, "before": null, "after": null });
    payload[if operation == "d" { "before" } else { "after" }] = row.clone();
    let schema = json!({ "type": "struct", "fields": [side("before"), side("after")] });
    json!({ "schema": schema, "payload": payload }).to_string()
}

fn without_schema(row: &Value) -> String {
    json!({ "op": "u", "after": row }).to_string()
}

pub(super) async fn the_table_has_the_values_of_the_source(database: &Database) {
    let rig = Rig::start().await;
    let ann = json!({ "id": 1, "name": "Ann", "credit": "1234", "born": 7441,
                      "settings": "[1]", "photo": "aGk=" });
    let placeholder = json!({ "id": 1, "name": "__debezium_unavailable_value" });
    let events = [
        (event("r", &ann), None),
        (event("c", &json!({ "id": 2, "name": "Bo" })), None),
        (event("u", &placeholder), Some("REPLICA IDENTITY FULL")),
        (event("d", &json!({ "id": 2, "name": "" })), None),
        ("null".to_owned(), None),
        (without_schema(&json!({ "id": 3, "credit": "19.99" })), None),
        (
            without_schema(&json!({ "id": 3, "credit": "1234" })),
            Some("decimal.handling.mode"),
        ),
        (
            without_schema(&json!({ "id": 3, "born": 7441 })),
            Some("time.precision.mode"),
        ),
        (
            without_schema(&json!({ "id": 3, "settings": "{}" })),
            Some("schemas.enable"),
        ),
        (event("t", &Value::Null), Some("truncated")),
    ];
    let mut expected = Vec::new();
    for (body, words) in events {
        let sequence = rig.client.publish(SUBJECT, body).await;
        expected.extend(words.map(|words| (sequence, words)));
    }
    let settings = settings(&rig, database);
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.settled("SRC", "mirror").await;
    daemon.stop().await;

    let newest = database.newest();
    let photo = match database {
        Database::Postgres(_) => "convert_from(photo, 'UTF8')",
        Database::Sqlite(_) | Database::Mysql(_) | Database::Clickhouse(_) => "photo",
    };
    let rows = |test| {
        format!(
            "SELECT id, name, credit, born, settings, {photo} FROM mirror {newest} WHERE {test} ORDER BY id"
        )
    };
    assert_eq!(
        database.sql(&rows("NOT deleted")).await,
        ["1|Ann|-26588.24|1990-05-17|[1]|hi", "3||19.99|||"]
    );
    assert_eq!(database.sql(&rows("deleted")).await, ["2|||||"]);
    let letters = rig.client.messages("DLQ").await;
    for (sequence, words) in expected {
        let sequence = sequence.to_string();
        let mut letters = letters.iter();
        let letter = letters.find(|own| own.header("Jetsink-Stream-Sequence") == Some(&sequence));
        let letter = letter.unwrap().json().to_string();
        assert!(letter.contains(words), "{words}: {letter}");
    }
    assert_eq!(
        counts(&audit(&settings, &[]).await),
        json!({ "stored": 3, "superseded": 1, "skipped": 1, "dead_lettered": 5 })
    );
}

#[tokio::test]
async fn with_partitions_a_redriven_change_does_not_undo_a_newer_one() {
    let transform = json!({ "src": "src.*", "dest": "{{partition(2,1)}}.src.{{wildcard(1)}}" });
    let plan = RigPlan::default().source("subjects", json!(["src.*"]));
    let rig = plan.source("subject_transform", transform).start().await;
    let database = Database::sqlite();
    let mut settings = settings(&rig, &database);
    settings
        .unset("consumer.filter_subjects")
        .set("consumer.partitions.count", 2)
        .set("consumer.partitions.daemons", 1)
        .set("sink.sqlite.columns.source", "tokens[1]")
        .set("sink.sqlite.key", vec!["source", "id"]);
    for (table, operation, row) in [
        ("a", "c", json!({ "id": 1, "name": "old", "photo": "aGk=" })),
        ("a", "d", json!({ "id": 1 })),
        ("b", "c", json!({ "id": 1, "name": "Bo", "photo": "aGk=" })),
        ("c", "c", json!({ "id": 1, "name": "Cy" })),
        ("d", "c", json!({ "id": 1, "name": "Di" })),
    ] {
        let subject = format!("src.{table}");
        rig.client.publish(&subject, event(operation, &row)).await;
    }
    let store = async |settings: &Settings| {
        let mut daemon = Daemon::start(settings, &[("JETSINK_INSTANCE", "test-0")]);
        daemon.ready().await;
        for durable in ["mirror-0", "mirror-1"] {
            rig.settled("SRC", durable).await;
        }
        daemon.stop().await;
    };

    settings.unset("sink.sqlite.columns.photo.format");
    store(&settings).await;
    assert_eq!(rig.dead_letters().await, [1, 3]);

    settings.set("sink.sqlite.columns.photo.format", "base64");
    rig.client.api("CONSUMER.DELETE.SRC.w", &json!(null)).await;
    let redrive = jetsink(&settings, &["dlq", "redrive", "--yes", "1", "2"]).await;
    assert_eq!(redrive.code, Some(0), "{}", redrive.err);
    store(&settings).await;
    let rows = "SELECT source, name, photo, deleted FROM mirror ORDER BY source";
    assert_eq!(
        database.sql(rows).await,
        ["a|||1", "b|Bo|hi|0", "c|Cy||0", "d|Di||0"]
    );
    assert_eq!(audit(&settings, &[]).await["clean"], true);
}
