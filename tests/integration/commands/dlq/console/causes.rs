//! The console marks the cause by the position that a stage has recorded, so these dead letters come from a real
//! daemon.

use async_nats::HeaderMap;
use jetsink_harness::{Daemon, RigPlan, Settings, jetsink, records};

use super::fixture::{Console, configure, count};

const SCHEMA: &str =
    r#"{"properties":{"items":{"items":{"properties":{"n":{"type":"integer"}}}}}}"#;

#[tokio::test]
async fn the_cause_is_marked_and_a_corrected_configuration_takes_effect() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let schema = rig.folder().join("schema.json");
    std::fs::write(&schema, SCHEMA).unwrap();
    let mut settings = rig.settings();
    settings.set("dead_letter.include_payload", true);
    settings.merge(&Settings::parse(&format!(
        r#"
        size_policy = {{ max_payload_bytes = "40000 B", max_header_value_bytes = "20 B" }}
        [pre_sink_policy]
        enabled = true
        rules = [{{ subject = "src.>", json_schema = {schema:?} }}]
        [transform]
        rules = [{{ mask = ["payload.card.number"] }}]
        "#
    )));
    let cases = [
        (
            br#"{"items":[{"n":1},{"n":2.5}]}"#.to_vec(),
            ": <mark>2.5</mark>\n    }\n  ]\n}",
        ),
        ("{\n\"größe\": 1 ü}".into(), ": 1 <mark>ü</mark>}"),
        (
            b"[1,\xff]".to_vec(),
            r#"[1,<mark><span class="escape">\xff</span></mark>]"#,
        ),
        (
            br#"{"card":[4711]}"#.to_vec(),
            ": <mark>[\n    4711\n  ]</mark>\n}",
        ),
        (
            [&[b'a'; 40_000][..], b"xyz"].concat(),
            "aaa<mark>xyz</mark>",
        ),
    ];
    for (body, _) in &cases {
        rig.client.publish("src.a", body.clone()).await;
    }
    let mut headers = HeaderMap::new();
    headers.insert("Short", "1");
    headers.insert("Long", "123456789012345678901");
    rig.client.publish_with("src.a", headers, "{}").await;
    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    daemon.stop().await;

    let console = Console::start(&rig, &["-c", &configure(&rig, &settings)]).await;
    let mut letters = rig.client.messages("DLQ").await;
    letters.sort_by_key(|letter| letter.json()["stream_sequence"].as_u64());
    let marks = cases.iter().map(|(_, mark)| *mark);
    let marks = marks.chain(["<mark>123456789012345678901</mark>"]);
    assert_eq!(letters.len(), 6);
    for (letter, mark) in letters.iter().zip(marks) {
        let html = console
            .get(&format!("letter?id={}", letter.sequence))
            .await
            .body;
        assert!(
            html.contains(mark) && html.contains("Rejected again"),
            "{mark}: {html}"
        );
        assert_eq!(html.matches("<mark>").count(), 1, "{html}");
    }
    let misspelt = console.get("?reason=schema_violaton").await;
    assert!(misspelt.status == 400 && misspelt.body.contains("did you mean schema_violation?"));

    let page = format!("letter?id={}", letters[0].sequence);
    configure(&rig, settings.clone().set("sink.no_such_key", 1));
    console.shows(&page, "the configuration is not valid").await;
    configure(&rig, settings.unset("pre_sink_policy"));
    let html = console.shows(&page, "Passes the checks").await;
    assert!(html.contains("<mark>2.5</mark>"), "{html}");
    assert_eq!(letters[0].json()["error_position"], "pointer:/items/1/n");
    let id = console
        .preview(
            "action=redrive&all=1&way=pipeline",
            "Redrive 1 dead letter?",
        )
        .await;
    let job = format!("job?{id}");
    console
        .shows(&job, "5 dead letters cannot be redriven")
        .await;
    console.post("confirm", &id).await;
    console.shows(&job, "<b>1</b> redriven").await;
    let stored = records(&rig.sink());
    assert_eq!(stored.len(), 1);
    assert_eq!(stored[0].json["payload"]["items"][1]["n"], 2.5);
    assert_eq!((count(&rig, "SRC").await, count(&rig, "DLQ").await), (6, 5));
}

#[tokio::test]
async fn the_field_of_a_column_is_marked_and_the_row_is_shown_once_it_fits() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let database = rig.folder().join("orders.db");
    let with_type = |column_type: &str| {
        let mut settings = rig.settings();
        settings.merge(&Settings::parse(&format!(
            r#"
            [sink]
            type = "sqlite"
            sqlite.path = {database:?}
            sqlite.table = "orders"
            sqlite.columns.total = {{ from = 'payload.order["net sum"]', type = "{column_type}" }}
            "#
        )));
        settings
    };
    let _daemon = Daemon::start(&with_type("integer"), &[]);
    rig.client
        .publish("src.a", r#"{"order":{"net sum":"3 EUR"}}"#)
        .await;
    rig.publish_until_dead_letters("src.a", &[1]).await;
    let console = Console::start(&rig, &["-c", &configure(&rig, &with_type("integer"))]).await;
    let html = console.get("letter?id=1").await.body;
    assert!(
        html.contains("<mark>&#34;3 EUR&#34;</mark>") && html.contains("Rejected again"),
        "{html}"
    );
    configure(&rig, &with_type("text"));
    let html = console.get("letter?id=1").await.body;
    assert!(
        html.contains("<dd>3 EUR</dd>") && html.contains("Passes the checks"),
        "{html}"
    );
}

#[tokio::test]
async fn the_value_that_breaks_a_constraint_of_sqlite_is_marked() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let database = rig.folder().join("orders.db");
    let mut settings = rig.settings();
    settings.merge(&Settings::parse(&format!(
        r#"
        [sink]
        type = "sqlite"
        sqlite.path = {database:?}
        sqlite.table = "orders"
        sqlite.columns.number = {{ from = "payload.id", type = "integer" }}
        "#
    )));
    rig.client.publish("src.a", r#"{"id":7}"#).await;
    let store = async || jetsink(&settings, &["run", "--until-end"]).await;
    store().await.assert_success();
    rusqlite::Connection::open(&database)
        .unwrap()
        .execute_batch("CREATE UNIQUE INDEX numbers ON orders (number)")
        .unwrap();
    rig.client.publish("src.a", r#"{"id":7}"#).await;
    rig.client.publish("src.a", r#"{"id":8}"#).await;
    store().await.assert_success();
    let console = Console::start(&rig, &["-c", &configure(&rig, &settings)]).await;
    let html = console.get("letter?id=1").await.body;
    assert!(html.contains("<mark>7</mark>"), "{html}");
}
