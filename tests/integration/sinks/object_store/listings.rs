//! The searches of a whole archive. S3 servers differ in what they list after an offset.

use jetsink_conformance::write_now;
use jetsink_harness::servers::Bucket;
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::SinkSettings as _;
use jetsink_sinks_kit::conformance::{EPOCH, message, messages};
use jetsink_sinks_object_store::ObjectStoreSettings;

fn settings(bucket: &Bucket, prefix: &str, partition: &str) -> ObjectStoreSettings {
    let endpoint = bucket.endpoint();
    let key = bucket.key();
    let text = format!(
        "url = 's3://events/{prefix}'
         endpoint = '{endpoint}'
         access_key_id = 'jetsink'
         secret_access_key_file = {key:?}
         format = 'parquet'
         partition = '{partition}'
         columns.number = {{ from = 'stream_sequence', type = 'integer' }}"
    );
    toml::from_str(&text).unwrap()
}

#[tokio::test]
async fn a_search_finds_the_objects_of_its_own_prefix_and_no_others() {
    let bucket = Bucket::start().await;
    let source = SourceNames::shared("ORDERS", "sink");
    let times = message(1).stored_at..=message(9).stored_at;
    // Each archive has fewer messages than the neighbours that sort after it.
    for (prefix, partition, count) in [
        ("state", "key={tokens[1]}", 6),
        ("all/d", "none", 5),
        ("all/c", "subject", 4),
        ("all/b", "{timestamp:%Y/%m/%d}", 3),
        ("all/a", "{tokens[1]}/{timestamp:%Y}", 2),
    ] {
        let sink = settings(&bucket, prefix, partition)
            .open(&source)
            .await
            .unwrap();
        sink.memory().note_stream(EPOCH - 1, None, None).await;
        assert_eq!(write_now(&*sink, messages(1..=count)).await, []);
        let found = sink.memory().count_remembered(1..=9, times.clone()).await;
        assert_eq!(found, Some(count), "{prefix}");
    }
}
