//! Tables and catalogs that pyiceberg made and changes.

use jetsink_harness::servers::IcebergCatalog;
use jetsink_harness::servers::iceberg::pyiceberg;
use jetsink_harness::{Daemon, RigPlan, small};
use serde_json::{Value, json};

use super::{Expected, Pipeline};

/// Arguments: the URI of a catalog, its warehouse, and the steps. Prints the rows in the end.
const PROGRAM: &str = r#"
import json, sys
import pyarrow
from pyiceberg.catalog import load_catalog
from pyiceberg.types import LongType

uri, warehouse, *steps = sys.argv[1:]
catalog = load_catalog("theirs", uri=uri, warehouse=warehouse)
rows = pyarrow.table({"note": ["theirs"], "number": pyarrow.array([-1], "int32" if "narrow" in steps else "int64")})
if "create" in steps or "narrow" in steps:
    catalog.create_namespace("theirs")
    table = catalog.create_table("theirs.orders", rows.schema)
    table.update_spec().add_identity("number").commit()
    table.append(rows)
table = catalog.load_table("theirs.orders")
if "widen" in steps:
    table.update_schema().update_column("number", LongType()).commit()
if "merged" in steps:
    assert len(table.current_snapshot().manifests(table.io)) < 10
    assert len(table.scan(row_filter="number = 2").to_arrow()) == 1
if "branch" in steps:
    table.manage_snapshots().create_branch(table.current_snapshot().snapshot_id, "side").commit()
    table.append(rows, branch="side")
print(json.dumps(sorted(table.scan().to_arrow()["number"].to_pylist())))
"#;

async fn run(uri: &str, warehouse: &str, step: &str) -> Value {
    serde_json::from_str(&pyiceberg(PROGRAM, &[uri, warehouse, step]).await).unwrap()
}

/// The table has rows, another partitioning, and none of jetsink's columns.
pub(super) async fn a_table_of_pyiceberg_is_continued(catalog: &IcebergCatalog) -> Expected {
    let mut pipeline = Pipeline::new(catalog, "theirs.orders").await;
    pipeline
        .settings
        .set("sink.iceberg.columns.number.from", "payload.number")
        .set("sink.iceberg.columns.number.type", "integer");
    run(&catalog.url(), "", "create").await;
    let daemon = Daemon::start(&pipeline.settings, &[]);
    pipeline.deliver().await;
    assert_eq!(
        run(&catalog.url(), "", "branch").await,
        json!([-1, 0, 1, 2, 3, 4])
    );
    pipeline.deliver().await;
    daemon.stop().await;
    pipeline.audited().await
}

#[tokio::test]
async fn a_sqlite_catalog_of_pyiceberg_is_continued_and_merged_after_a_column_is_widened() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let warehouse = rig.folder().to_str().unwrap();
    let uri = format!("sqlite:///{warehouse}/theirs.db");
    run(&uri, warehouse, "narrow").await;

    let mut settings = rig.settings_with_usual_limits();
    settings
        .unset("sink.file")
        .set("sink.type", "iceberg")
        .set("sink.iceberg.catalog", uri.as_str())
        .set("sink.iceberg.table", "theirs.orders")
        .set("sink.iceberg.columns.number.from", "payload.number")
        .set("sink.iceberg.columns.number.type", "integer")
        .set("delivery.linger", "0s");
    let daemon = Daemon::start(&settings, &[]);
    rig.client.publish_many("src.a", small(3)).await;
    rig.drained().await;
    assert_eq!(run(&uri, warehouse, "widen").await, json!([-1, 0, 1, 2]));
    for body in small(14).into_iter().skip(3) {
        rig.client.publish("src.a", body).await;
        rig.drained().await;
    }
    daemon.stop().await;
    assert_eq!(
        run(&uri, warehouse, "merged").await,
        Value::from_iter(-1..14)
    );
}
