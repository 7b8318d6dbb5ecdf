//! What the audit and the runner learn about stored messages.

use std::fs;
use std::ops::RangeInclusive;

use jetsink_base::clock::Timestamp;
use jetsink_delivery::Sink as _;
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::abilities::Auditable as _;
use jetsink_sinks_contract::{ReadBackError, ReadScope, RecordVisitor, StoredRecord};
use jetsink_sinks_kit::conformance::message;

use super::lake::{Lake, path};

#[derive(Default)]
struct Found(Vec<u64>);

impl RecordVisitor for Found {
    fn record(&mut self, record: StoredRecord) {
        assert!(record.stored_at.fits(message(record.sequence).stored_at));
        self.0.push(record.sequence);
    }

    fn warn(&mut self, warning: String) {
        panic!("{warning}");
    }
}

async fn read(lake: &Lake, sequences: RangeInclusive<u64>) -> Result<Vec<u64>, ReadBackError> {
    let source = SourceNames::shared("ORDERS", "sink");
    let scope = ReadScope {
        sequences,
        stream_created: Timestamp(0),
        stream_existed_at: Timestamp(0),
    };
    let mut found = Found::default();
    let mut reader = lake.settings("").read_back(&source)?;
    reader.read(&scope, &mut found).await?;
    found.0.sort_unstable();
    Ok(found.0)
}

#[tokio::test]
async fn the_audit_reads_what_a_query_would_read() {
    let lake = Lake::new();
    let absent = read(&lake, 1..=9).await;
    assert!(matches!(absent, Err(ReadBackError::Refused(_))));
    let daemon = lake.start("partition = []").await;
    daemon.write(1..=2).await;
    daemon.write(3..=4).await;
    assert_eq!(read(&lake, 2..=9).await.unwrap(), [2, 3, 4]);

    // The other file stays in the directory, and is no part of the table.
    let newest = lake.data_files().remove(0);
    lake.replace_files("main", vec![newest.clone(); 2]).await;
    assert_eq!(read(&lake, 1..=9).await.unwrap(), [3, 3, 4, 4]);
    daemon.write(1..=2).await;
    assert_eq!(read(&lake, 1..=2).await.unwrap(), [1, 2]);

    fs::remove_file(path(newest.file_path())).unwrap();
    let unreadable = read(&lake, 1..=9).await;
    assert!(matches!(unreadable, Err(ReadBackError::Unavailable(_))));
}

#[tokio::test]
async fn stored_messages_are_remembered_and_counted() {
    let lake = Lake::new();
    let writer = lake.start("").await;
    writer.write(1..=2).await;
    writer.write(4..=6).await;
    let sink = lake.start("").await.sink;
    assert_eq!(
        sink.memory().remembers(message(5).identity()).await,
        Some(true)
    );
    assert_eq!(
        sink.memory().remembers(message(3).identity()).await,
        Some(false)
    );
    let since = |sequence| message(sequence).stored_at..=Timestamp(i64::MAX);
    assert_eq!(
        sink.memory().count_remembered(2..=5, since(0)).await,
        Some(3)
    );
    assert_eq!(
        sink.memory().count_remembered(1..=9, since(6)).await,
        Some(1)
    );
}
