//! Columns and partitions, in tables of jetsink and of other tools.

use std::collections::HashMap;
use std::fs;
use std::sync::Arc;

use iceberg::TableUpdate;
use iceberg::spec::{
    Datum, FormatVersion, Literal, NestedField, PrimitiveType, Schema, StructType, Type,
    UnboundPartitionSpec,
};
use jetsink_base::value::Checks;
use jetsink_conformance::write_now;
use jetsink_disposition::Fault;
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_sinks_contract::SinkSettings as _;
use jetsink_sinks_kit::conformance::message;

use super::lake::{Lake, path, sequences_in};
use crate::catalog::NewTable;

const TYPED_NUMBER: &str = "columns.n = { from = 'payload.n', type = 'integer' }";

fn with_body(sequence: u64, body: &'static str) -> Envelope {
    Envelope {
        payload: body.into(),
        ..message(sequence)
    }
}

fn column_names(lake: &Lake) -> Vec<String> {
    let metadata = lake.metadata();
    let columns = metadata.current_schema().as_struct().fields().iter();
    columns.map(|column| column.name.clone()).collect()
}

async fn create_foreign(lake: &Lake, columns: Vec<NestedField>) {
    let schema = Schema::builder().with_fields(columns.into_iter().map(Arc::new));
    let table = NewTable {
        schema: schema.build().unwrap(),
        partition_spec: UnboundPartitionSpec::default(),
        properties: HashMap::new(),
    };
    lake.catalog().create(&table).await.unwrap();
}

/// Drops the column, or gives it another type.
async fn alter(lake: &Lake, name: &str, kind: Option<PrimitiveType>) {
    let metadata = lake.metadata();
    let mut columns = metadata.current_schema().as_struct().fields().to_vec();
    let position = columns.iter().position(|column| column.name == name);
    let id = columns.remove(position.unwrap()).id;
    columns.extend(kind.map(|kind| Arc::new(NestedField::optional(id, name, kind.into()))));
    let schema = Schema::builder().with_fields(columns).build().unwrap();
    let current = TableUpdate::SetCurrentSchema { schema_id: -1 };
    lake.update(&[TableUpdate::AddSchema { schema }, current])
        .await;
}

async fn failure_at_start(lake: &Lake, settings: &str) -> String {
    let started = lake.try_start(settings, "ORDERS").await;
    started.err().unwrap().to_string()
}

#[tokio::test]
async fn each_file_has_the_partition_and_the_bounds_by_which_a_filter_finds_its_rows() {
    let lake = Lake::new();
    let settings = r#"
        partition = ["day(at)", "region", "bucket(1000, total)", "truncate(10, n)", "month(on)"]
        [columns]
        at = { from = "payload.at", type = "timestamp" }
        on = { from = "payload.on", type = "date" }
        n = { from = "payload.n", type = "integer" }
        region = "payload.region"
        total = { from = "payload.total", type = "decimal(9,2)" }
        tags = { from = "payload.tags", type = "text[]" }
    "#;
    let bodies = [
        r#"{"at":"1970-01-03T00:00:01Z","on":"1970-02-01","n":-3,"region":"eu","total":14.2}"#,
        r#"{"at":"1970-01-03T23:00:00Z","on":"1970-02-28","n":-9,"region":"eu","total":14.2}"#,
        r#"{"tags":["a"]}"#,
    ];
    let batch = (1..).zip(bodies).map(|(n, body)| with_body(n, body));
    let daemon = lake.start(settings).await;
    assert_eq!(write_now(&daemon.sink, batch.collect()).await, []);

    let mut files = lake.data_files();
    files.sort_by_key(sequences_in);
    assert_eq!(sequences_in(&files[0]), [1, 2]);
    let values = [
        Literal::date(2),
        Literal::string("eu"),
        Literal::int((-500_754_589 & i32::MAX) % 1000),
        Literal::long(-10),
        Literal::int(1),
    ];
    assert_eq!(files[0].partition().fields(), values.map(Some));
    assert!(files[1].partition().iter().all(|value| value.is_none()));

    let metadata = lake.metadata();
    let id = |name| metadata.current_schema().field_id_by_name(name).unwrap();
    let seconds = |seconds: i64| Datum::timestamptz_micros(seconds * 1_000_000);
    for (column, lowest, highest) in [
        ("at", seconds(172_801), seconds(255_600)),
        ("on", Datum::date(31), Datum::date(58)),
        ("n", Datum::long(-9), Datum::long(-3)),
        ("stream_sequence", Datum::long(1), Datum::long(2)),
    ] {
        assert_eq!(files[0].lower_bounds()[&id(column)], lowest);
        assert_eq!(files[0].upper_bounds()[&id(column)], highest);
    }
    // Without bounds, a reader looks into the file.
    assert!(!files[0].lower_bounds().contains_key(&id("total")));
    assert!(!files[1].lower_bounds().contains_key(&id("n")));
    assert_eq!(files[1].null_value_counts()[&id("n")], 1);
    assert!(!files[1].null_value_counts().contains_key(&id("tags")));
}

#[tokio::test]
async fn a_batch_with_very_many_partitions_takes_several_commits() {
    let lake = Lake::new();
    let daemon = lake.start("partition = ['stream_sequence']").await;
    daemon.write(1..=502).await;
    lake.assert_has(1..=502);
    assert_eq!(lake.metadata().snapshots().len(), 2);
    assert!(daemon.alarms()[0].contains("coarser partitions"));
}

