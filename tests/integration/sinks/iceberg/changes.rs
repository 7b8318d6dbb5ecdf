//! Other engines change a table while the daemon writes to it.

use jetsink_harness::Daemon;
use jetsink_harness::audit::{audit, counts};
use jetsink_harness::servers::iceberg::pyiceberg;
use jetsink_harness::servers::{IcebergCatalog, IcebergReader};
use serde_json::json;

use super::Pipeline;

const TABLE: &str = "shop.changing";

async fn with_pyiceberg(catalog: &IcebergCatalog, statements: &str) {
    let program = format!(
        "import sys\n\
         from pyiceberg.catalog import load_catalog\n\
         from pyiceberg.transforms import BucketTransform, HourTransform\n\
         from pyiceberg.types import LongType, StringType\n\
         table = load_catalog('lake', uri=sys.argv[1]).load_table('{TABLE}')\n\
         {statements}"
    );
    pyiceberg(&program, &[&catalog.url()]).await;
}

pub(super) async fn jetsink_follows_a_change_or_waits_and_names_it(catalog: &IcebergCatalog) {
    let mut pipeline = Pipeline::new(catalog, TABLE).await;
    pipeline
        .settings
        .set("sink.iceberg.columns.number.from", "payload.number")
        .set("sink.iceberg.columns.number.type", "integer");
    let mut daemon = Daemon::start(&pipeline.settings, &[]);
    pipeline.deliver().await;

    let update = format!("UPDATE lake.{TABLE} SET number = 99 WHERE stream_sequence = 2");
    let delete = format!("DELETE FROM lake.{TABLE} WHERE stream_sequence = 3");
    let statements = [catalog.attach(), update, delete];
    IcebergReader::DuckDb.query(&statements).await;
    pipeline.deliver().await;
    let report = audit(&pipeline.settings, &[]).await;
    assert_eq!(counts(&report), json!({ "stored": 10 }));
    assert!(report["warnings"].to_string().contains("delete files"));

    for followed in [
        "table.update_schema().add_column('note', StringType()).move_first('note').commit()",
        "table.update_schema().rename_column('payload', 'body').commit()",
        "table.update_schema().rename_column('stream_sequence', 'position').commit()",
        "table.update_spec().add_field('subject', BucketTransform(4), 'part').commit()",
    ] {
        with_pyiceberg(catalog, followed).await;
        pipeline.deliver().await;
    }

    for (change, named, undo) in [
        (
            "table.update_schema().delete_column('number').commit()",
            "column number was dropped",
            "table.update_schema().add_column('number', LongType()).commit()",
        ),
        (
            "table.update_schema(allow_incompatible_changes=True)\
             .update_column('note', required=True).commit()",
            "column note is required",
            "table.update_schema().make_column_optional('note').commit()",
        ),
        (
            "table.update_spec().add_field('timestamp', HourTransform(), 'hour').commit()",
            "the day beside the hour",
            "table.update_spec().remove_field('timestamp_day').commit()",
        ),
    ] {
        with_pyiceberg(catalog, change).await;
        pipeline.publish(5).await;
        daemon.not_ready_because("sink_down").await;
        daemon.logs(named).await;
        with_pyiceberg(catalog, undo).await;
        pipeline.rig.drained().await;
        daemon.ready().await;
    }

    // The daemon is idle now. A commit between the scan and the overwrite would fail the overwrite.
    with_pyiceberg(catalog, "table.overwrite(table.scan().to_arrow())").await;
    let expiry = "from datetime import datetime, timezone\n\
                  table.maintenance.expire_snapshots().older_than(datetime.now(timezone.utc)).commit()";
    with_pyiceberg(catalog, expiry).await;
    pipeline.deliver().await;
    daemon.stop().await;

    let query = format!("SELECT count(*), count(DISTINCT position), count(body) FROM lake.{TABLE}");
    let results = IcebergReader::DuckDb
        .query(&[catalog.attach(), query])
        .await;
    assert_eq!(results[1], json!([[49, 49, 49]]), "one of 50 was deleted");
}
