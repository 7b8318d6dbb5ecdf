//! Runs the examples of docs/guides/table-recipes.md#cloudevents.

use std::path::Path;

use jetsink_harness::{Daemon, RigPlan, Settings};
use serde_json::{Value, json};

use super::blocks;

const PAGE: &str = include_str!("../../../docs/guides/table-recipes.md");

#[derive(Clone, Copy)]
enum Mode {
    Structured,
    Binary,
}

fn events() -> [Value; 5] {
    let placed = json!({
        "specversion": "1.0", "source": "/shop", "id": "1", "type": "com.example.order.placed",
        "time": "2026-01-31T13:00:00+01:00", "data": { "total": 250 },
    });
    let without_time = json!({
        "specversion": "1.0", "source": "/till", "id": "1", "type": "com.example.order.paid",
        "data": { "total": 20 },
    });
    let other_type = json!({
        "specversion": "1.0", "source": "/shop", "id": "2", "type": "com.example.login", "data": {},
    });
    let without_id = json!({ "source": "/shop", "type": "com.example.order.placed", "data": {} });
    [placed.clone(), without_time, other_type, placed, without_id]
}

fn rows(path: &Path) -> Vec<String> {
    let database = rusqlite::Connection::open(path).unwrap();
    let sql =
        "SELECT concat_ws(' ', source, id, type, datetime(time), data) FROM events ORDER BY 1";
    let mut query = database.prepare(sql).unwrap();
    let rows = query.query_map([], |row| row.get(0)).unwrap();
    rows.map(Result::unwrap).collect()
}

async fn events_become_rows(mode: Mode) {
    let (_, section) = PAGE.split_once("\n## CloudEvents\n").unwrap();
    let [common, structured, binary] = blocks(section, "toml")[..] else {
        panic!("the page has another number of examples");
    };
    let rig = RigPlan::default().start().await;
    let stream = json!({ "name": "EVENTS", "subjects": ["events.>"], "storage": "file" });
    rig.client.create_stream(&stream).await;
    for event in events() {
        let mut headers = async_nats::HeaderMap::new();
        let body = match mode {
            Mode::Structured => event.to_string(),
            Mode::Binary => {
                for (name, value) in event.as_object().unwrap() {
                    if let Some(text) = value.as_str() {
                        headers.insert(format!("ce-{name}").as_str(), text);
                    }
                }
                event["data"].to_string()
            }
        };
        let request = rig
            .client
            .core()
            .request_with_headers("events.shop", headers, body.into());
        request.await.unwrap();
    }

    let columns = match mode {
        Mode::Structured => structured,
        Mode::Binary => binary,
    };
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("events.db");
    let mut settings = Settings::parse(&format!("{common}\n{columns}"));
    settings
        .set("nats.servers", vec![rig.server.url()])
        .set("sink.sqlite.path", path.to_str().unwrap());
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.settled("EVENTS", "events-table").await;
    daemon.stop().await;

    assert_eq!(
        rows(&path),
        [
            r#"/shop 1 com.example.order.placed 2026-01-31 12:00:00 {"total":250}"#,
            r#"/till 1 com.example.order.paid {"total":20}"#,
        ]
    );
    assert_eq!(rig.dead_letters().await, [5]);
}

#[tokio::test]
async fn structured_events_become_one_row_each() {
    events_become_rows(Mode::Structured).await;
}

#[tokio::test]
async fn binary_events_become_one_row_each() {
    events_become_rows(Mode::Binary).await;
}
