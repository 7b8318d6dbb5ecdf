//! An Iceberg table with its SQLite catalog. The table is in a bucket, because its metadata has
//! absolute locations, and `s3://events` is the same on every machine.

use std::fs;

use jetsink_harness::servers::{Bucket, IcebergReader};
use jetsink_harness::{Settings, copy_folder};
use serde_json::{Value, json};

use crate::program::Program;
use crate::release::Release;
use crate::stored::{ALL, deliver, deliver_again};

const CATALOG: &str = "stored/iceberg/catalog";
const WAREHOUSE: &str = "stored/iceberg/lake";

const SETTINGS: &str = "
    delivery.linger = '0s'
    sink.type = 'iceberg'
    [sink.iceberg]
    catalog = 'sqlite:catalog/catalog.db'
    warehouse = 's3://events/lake'
    table = 'shop.orders'
    columns.number = { from = 'payload.order', type = 'integer' }
";

#[tokio::test]
async fn a_table_is_continued() {
    for release in Release::since_0_10() {
        let bucket = Bucket::start().await;
        let program = Program::today();
        copy_folder(&release.path(WAREHOUSE), &bucket.folder().join("lake"));
        copy_folder(&release.path(CATALOG), &program.path("catalog"));
        deliver_again(&release, &program, settings(&bucket)).await;
        let expected = json!(ALL.map(|order| [order, order]));
        assert_eq!(rows(&bucket).await, expected, "{}", release.name);
    }
}

pub(crate) async fn record(release: &Release, program: &Program) {
    let bucket = Bucket::start().await;
    fs::create_dir(program.path("catalog")).unwrap();
    deliver(release, program, settings(&bucket)).await;
    copy_folder(&bucket.folder().join("lake"), &release.path(WAREHOUSE));
    copy_folder(&program.path("catalog"), &release.path(CATALOG));
}

fn settings(bucket: &Bucket) -> Settings {
    let key = bucket.key();
    let mut settings = Settings::parse(SETTINGS);
    settings
        .set("sink.iceberg.storage.endpoint", bucket.endpoint())
        .set("sink.iceberg.storage.access_key_id", "jetsink")
        .set(
            "sink.iceberg.storage.secret_access_key_file",
            key.to_str().unwrap(),
        );
    settings
}

/// The sequence and the typed column of each row, as another engine reads them.
async fn rows(bucket: &Bucket) -> Value {
    let table = bucket.folder().join("lake/shop/orders");
    let query = format!(
        "SELECT stream_sequence, number FROM iceberg_scan('{}', allow_moved_paths = true) ORDER BY 1",
        table.display()
    );
    IcebergReader::DuckDb.query(&[query]).await.remove(0)
}
