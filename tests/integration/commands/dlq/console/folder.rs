//! The console on a folder of pipelines that share a stream and a dead-letter subject.

use std::fs;
use std::path::PathBuf;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::{Daemon, Endpoint, Rig, ensure, eventually, records};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::fixture::{Console, count, store_letters};
use crate::commands::folder::run_in;

const PIPELINES: [&str; 3] = ["files", "table", "webhook"];
const ORDERS: u64 = 12;

/// Strict pipelines reject every 2nd (files), every 3rd (table) and every 4th (webhook) order.
fn configure(rig: &Rig, webhook: &Endpoint, is_strict: bool) -> PathBuf {
    let mut common = rig.settings();
    common.unset("consumer").unset("sink");
    fs::write(rig.folder().join("common.toml"), common.text()).unwrap();
    let folder = rig.folder().join("pipelines");
    fs::create_dir_all(&folder).unwrap();
    let limit = if is_strict { "100 B" } else { "1 MiB" };

    let sinks = [
        format!(
            "size_policy.max_payload_bytes = '{limit}'\nsink.file.directory = {:?}",
            rig.sink()
        ),
        format!(
            "[sink]\ntype = 'sqlite'\nsqlite.path = {:?}\nsqlite.table = 'orders'\n\
             sqlite.columns.id = {{ from = 'payload.id', type = 'integer' }}\n\
             sqlite.columns.total = {{ from = '{}', type = 'integer' }}",
            rig.folder().join("orders.db"),
            if is_strict {
                "payload.total"
            } else {
                "payload.id"
            },
        ),
        format!("sink = {{ type = 'http', http.url = '{}' }}", webhook.url()),
    ];
    for (name, sink) in PIPELINES.into_iter().zip(sinks) {
        let text = format!(
            "extends = '../common.toml'\n\
             consumer = {{ stream = 'SRC', durable = '{name}', expires = '1s', mode = 'create_if_missing' }}\n\
             {sink}\n"
        );
        fs::write(folder.join(format!("{name}.toml")), text).unwrap();
    }
    webhook.answer(move |request| {
        let is_refused = is_strict && id_of(&request.body).is_multiple_of(4);
        let status = if is_refused {
            StatusCode::UNPROCESSABLE_ENTITY
        } else {
            StatusCode::OK
        };
        status.into_response()
    });
    folder
}

fn id_of(body: &[u8]) -> u64 {
    serde_json::from_slice::<Value>(body).unwrap()["id"]
        .as_u64()
        .unwrap()
}

#[tokio::test]
async fn three_pipelines_get_each_message_once_after_a_redrive_from_the_console() {
    let rig = Rig::start().await;
    let webhook = Endpoint::start();
    let folder = configure(&rig, &webhook, true);
    let path = folder.to_str().unwrap();
    for id in 1..=ORDERS {
        let note = "x".repeat(if id % 2 == 0 { 100 } else { 1 });
        let total = if id % 3 == 0 { json!("n/a") } else { json!(id) };
        let order = json!({ "id": id, "total": total, "note": note });
        rig.client.publish("src.order", order.to_string()).await;
    }
    let mut daemon = Daemon::start_folder(&folder, &[]);
    daemon.ready().await;
    for durable in PIPELINES {
        rig.settled("SRC", durable).await;
    }
    assert_eq!(count(&rig, "DLQ").await, 6 + 4 + 3);

    let console = Console::start(&rig, &["-c", path]).await;
    let repeating = "action=redrive&all=1&way=publish";
    console
        .preview(repeating, "--allow-repeats sends it anyway")
        .await;

    // Before the correction, the preview of a republish foresees all that needs no destination.
    let id = console
        .preview(
            "action=redrive&all=1&way=publish&allow-repeats=on",
            "Redrive 13 dead letters?",
        )
        .await;
    let html = console.get(&format!("job?{id}")).await.body;
    for text in [
        "would reject 10 of these 13 dead letters again",
        "6: the payload has N bytes, the limit is N",
        "Checked against the configuration: 13 of 13 dead letters",
        "8, one for each original",
        "pipeline files gets 2 messages a second time",
        "pipeline table gets 4 messages a second time",
        "pipeline webhook gets 5 messages a second time",
    ] {
        assert!(html.contains(text), "{text}: {html}");
    }
    assert!(!html.contains("--through-pipeline"), "{html}");

    configure(&rig, &webhook, false);
    let form = console.get("prepare?action=redrive&all=1").await.body;
    assert!(form.contains(r#"value="pipeline" checked"#), "{form}");
    let id = console
        .preview("action=redrive&all=1", "Redrive 13 dead letters?")
        .await;
    let advice =
        format!("rename {path}/files.toml to {path}/files.toml.off and send the daemon SIGHUP");
    console.shows(&format!("job?{id}"), &advice).await;

    fs::rename(folder.join("files.toml"), folder.join("files.toml.off")).unwrap();
    daemon.signal(Signal::HUP);
    eventually("the pipeline of the files has stopped", async || {
        let (status, body) = daemon.get("/readyz/files").await;
        ensure(status == 404, body)
    })
    .await;
    let id = console
        .preview("action=redrive&all=1", "Redrive 13 dead letters?")
        .await;
    console.post("confirm", &id).await;
    let result = console
        .shows(&format!("job?{id}"), "<b>13</b> redriven")
        .await;
    assert!(result.contains(">Done<"), "{result}");
    fs::rename(folder.join("files.toml.off"), folder.join("files.toml")).unwrap();
    daemon.stop().await;
    assert_eq!(count(&rig, "SRC").await, ORDERS);
    assert_eq!(count(&rig, "DLQ").await, 0);

    let in_files = records(&rig.sink()).into_iter();
    let in_files = in_files.map(|record| record.json["payload"]["id"].as_u64().unwrap());
    let database = rusqlite::Connection::open(rig.folder().join("orders.db")).unwrap();
    let mut select = database.prepare("SELECT id FROM orders").unwrap();
    let in_table = select.query_map([], |row| row.get::<_, u32>(0)).unwrap();
    let at_webhook = webhook.accepted().into_iter();
    let stored: [Vec<u64>; 3] = [
        in_files.collect(),
        in_table.map(|id| id.unwrap().into()).collect(),
        at_webhook.map(|request| id_of(&request.body)).collect(),
    ];
    for (name, mut ids) in PIPELINES.into_iter().zip(stored) {
        ids.sort_unstable();
        assert_eq!(ids, Vec::from_iter(1..=ORDERS), "{name}");
    }
    for name in ["files", "table"] {
        let (code, out, err) = run_in(&folder, &format!("audit -c {name}.toml --format json"));
        assert_eq!(code, Some(0), "{out}{err}");
        let report: Value = serde_json::from_str(&out).unwrap();
        assert_eq!(report["counts"]["stored"], ORDERS, "{out}");
    }
}

#[tokio::test]
async fn dead_letters_appear_under_the_name_of_their_pipeline() {
    let rig = Rig::start().await;
    store_letters(&rig, 1..=2).await;
    let folder = rig.folder().join("pipelines");
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("shop.orders.toml"), rig.settings().text()).unwrap();
    let console = Console::start(&rig, &["-c", folder.to_str().unwrap()]).await;
    let html = console.shows("", "By pipeline: shop.orders (2)").await;
    assert!(html.contains("<small>shop.orders</small>"), "{html}");
    assert!(
        html.contains("consumer=w") && !html.contains("w on SRC"),
        "{html}"
    );
    console
        .preview("action=redrive&all=1&way=publish", "shop.orders (2)")
        .await;
}
