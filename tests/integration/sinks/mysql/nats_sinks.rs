//! A configuration and a table of nats-sinks, taken over as docs/guides/migrating.md says.

use jetsink_harness::servers::Mysql;
use jetsink_harness::{Daemon, Rig, Settings};
use serde_json::json;

use crate::commands::config_import::import;

const GUIDE: &str = include_str!("../../../../docs/guides/migrating.md");
/// The columns and the key that nats-sinks 0.4.3 creates.
const TABLE: &str = "CREATE TABLE NATS_SINK_EVENTS (STREAM_NAME varchar(255) NOT NULL,
    STREAM_SEQUENCE bigint NOT NULL, SUBJECT text NOT NULL, MESSAGE_ID varchar(512), PRIORITY text,
    CLASSIFICATION text, LABELS text, RECEIVED_AT timestamp(6) NOT NULL DEFAULT current_timestamp(6),
    MESSAGE_CREATED_AT_EPOCH_NS bigint, JETSTREAM_TIMESTAMP_EPOCH_NS bigint,
    RECEIVED_AT_EPOCH_NS bigint NOT NULL, STORED_AT_EPOCH_NS bigint NOT NULL, PAYLOAD_JSON json,
    HEADERS_JSON json, METADATA_JSON json, MISSION_METADATA_JSON json, SECURITY_LABELS_JSON json,
    PRIMARY KEY (STREAM_NAME, STREAM_SEQUENCE));
    INSERT INTO NATS_SINK_EVENTS (STREAM_NAME, STREAM_SEQUENCE, SUBJECT, RECEIVED_AT_EPOCH_NS, STORED_AT_EPOCH_NS)
    VALUES ('SRC', 1, 'of an earlier stream', 0, 0)";

/// The daemon with the translation of this sink, and the keys that are left out.
fn imported(rig: &Rig, server: &Mysql, more: &serde_json::Value) -> (Daemon, Vec<String>) {
    let mut sink = json!({ "type": "mysql", "port": server.port(), "database": "shop", "user": "sink",
                           "password_env": "DB_PASSWORD", "pool_size": 2, "ssl_disabled": true });
    sink.as_object_mut()
        .unwrap()
        .extend(more.as_object().unwrap().clone());
    let theirs = json!({ "nats": { "stream": "SRC", "consumer": "w" }, "sink": sink });
    let (code, out, err) = import(theirs.to_string(), &[]);
    assert_eq!(code, Some(1), "{err}");
    let sink = &out.parse::<toml::Table>().unwrap()["sink"];
    let sink = toml::to_string(&json!({ "sink": sink })).unwrap();
    let mut settings = rig.settings_with_usual_limits();
    settings.unset("sink").merge(&Settings::parse(&sink));
    let keys = err
        .lines()
        .map(|line| line.split(':').next().unwrap().to_owned());
    (
        Daemon::start(&settings, &[("DB_PASSWORD", "of-the-tests")]),
        keys.collect(),
    )
}

#[tokio::test]
async fn the_imported_configuration_fills_their_table_or_a_new_one() {
    let (rig, server) = (Rig::start().await, Mysql::start().await);
    server.sql(TABLE).await;
    let (mut daemon, left_out) = imported(&rig, &server, &json!({ "mode": "insert_ignore" }));
    assert_eq!(left_out, ["sink.table"]);
    daemon
        .not_ready_because("MODIFY `STREAM_NAME` varchar(255) CHARACTER SET")
        .await;
    let sql = GUIDE
        .split_once("```sql\n")
        .unwrap()
        .1
        .split_once("```")
        .unwrap()
        .0;
    let collation = if Mysql::is_mariadb() {
        "nopad_bin"
    } else {
        "0900_bin"
    };
    server.sql(&sql.replace("0900_bin", collation)).await;
    rig.client.publish("src.a", r#"{"order":{"id":7}}"#).await;
    rig.drained().await;
    daemon.stop().await;
    let rows =
        "SELECT SUBJECT, JSON_EXTRACT(PAYLOAD_JSON, '$.order.id') FROM NATS_SINK_EVENTS ORDER BY 1";
    assert_eq!(
        server.sql(rows).await,
        ["of an earlier stream|NULL", "src.a|7"]
    );

    let by_id = json!({
        "table": "by_id", "auto_create": true, "payload_column": "BODY", "upsert_update_columns": [],
        "idempotency": { "strategy": "payload_field", "payload_field": "order.id" },
        "table_routes": [{ "subject": "src.b", "table": "other" }],
    });
    let (daemon, left_out) = imported(&rig, &server, &by_id);
    assert_eq!(
        left_out,
        [
            "sink.table",
            "sink.table_routes",
            "sink.upsert_update_columns"
        ]
    );
    for body in [r#"{"order":{"id":8},"n":1}"#, r#"{"order":{"id":8},"n":2}"#] {
        rig.client.publish("src.a", body).await;
    }
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(
        server.sql("SELECT MESSAGE_ID, BODY FROM by_id").await,
        [r#"8|{"order":{"id":8},"n":2}"#]
    );
}
