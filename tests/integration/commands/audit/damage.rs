//! After kills an audit is clean. It then names exactly the records that were deleted or doubled,
//! and a repair restores the deleted ones.

use std::fs;

use jetsink_harness::audit::{audit, counts, edit_records, files_below, finds_and_repairs, store};
use jetsink_harness::servers::{Bucket, Postgres};
use jetsink_harness::{Daemon, Rig, RigPlan, Settings, ensure, eventually_promptly, small};
use serde_json::json;

const REMOVED: [u64; 7] = [1, 17, 18, 19, 333, 640, 999];
const MISSING: [&str; 5] = ["1", "17..19", "333", "640", "999"];
const DOUBLED: [u64; 3] = [2, 500, 1000];

/// `JETSINK_AUDIT_MESSAGES` and `JETSINK_KILLS` raise the size. Returns the number of messages.
async fn store_with_kills(rig: &Rig, settings: &mut Settings) -> u64 {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let total: u64 = number("JETSINK_AUDIT_MESSAGES", 1000);
    let kills: u64 = number("JETSINK_KILLS", 3);
    settings.set(
        "delivery.batch_size",
        i64::try_from((total / 40).min(2000)).unwrap(),
    );
    let share = total.div_ceil(kills);
    for round in 0..kills {
        let messages = small(share.try_into().unwrap());
        rig.client.publish_many("src.a", messages).await;
        let mut daemon = Daemon::start(settings, &[]);
        eventually_promptly("the daemon is within this round", async || {
            let info = rig.client.consumer_info("SRC", "w").await;
            let delivered = info["delivered"]["stream_seq"].as_u64().unwrap();
            let is_within = delivered > round * share + share / 3;
            ensure(is_within, daemon.log())
        })
        .await;
        daemon.kill();
    }
    store(rig, settings).await;
    let report = audit(settings, &[]).await;
    assert_eq!(counts(&report), json!({ "stored": share * kills }));
    assert_eq!(report["warnings"], json!([]));
    assert_eq!(report["clean"], true);
    share * kills
}

#[tokio::test]
async fn deleted_and_doubled_lines_are_named_and_repaired_although_the_index_lists_them() {
    let rig = RigPlan::redelivering().start().await;
    let mut settings = rig.settings_with_usual_limits();
    settings.set("sink.file.rotate_bytes", "64 KiB");
    let total = store_with_kills(&rig, &mut settings).await;
    edit_records(&rig.sink(), &REMOVED, &DOUBLED);
    let after = finds_and_repairs(&settings, &MISSING).await;
    assert_eq!(after["doubled"], json!(["2", "500", "1000"]));
    assert_eq!(counts(&after), json!({ "stored": total - 3, "doubled": 3 }));

    let again = audit(&settings, &["--repair", "1..20", "--yes"]).await;
    assert_eq!(again["repaired"], 0);
    let mut expected: Vec<u64> = (1..=total).chain(DOUBLED).collect();
    expected.sort_unstable();
    assert_eq!(jetsink_harness::sequences(&rig.sink()), expected);
}

#[tokio::test]
async fn deleted_rows_of_postgres_are_named_and_repaired() {
    let (rig, server) = (
        RigPlan::redelivering().start().await,
        Postgres::start().await,
    );
    let mut settings = rig.settings_with_usual_limits();
    settings
        .unset("sink")
        .set("sink.type", "postgres")
        .set("sink.postgres.url", server.url())
        .set("sink.postgres.table", "orders");
    let total = store_with_kills(&rig, &mut settings).await;
    let content = "SELECT md5(string_agg(orders::text, '' ORDER BY stream_sequence)) FROM orders \
                   WHERE stream = 'SRC'";
    let before = server.sql(content).await;
    // The rows stay, as those of another stream.
    let sql =
        format!("UPDATE orders SET stream = 'B' WHERE stream_sequence = ANY (ARRAY{REMOVED:?})");
    server.sql(&sql).await;
    let after = finds_and_repairs(&settings, &MISSING).await;
    assert_eq!(counts(&after), json!({ "stored": total }));
    assert_eq!(server.sql(content).await, before);
}

#[tokio::test]
async fn deleted_and_doubled_records_of_a_bucket_are_named_and_repaired() {
    let (rig, bucket) = (RigPlan::redelivering().start().await, Bucket::start().await);
    let mut settings = rig.settings_with_usual_limits();
    bucket.choose(settings.unset("sink"));
    settings.set("sink.object_store.format", "ndjson");
    let total = store_with_kills(&rig, &mut settings).await;
    bucket
        .edit(|files| edit_records(files, &REMOVED, &DOUBLED))
        .await;
    let after = finds_and_repairs(&settings, &MISSING).await;
    assert_eq!(after["doubled"], json!(["2", "500", "1000"]));
    assert_eq!(bucket.counts("ndjson").await, (total + 3, total));
}

#[tokio::test]
async fn every_format_of_a_bucket_is_read_with_a_key_that_may_not_write() {
    let (rig, bucket) = (
        RigPlan::unlimited_deliveries().start().await,
        Bucket::start().await,
    );
    let mut settings = rig.settings_with_usual_limits();
    bucket.choose(settings.unset("sink"));
    settings.set("sink.object_store.partition", "none");
    for format in ["ndjson.zst", "ndjson.gz", "parquet"] {
        rig.client.publish_many("src.a", small(1)).await;
        store(&rig, settings.set("sink.object_store.format", format)).await;
    }
    let mut reader = settings.clone();
    reader.set("sink.object_store.access_key_id", "guest");
    bucket.allow_guest(&["s3:GetObject", "s3:ListBucket"]).await;
    assert_eq!(counts(&audit(&reader, &[]).await), json!({ "stored": 3 }));

    let objects = files_below(&bucket.files().await);
    bucket
        .edit(|_| {
            fs::copy(&objects[0], objects[0].with_file_name("copy.ndjson.zst")).unwrap();
            fs::write(&objects[2], "not Parquet").unwrap();
        })
        .await;
    let report = audit(&reader, &[]).await;
    assert_eq!(report["doubled"], json!(["1"]));
    let warning = report["warnings"][0].as_str().unwrap();
    assert!(warning.contains(".parquet cannot be read"), "{warning}");
    bucket.edit(|_| fs::remove_file(&objects[2]).unwrap()).await;
    finds_and_repairs(&settings, &["3"]).await;
    assert_eq!(bucket.counts("parquet").await, (1, 1));

    bucket.allow_guest(&["s3:ListBucket"]).await;
    let denied = jetsink_harness::jetsink(&reader, &["audit"]).await;
    assert_eq!(denied.code, Some(69), "{}", denied.text());
}