#[tokio::test]
async fn a_new_column_is_added_while_a_daemon_without_it_goes_on() {
    let lake = Lake::new();
    let old = lake.start("").await;
    old.write(1..=2).await;
    let new = lake.start(TYPED_NUMBER).await;
    new.write(2..=4).await;
    old.write(4..=6).await;
    lake.assert_has(1..=6);
    let metadata = lake.metadata();
    let column = metadata.current_schema().field_by_name("n").unwrap();
    assert!(!column.required);
    let files = lake.data_files();
    let lowest = files.iter().map(|file| file.lower_bounds().get(&column.id));
    assert!(lowest.eq([None, Some(&Datum::long(3)), None]));
}

#[tokio::test]
async fn a_changed_type_or_a_dropped_column_stops_the_sink_and_is_named() {
    let lake = Lake::new();
    let daemon = lake.start(TYPED_NUMBER).await;
    let as_text = TYPED_NUMBER.replace("integer", "text");
    let failure = failure_at_start(&lake, &as_text).await;
    assert!(failure.contains("n has the type integer"), "{failure}");

    alter(&lake, "headers", None).await;
    daemon.write(1..=2).await;
    alter(&lake, "n", None).await;
    let fault = daemon.fail(3..=4).await;
    assert!(matches!(fault, Fault::SinkDown { .. }));
    assert!(fault.detail().contains("n was dropped"), "{fault:?}");
    assert!(!column_names(&lake).contains(&"n".to_owned()));
}

#[tokio::test]
async fn a_table_of_another_tool_gets_the_identity_and_decides_the_types() {
    let lake = Lake::new();
    let part = NestedField::optional(3, "x", PrimitiveType::Long.into());
    let nested = Type::Struct(StructType::new(vec![Arc::new(part)]));
    let number = NestedField::required(1, "n", PrimitiveType::Int.into());
    create_foreign(&lake, vec![number, NestedField::optional(2, "s", nested)]).await;
    let old_file = lake.foreign_file(1..=3);
    let late_file = lake.foreign_file(1..=3);
    lake.replace_files("main", vec![old_file.clone()]).await;

    let failure = failure_at_start(&lake, "").await;
    assert!(failure.contains("column n"), "{failure}");
    assert_eq!(column_names(&lake), ["n", "s"]);

    // A file from before the identity columns is never opened.
    let content = fs::read(path(old_file.file_path())).unwrap();
    fs::write(path(old_file.file_path()), "").unwrap();
    let daemon = lake.start("columns.n = 'payload.n'").await;
    let columns = ["n", "s", "stream", "stream_sequence", "timestamp_ns"];
    assert_eq!(column_names(&lake), columns);
    daemon.write(1..=2).await;
    fs::write(path(old_file.file_path()), content).unwrap();

    let mut files = lake.data_files();
    files.push(late_file);
    lake.replace_files("main", files).await;
    daemon.write(2..=4).await;
    lake.assert_has(1..=4);

    let large = || vec![with_body(5, r#"{"n":3000000000}"#)];
    let failed = write_now(&daemon.sink, large()).await;
    assert!(matches!(failed[..], [(5, Fault::Refused(_))]), "{failed:?}");
    alter(&lake, "n", Some(PrimitiveType::Long)).await;
    assert_eq!(write_now(&daemon.sink, large()).await, []);
}

#[tokio::test]
async fn without_configured_columns_a_table_of_another_tool_gets_the_whole_message() {
    let lake = Lake::new();
    let number = NestedField::optional(1, "n", PrimitiveType::Long.into());
    create_foreign(&lake, vec![number]).await;
    let failure = failure_at_start(&lake, "columns.N = 'payload.n'").await;
    assert!(failure.contains("use the same spelling"), "{failure}");
    lake.start("").await.write(1..=2).await;
    assert!(column_names(&lake).contains(&"payload".to_owned()));
}

#[tokio::test]
async fn the_check_names_additions_other_partitions_and_another_format() {
    let lake = Lake::new();
    let daemon = lake.start("").await;
    let source = SourceNames::shared("ORDERS", "sink");
    let settings = lake.settings(&format!("partition = ['n']\n{TYPED_NUMBER}"));
    let findings = settings.check_destination(&source).await.findings;
    assert!(
        findings[0].text().ends_with("shop.orders: n"),
        "{findings:?}"
    );
    assert!(
        findings[1].text().contains("day(timestamp)"),
        "{findings:?}"
    );
    assert!(!column_names(&lake).contains(&"n".to_owned()));

    let format_version = FormatVersion::V3;
    lake.update(&[TableUpdate::UpgradeFormatVersion { format_version }])
        .await;
    let findings = settings.check_destination(&source).await.findings;
    assert!(findings[0].text().contains("format version 3"));
    assert!(daemon.fail(1..=1).await.detail().contains("version 3"));
}

#[test]
fn a_partition_that_cannot_be_written_is_a_mistake_in_the_configuration() {
    let lake = Lake::new();
    for (partition, mistake) in [
        ("'day(placed_at)'", "no such column"),
        ("'day(subject)'", "does not apply"),
        ("'week(timestamp)'", "is none of"),
        ("'timestamp'", "does not write partition values"),
        ("'day(timestamp)', 'hour(timestamp)'", "redundant"),
    ] {
        let mut checks = Checks::new("sink.iceberg", Vec::new());
        let mut settings = lake.settings(&format!("partition = [{partition}]"));
        settings.check_values(&mut checks);
        let what = &checks.into_findings().0[0].wrong.what;
        assert!(what.contains(mistake), "{what}");
    }
}
