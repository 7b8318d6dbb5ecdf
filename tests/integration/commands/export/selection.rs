//! `--where`, `--last`, `--last-per-subject` and `--set`.

use async_nats::HeaderMap;
use jetsink_harness::ServerKind;
use jetsink_harness::shell::{Shell, assert_ended};
use serde_json::json;

use super::{assert_no_consumer, guide_commands, sequences};

fn header(name: &'static str, value: &str) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(name, value);
    headers
}

#[tokio::test]
async fn a_search_counts_messages_without_the_field_and_reports_other_failures() {
    let shell = Shell::new(ServerKind::New).await;
    shell
        .client
        .publish("orders.new", r#"{"customer":"ada"}"#)
        .await;
    let traced = header("Trace-Id", "4bf92f");
    shell
        .client
        .publish_with("orders.new", traced, r#"{"customer":"bo"}"#)
        .await;
    shell.publish("orders.new", 1).await;
    let last = shell.run(guide_commands("Looking at a stream")).await;
    assert_eq!(last.assert_success().text(), "{\"order\":1}\n");

    let ran = shell.run(guide_commands("Searching")).await;
    assert_ended(&ran, 0, "2 skipped, of which 1 lacked a field");
    assert_eq!(sequences(&ran), [1, 2]);

    shell.client.publish("orders.new", "text").await;
    let ran = shell
        .run("jetsink export --stream ORDERS --where 'payload.order == 1'")
        .await;
    assert_ended(&ran, 1, "sequence 4: payload_not_json");
    assert_eq!(sequences(&ran), [3]);
    let misspelt = shell
        .run("jetsink export --stream ORDERS --where 'paylod.order == 1'")
        .await;
    assert_ended(&misspelt, 78, "--where");
}

#[tokio::test]
async fn last_counts_matches_across_gaps_and_subjects() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.early", 2).await;
    shell.publish("orders.new", 2998).await;
    shell.client.delete_many("ORDERS", &[2998, 3000]).await;
    for (flags, expected) in [
        ("--last 3", &[2996, 2997, 2999][..]),
        ("--last 0", &[]),
        ("--last 2 --sequence ..10", &[9, 10]),
        ("--last 5 --subject orders.early", &[1, 2]),
        (
            "--last 2 --where 'stream_sequence % 1000 == 7'",
            &[1007, 2007],
        ),
        ("--last-per-subject", &[2, 2999]),
        ("--last-per-subject --sequence ..10", &[2, 10]),
        ("--last-per-subject --last 1", &[2999]),
        (
            "--last-per-subject --last 1 --where 'stream_sequence < 9'",
            &[2],
        ),
    ] {
        let ran = shell
            .run(&format!("jetsink export --stream ORDERS {flags}"))
            .await;
        assert_eq!(sequences(&ran.assert_success()), expected, "{flags}");
    }
    assert_no_consumer(&shell, "ORDERS").await;
}

#[tokio::test]
async fn a_bucket_is_found_by_its_name_and_exports_its_current_values() {
    let shell = Shell::new(ServerKind::New).await;
    let bucket =
        json!({ "name": "KV_status", "subjects": ["$KV.status.>"], "max_msgs_per_subject": 5 });
    shell.client.create_stream(&bucket).await;
    for (key, value) in [
        ("door", "open"),
        ("fan", "on"),
        ("lamp", "on"),
        ("door", "shut"),
    ] {
        shell
            .client
            .publish(&format!("$KV.status.{key}"), value)
            .await;
    }
    let delete = header("KV-Operation", "DEL");
    shell
        .client
        .publish_with("$KV.status.fan", delete, "")
        .await;

    let search = r#"jetsink export --stream KV_status --where 'payload == "on"' --last 1"#;
    assert_eq!(sequences(&shell.run(search).await), [3, 5]);
    for command in ["export", "run --to -", "check --connect --to -"] {
        let unknown = shell
            .run(&format!("jetsink {command} --stream status"))
            .await;
        assert_ended(&unknown, 69, "similar name: KV_status");
        let missing = shell.run(&format!("jetsink {command}")).await;
        assert_ended(&missing, 2, "KV_status, ORDERS");
    }
    shell
        .run(guide_commands("The current values of a key-value bucket"))
        .await
        .assert_success();
    let csv = std::fs::read_to_string(shell.path("status.csv")).unwrap();
    assert_eq!(csv, "kv_key,payload\nlamp,on\ndoor,shut\n");
}

#[tokio::test]
async fn a_masked_sample_fills_a_test_server_and_a_file_needs_only_its_stream() {
    let (shell, test) = tokio::join!(Shell::new(ServerKind::New), Shell::new(ServerKind::New));
    shell
        .client
        .publish("orders.new", r#"{"email":"ada@example.org"}"#)
        .await;
    test.client.api("STREAM.DELETE.ORDERS", &json!(null)).await;
    test.client
        .create_stream(&json!({ "name": "SAMPLE", "subjects": ["orders.>"] }))
        .await;
    let commands = guide_commands("A masked sample for a test server");
    let commands = commands.replace("nats://test.example:4222", &test.server.url());
    let ran = shell.run(&commands).await.assert_success();
    assert!(!ran.err.contains("hides nothing"), "{}", ran.err);
    let misspelt =
        r#"jetsink export --stream ORDERS --set 'transform.rules=[{mask=["payload.mail"]}]'"#;
    assert_ended(&shell.run(misspelt).await, 0, "mask hides nothing");
    let twice = format!("{misspelt} --set 'transform.rules=[]'");
    assert_ended(&shell.run(&twice).await, 2, "is set twice");
    let masked = json!({ "email": "***" });
    assert_eq!(test.client.messages("SAMPLE").await[0].json(), masked);

    let file = "consumer.stream = 'ORDERS'\ntransform.rules = [{ mask = ['payload.email'] }]";
    std::fs::write(shell.path("mask.toml"), file).unwrap();
    let export = "jetsink export -c mask.toml --record payload --where 'has(payload.email)'";
    assert_eq!(shell.run(export).await.assert_success().lines(), [masked]);
    assert_ended(
        &shell.run(&format!("NATS_URL= {export}")).await,
        78,
        "nats.servers",
    );
    assert_ended(
        &shell.run("jetsink check -c mask.toml").await,
        78,
        "consumer.durable",
    );
}
