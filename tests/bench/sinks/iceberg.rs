//! The iceberg sink, and the object_store sink with the same columns as Parquet, in the same bucket.

use jetsink_harness::servers::Bucket;

use crate::shared::median;
use crate::{Options, open, write};

/// A batch of the iceberg sink is as large as a whole round of the other sinks, and one batch alone
/// would show its latency and not its throughput.
const MESSAGES_FACTOR: u64 = 8;
const COLUMNS: &str = "columns.n = { from = \"payload.n\", type = \"integer\" }";

pub(crate) async fn compare(options: &Options) {
    let bucket = Bucket::start().await;
    let folder = tempfile::tempdir().unwrap();
    let catalog = format!("sqlite:{}/catalog.db", folder.path().display());
    let access = format!(
        "endpoint = {:?}\naccess_key_id = \"jetsink\"\nsecret_access_key_file = {:?}\n",
        bucket.endpoint(),
        bucket.key()
    );
    let sequences = 0..options.messages * MESSAGES_FACTOR;
    let mut tables = Vec::new();
    let mut objects = Vec::new();
    let mut ratios = Vec::new();
    for round in 0..options.rounds {
        let (sink, batches) = open(&format!(
            "[sink]\ntype = \"iceberg\"\n[sink.iceberg]\ncatalog = {catalog:?}\n\
             warehouse = \"s3://events/lake\"\ntable = \"bench.round_{round}\"\n{COLUMNS}\n\
             [sink.iceberg.storage]\n{access}"
        ))
        .await;
        let table_rate = write(&sink, batches, sequences.clone()).await;
        let (sink, batches) = open(&format!(
            "[sink]\ntype = \"object_store\"\n[sink.object_store]\nformat = \"parquet\"\n\
             url = \"s3://events/objects-{round}\"\n{COLUMNS}\n{access}"
        ))
        .await;
        let object_rate = write(&sink, batches, sequences.clone()).await;
        tables.push(table_rate);
        objects.push(object_rate);
        ratios.push(table_rate / object_rate);
    }
    let [table, object, ratio] = [tables, objects, ratios].map(|all| median(all).unwrap());
    println!(
        "{:<20} {table:>10.0} messages/s, parquet   {object:>10.0}, ratio {ratio:.2}",
        "iceberg"
    );
}
