//! A time in a row key finds the row that earlier releases have stored, and `check` warns of it.

use jetsink_harness::RigPlan;

use super::{Database, pipeline, run_command};

/// Stores these times as keys of a new table. Returns what `check --connect` said before.
async fn store(database: &Database, options: &str, times: &[&str]) -> String {
    let rig = RigPlan::unlimited_deliveries().start().await;
    for (number, time) in times.iter().enumerate() {
        let body = format!(r#"{{"at":"{time}"}}"#);
        rig.client.publish(&format!("src.{number}"), body).await;
    }
    let sink = database.settings(&format!(
        "[sink.postgres]\ntable = 'keyed'\nkey = ['at']
         columns.at = {{ from = 'payload.at', type = 'timestamp'{options} }}"
    ));
    let config = rig.folder().join("keys.toml");
    std::fs::write(&config, pipeline(&rig, &sink).text()).unwrap();
    let report = run_command(&config, &["check", "--connect"]).await.text();
    run_command(&config, &["run", "--until-end"])
        .await
        .assert_success();
    report
}

pub(super) async fn keep_their_rows_in_postgres(database: &Database) {
    let times = [
        "2026-12-03T09:00:00Z",
        "2026-12-31T23:59:59.999999999Z",
        "2016-12-31T23:59:60+00:00",
    ];
    let report = store(database, ", format = '%Y-%m-%dT%H:%M:%SZ'", &times).await;
    for expected in [
        "warning sink_table: column at identifies rows, so the database reads",
        "warning sink_table: column at identifies rows, so the database rounds",
        "have 3 subjects, and no column of table keyed keeps them",
    ] {
        assert!(report.contains(expected), "{expected}: {report}");
    }
    let keys = "SELECT at AT TIME ZONE 'UTC' FROM keyed ORDER BY stream_sequence";
    assert_eq!(
        database.sql(keys).await,
        [
            "2026-12-03 08:00:00",
            "2027-01-01 00:00:00",
            "2017-01-01 00:00:00"
        ]
    );
}

pub(super) async fn keep_their_rows_in_clickhouse(database: &Database) {
    // ClickHouse would add the two offsets of the second time.
    let times = [
        "Thu, 03 Dec 2026 10:00:00 +0100",
        "2026-12-03 06:00:00 -0300 -03",
    ];
    let report = store(database, "", &times).await;
    assert!(
        report.contains("1 of 2 sampled messages would be rejected"),
        "{report}"
    );
    assert_eq!(
        database.sql("SELECT at FROM keyed").await,
        ["2026-12-03 09:00:00.000000"]
    );
}
