//! The sink with a store in memory. tests/integration/sinks/object_store/ has a real one.

use std::time::Duration;

use futures_util::StreamExt as _;
use jetsink_base::reason::ReasonCode;
use jetsink_base::value::Checks;
use jetsink_conformance::{self as conformance, Rig, write_now};
use jetsink_message::envelope::Envelope;
use jetsink_message::record::Record;
use jetsink_sinks_contract::SinkSettings as _;
use jetsink_sinks_contract::abilities::Tabular as _;
use jetsink_sinks_contract::hazard::Hazard;
use jetsink_sinks_kit::conformance::{EPOCH, large_message, message, messages};
use jetsink_sinks_kit::format::FileFormat;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _};

use super::parquet::ObjectEncoder;
use super::stored_types::changed_types_in;
use super::value_column::ColumnType;
use super::*;

fn bucket(store: &Arc<InMemory>, settings: &str) -> Bucket {
    let settings: ObjectStoreSettings = toml::from_str(settings).unwrap();
    let store = Store::new(
        &settings,
        Path::from("archive"),
        Arc::clone(store) as Arc<dyn ObjectStore>,
    );
    let bucket = Bucket::new(store, &SourceNames::shared("ORDERS", "sink"));
    Bucket {
        stream_created: AtomicI64::new(EPOCH - 1),
        may_read: AtomicBool::new(true),
        ..bucket
    }
}

/// The name and the messages of each object.
async fn objects(store: &InMemory) -> Vec<(String, Vec<Identity>)> {
    let mut found = Vec::new();
    let mut listed = store.list(None);
    while let Some(object) = listed.next().await {
        let path = object.unwrap().location;
        let bytes = store.get(&path).await.unwrap().bytes().await.unwrap();
        let extension = path.filename().unwrap().split_once('.').unwrap().1;
        let messages = FileFormat::of_batch(&format!(".{extension}"))
            .unwrap()
            .read_entries(bytes)
            .unwrap()
            .into_iter()
            .map(|entry| entry.identity);
        found.push((path.to_string(), messages.collect()));
    }
    found
}

#[tokio::test]
async fn it_conforms_in_each_format() {
    for format in ["ndjson.zst", "ndjson.gz", "ndjson", "parquet"] {
        let settings = format!("format = {format:?}\npayload_mode = \"json_only\"");
        let refused = Some(Envelope {
            payload: "no JSON".into(),
            ..message(3)
        });
        conformance::run(async || {
            let store = Arc::new(InMemory::new());
            let sink = Arc::new(bucket(&store, &settings));
            let stored = move || {
                let objects = futures_util::FutureExt::now_or_never(objects(&store)).unwrap();
                objects
                    .into_iter()
                    .flat_map(|(_, messages)| messages)
                    .map(|message| message.sequence)
                    .collect()
            };
            let largest = large_message(2, 8 << 20);
            Rig {
                sink,
                stored: Box::new(stored),
                ordered: false,
                refused: refused.clone(),
                largest,
            }
        })
        .await;
    }
}

#[tokio::test]
async fn an_object_of_a_newer_format_is_named_and_its_messages_are_not_written_again() {
    let store = Arc::new(InMemory::new());
    assert_eq!(
        write_now(&bucket(&store, "format = \"ndjson\""), messages(1..=1)).await,
        []
    );
    let (name, _) = objects(&store).await.remove(0);
    let [known, newer] =
        [name.clone(), name.replace(".ndjson", ".v2")].map(|name| Path::parse(name).unwrap());
    store.rename(&known, &newer).await.unwrap();
    let failed = write_now(&bucket(&store, ""), messages(1..=1)).await;
    assert!(
        failed[0].1.detail().contains("made by a newer jetsink"),
        "{failed:?}"
    );
}

#[tokio::test]
async fn another_daemon_finds_what_is_there_whatever_its_batches_are() {
    let store = Arc::new(InMemory::new());
    for range in [1..=10, 11..=20] {
        assert_eq!(write_now(&bucket(&store, ""), messages(range)).await, []);
    }
    assert_eq!(write_now(&bucket(&store, ""), messages(5..=25)).await, []);
    let mut sequences: Vec<_> = objects(&store)
        .await
        .iter()
        .flat_map(|(_, all)| all)
        .map(|one| one.sequence)
        .collect();
    sequences.sort_unstable();
    assert_eq!(sequences, (1..=25).collect::<Vec<_>>());
    let other = bucket(&store, "");
    assert_eq!(
        other.memory().remembers(message(7).identity()).await,
        Some(true)
    );
    assert_eq!(
        other.memory().remembers(message(26).identity()).await,
        Some(false)
    );
}

#[tokio::test]
async fn another_daemon_finds_the_messages_of_a_text_object_in_its_index() {
    let store = Arc::new(InMemory::new());
    let settings = "record = \"raw\"\nformat = \"ndjson\"";
    for batch in [messages([1, 3]), messages(1..=4)] {
        assert_eq!(write_now(&bucket(&store, settings), batch).await, []);
    }
    let mut text = Vec::new();
    let mut listed = store.list(None);
    while let Some(object) = listed.next().await {
        let path = object.unwrap().location;
        if path.extension() == Some("txt") {
            text.extend(store.get(&path).await.unwrap().bytes().await.unwrap());
        }
    }
    let lines = [1, 3, 2, 4].map(|sequence| [&*message(sequence).payload, b"\n"].concat());
    assert_eq!(text, lines.concat());
}

#[tokio::test]
async fn stored_messages_are_counted_in_every_kind_of_directory() {
    let always = || Timestamp(0)..=Timestamp(i64::MAX);
    for settings in [
        "",
        "partition = \"none\"",
        "partition = \"{subject}/{timestamp:%d}\"",
    ] {
        let store = Arc::new(InMemory::new());
        for batch in [messages([1, 2, 4]), messages(5..=6)] {
            assert_eq!(write_now(&bucket(&store, settings), batch).await, []);
        }
        let sink = bucket(&store, settings);
        for (sequences, count) in [(2..=5, 3), (3..=3, 0), (6..=6, 1), (7..=9, 0)] {
            assert_eq!(
                sink.memory().count_remembered(sequences, always()).await,
                Some(count),
                "{settings}"
            );
        }
        let later = Timestamp(message(6).stored_at.0 + 1)..=Timestamp(i64::MAX);
        assert_eq!(sink.memory().count_remembered(1..=9, later).await, Some(0));
        sink.memory().note_stream(EPOCH - 2, None, None).await;
        assert_eq!(
            sink.memory().count_remembered(1..=9, always()).await,
            Some(0),
            "they are from another stream"
        );
    }
}

#[tokio::test]
async fn directories_follow_the_stored_time_and_the_subject() {
    let store = Arc::new(InMemory::new());
    assert_eq!(write_now(&bucket(&store, ""), messages([1])).await, []);
    let sink = bucket(&store, "partition = \"{timestamp:%Y}/{subject}\"");
    assert_eq!(write_now(&sink, messages([1])).await, []);
    let names: Vec<_> = objects(&store)
        .await
        .into_iter()
        .map(|(name, _)| name)
        .collect();
    assert!(
        names[0].starts_with("archive/2026/orders.1/00000000000000000001-"),
        "{names:?}"
    );
    assert!(
        names[1].starts_with("archive/dt=2026-11-30/hour=22/00000000000000000001-"),
        "{names:?}"
    );
    assert_eq!(
        sink.memory().remembers(message(1).identity()).await,
        Some(true),
        "in a directory that the time does not name"
    );
}

#[tokio::test]
async fn a_publisher_can_neither_add_a_column_nor_make_a_key_too_long() {
    let store = Arc::new(InMemory::new());
    let sink = bucket(
        &store,
        "partition = \"r={subject}/{subject}/{subject}/{subject}\"",
    );
    let mut batch = messages(1..=2);
    (batch[0].subject, batch[1].subject) = ("a=b".into(), "x".repeat(250));
    let failed = write_now(&sink, batch).await;
    let [(2, Fault::Refused(refusal))] = &failed[..] else {
        panic!("{failed:?}")
    };
    assert_eq!(refusal.reason, ReasonCode::NameTooLong);
    let (name, _) = &objects(&store).await[0];
    assert!(name.starts_with("archive/r=a%3Db/a%3Db/"), "{name}");
}

#[test]
fn a_column_needs_a_name_that_nothing_else_has() {
    for (name, mistakes) in [
        ("total", 0),
        ("", 1),
        ("1st", 1),
        ("Payload", 1),
        ("dt", 1),
        ("N", 1),
    ] {
        let columns = format!("n.value = 'subject'\n{name:?}.value = 'subject'");
        let text = format!("url = 's3://events'\nformat = 'parquet'\n[columns]\n{columns}");
        let mut checks = Checks::new("sink.object_store", Vec::new());
        toml::from_str::<ObjectStoreSettings>(&text)
            .unwrap()
            .check_values(&mut checks);
        assert_eq!(checks.into_findings().0.len(), mistakes, "{name}");
    }
}

#[tokio::test]
async fn messages_of_one_second_can_have_different_directories() {
    let store = Arc::new(InMemory::new());
    assert_eq!(
        write_now(
            &bucket(&store, "partition = \"{timestamp:%f}\""),
            messages([1, 2])
        )
        .await,
        []
    );
    assert_eq!(objects(&store).await.len(), 2);
}

#[tokio::test]
async fn a_value_without_the_type_of_its_column_refuses_its_message_alone() {
    let store = Arc::new(InMemory::new());
    let sink = bucket(
        &store,
        "format = \"parquet\"\ncolumns = { n = { value = \"payload.n\", type = \"integer\" } }",
    );
    let mut batch = messages(1..=3);
    batch[1].payload = r#"{"n":"CANARY"}"#.into();
    batch[2].payload = "{}".into();
    let failed = write_now(&sink, batch).await;
    let [(2, Fault::Refused(refusal))] = &failed[..] else {
        panic!("{failed:?}")
    };
    assert_eq!(refusal.reason, ReasonCode::SinkRefused);
    assert_eq!(
        refusal.detail,
        "the value for column n is not a whole number in plain digits (type integer)"
    );
    assert_eq!(objects(&store).await[0].1.len(), 2);
}

/// The sequences in all objects, sorted.
async fn sequences(store: &InMemory) -> Vec<u64> {
    let mut sequences: Vec<_> = objects(store)
        .await
        .iter()
        .flat_map(|(_, all)| all)
        .map(|one| one.sequence)
        .collect();
    sequences.sort_unstable();
    sequences
}

#[tokio::test]
async fn an_object_has_each_message_once_and_in_order() {
    let store = Arc::new(InMemory::new());
    assert_eq!(
        write_now(&bucket(&store, ""), messages([3, 1, 2, 1])).await,
        []
    );
    assert_eq!(
        objects(&store).await[0].1,
        [1, 2, 3].map(|sequence| message(sequence).identity())
    );
}

#[tokio::test]
async fn another_creation_time_of_the_stream_doubles_no_message() {
    for settings in ["format = 'ndjson.zst'", "format = 'parquet'"] {
        let store = Arc::new(InMemory::new());
        let sink = bucket(&store, settings);
        assert_eq!(write_now(&sink, messages(1..=3)).await, []);
        sink.memory().note_stream(EPOCH + 1, None, None).await;
        assert_eq!(
            sink.memory().remembers(message(2).identity()).await,
            Some(true)
        );
        assert_eq!(write_now(&sink, messages(2..=4)).await, []);
        // A daemon that may not read the stream knows no time at all.
        let other = bucket(&store, settings);
        other.memory().note_stream(0, None, None).await;
        assert_eq!(write_now(&other, messages(1..=5)).await, []);
        assert_eq!(sequences(&store).await, [1, 2, 3, 4, 5]);
    }
}

#[tokio::test]
async fn the_messages_of_another_stream_in_the_directory_are_not_mistaken_for_stored() {
    for settings in ["format = 'ndjson.zst'", "format = 'parquet'"] {
        let store = Arc::new(InMemory::new());
        assert_eq!(
            write_now(&bucket(&store, settings), messages(1..=3)).await,
            []
        );
        let other = Bucket {
            source: SourceNames::shared("INVOICES", "sink"),
            ..bucket(&store, settings)
        };
        let a_little_later = message(2).stored_at.plus(Duration::from_nanos(1));
        for message in [
            Envelope {
                subject: "invoices.1".into(),
                ..message(1)
            },
            Envelope {
                stored_at: a_little_later,
                ..message(2)
            },
        ] {
            assert_eq!(write_now(&other, vec![message]).await, []);
        }
        assert_eq!(sequences(&store).await, [1, 1, 2, 2, 3]);
    }
}

#[tokio::test]
async fn an_unreadable_object_stops_only_messages_that_it_can_have() {
    let store = Arc::new(InMemory::new());
    let name =
        "archive/00000000000000000009-00000000000000000001-00000000-0000000000000000.parquet";
    store.put(&name.into(), "damaged".into()).await.unwrap();
    let now = jetsink_base::clock::Clock::now(&jetsink_base::clock::SystemClock);
    let sink = bucket(&store, "partition = 'none'");
    let failed = write_now(
        &sink,
        vec![Envelope {
            stored_at: now,
            ..message(1)
        }],
    )
    .await;
    assert!(
        matches!(&failed[..], [(1, Fault::PlaceDown { .. })]),
        "{failed:?}"
    );
    let next_month = now.plus(Duration::from_secs(30 * 86_400));
    assert_eq!(
        write_now(
            &sink,
            vec![Envelope {
                stored_at: next_month,
                ..message(1)
            }]
        )
        .await,
        []
    );
}

#[tokio::test]
async fn no_message_hides_its_directory_from_readers() {
    let store = Arc::new(InMemory::new());
    let sink = bucket(&store, "partition = '_raw/{subject}/s={subject}'");
    assert_eq!(
        write_now(
            &sink,
            vec![Envelope {
                subject: "_sys".into(),
                ..message(1)
            }]
        )
        .await,
        []
    );
    let (name, _) = &objects(&store).await[0];
    assert!(name.starts_with("archive/_raw/%5Fsys/s=_sys/0"), "{name}");
}

#[test]
fn a_directory_with_the_name_of_a_column_gets_a_warning() {
    for (format, name, warnings) in [
        ("parquet", "Subject", 1),
        ("parquet", "stream", 0),
        ("ndjson", "stream", 1),
        ("ndjson", "region", 0),
    ] {
        let text =
            format!("url = 's3://events'\nformat = '{format}'\npartition = '{name}={{tokens[1]}}'");
        let mut checks = Checks::new("sink.object_store", Vec::new());
        toml::from_str::<ObjectStoreSettings>(&text)
            .unwrap()
            .check_values(&mut checks);
        let (mistakes, found) = checks.into_findings();
        // Variables of the machine can add others.
        let about_directories = found
            .iter()
            .filter(|warning| warning.contains("has the directory"))
            .count();
        assert_eq!((mistakes.len(), about_directories), (0, warnings), "{name}");
    }
}

/// The names are those that version 0.1.0 gives these messages.
#[tokio::test]
async fn objects_in_the_former_directories_are_recognized() {
    for (partition, former, directory) in [
        ("{timestamp:%Y/%m/%d}", "2026%2F11%2F30", "2026/11/30"),
        ("{subject}", "_sys", "%5Fsys"),
    ] {
        let hidden = |sequence| Envelope {
            subject: "_sys".into(),
            ..message(sequence)
        };
        let store = Arc::new(InMemory::new());
        let settings = format!("partition = '{partition}'");
        assert_eq!(
            write_now(&bucket(&store, &settings), vec![hidden(1)]).await,
            []
        );
        let name = objects(&store).await.remove(0).0;
        let moved = name.replace(directory, former);
        store
            .rename(&Path::parse(&name).unwrap(), &Path::parse(&moved).unwrap())
            .await
            .unwrap();
        let sink = bucket(&store, &settings);
        assert_eq!(
            sink.memory().remembers(hidden(1).identity()).await,
            Some(true)
        );
        assert_eq!(write_now(&sink, vec![hidden(1), hidden(2)]).await, []);
        assert_eq!(sequences(&store).await, [1, 2], "{moved}");
        assert!(moved.starts_with(&format!("archive/{former}/0")), "{moved}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_with_an_unreadable_object_stops_no_other() {
    let store = Arc::new(InMemory::new());
    let name = "00000000000000999999-00000000000000000001-00000000-0000000000000000.parquet";
    let damaged = Path::from(format!("archive/orders.0/{name}"));
    store.put(&damaged, "damaged".into()).await.unwrap();
    let sink = Arc::new(bucket(&store, "partition = 'subject'"));
    let repair = async || store.delete(&damaged).await.unwrap();
    let expected = conformance::destinations::run(sink, repair).await;
    let objects = objects(&store).await.into_iter();
    let mut stored: Vec<_> = objects
        .flat_map(|(_, all)| all)
        .map(|one| one.sequence)
        .collect();
    stored.sort_unstable();
    assert_eq!(stored, expected);
}

const BOTH_KINDS: &str = "url = 's3://events'\nformat = 'parquet'\n[columns]\n\
    at = { from = 'payload.at', unit = 'ms' }\n\
    region = 'tokens[0]'\n\
    stream = { value = 'payload.n', type = 'double' }";

#[test]
fn columns_of_both_kinds_share_one_key() {
    let settings: ObjectStoreSettings = toml::from_str(BOTH_KINDS).unwrap();
    assert_eq!(settings.value_columns()[0].1.kind, ColumnType::Double);
    let written = serde_json::to_value(&settings).unwrap();
    assert_eq!(
        written["columns"]["stream"],
        serde_json::json!({ "value": "payload.n", "type": "double" })
    );
    assert_eq!(serde_json::from_value(written).ok(), Some(settings.clone()));
    assert_eq!(
        settings.keys_reading_body(),
        ["columns.stream", "columns.at"]
    );
    let row = settings.rows(&with_body(r#"{"at":1,"n":2.5}"#));
    let row = row.unwrap().unwrap().into_first();
    let values = row.iter().skip(8).map(|column| column.value.as_deref());
    assert_eq!(
        values.flatten().collect::<Vec<_>>(),
        ["2.5", "1970-01-01T00:00:00.001000Z", "orders"]
    );
}

fn with_body(body: &'static str) -> Record {
    Record::new(Envelope {
        payload: body.into(),
        ..message(1)
    })
}

#[test]
fn a_column_that_mixes_both_kinds_is_refused() {
    for (column, what) in [
        ("v = { type = 'text' }", "is missing"),
        (
            "v = { from = 'subject', value = 'subject' }",
            "cannot be combined with `value`",
        ),
        ("v = { value = 'subject', unit = 'ms' }", "has an option"),
        (
            "v = { value = 'subject', type = 'date' }",
            "is not a valid type",
        ),
        (
            "v = { from = 'subject', type = 'time' }",
            "is not a column type",
        ),
        ("Hour = 'subject'", "\"Hour\" cannot"),
        ("Stream = 'subject'", "\"Stream\" cannot"),
    ] {
        let text = format!("{BOTH_KINDS}\n{column}");
        let mut settings: ObjectStoreSettings = toml::from_str(&text).unwrap();
        let mut checks = Checks::new("sink.object_store", Vec::new());
        settings.check_values(&mut checks);
        let mistakes = checks.into_findings().0;
        assert!(
            matches!(&mistakes[..], [only] if only.wrong.what.starts_with(what)),
            "{column}: {mistakes:?}"
        );
    }
}

#[test]
fn a_column_with_value_is_null_for_a_body_that_it_cannot_read() {
    let text = "format = 'parquet'\ncolumns.n.value = 'payload.n'";
    let settings: ObjectStoreSettings = toml::from_str(text).unwrap();
    let encoder = ObjectEncoder::new(&settings);
    for body in [r#"{"n":NaN}"#, r#"{"n":1,"n":2}"#, r#" [{"n":1}]"#, "{}"] {
        let row = encoder.preview(&with_body(body)).unwrap();
        let cell = row.iter().find(|cell| cell.column == "n").unwrap();
        assert_eq!(cell.value, None, "{body}");
    }
}

#[tokio::test]
async fn a_column_with_another_type_than_in_the_newest_object_is_named() {
    let store = Arc::new(InMemory::new());
    let sink = |columns: &str| bucket(&store, &format!("format = 'parquet'\n[columns]\n{columns}"));
    let first = sink("price = { value = 'stream_sequence', type = 'integer' }");
    assert_eq!(write_now(&first, messages([1])).await, []);
    let same = sink("price = { from = 'payload.price', type = 'integer' }\nnew = 'subject'");
    assert_eq!(changed_types_in(&same.store).await, Some(Vec::new()));
    let changed = sink("Price = { from = 'payload.price', type = 'decimal(12,2)' }");
    let found = changed_types_in(&changed.store).await.unwrap();
    assert!(
        matches!(&found[..], [Hazard::OtherType { column, stored, .. }] if column == "Price" && stored == "integer"),
        "{found:?}"
    );

    let accepted = sink("price = { from = 'stream_sequence', type = 'decimal(12,2)' }");
    assert_eq!(write_now(&accepted, messages([2])).await, []);
    assert_eq!(changed_types_in(&changed.store).await, Some(Vec::new()));
}

#[tokio::test]
async fn directories_follow_a_time_in_the_message() {
    for (partition, directory) in [
        ("dt={payload.at:%Y-%m-%d}", "dt=2026-03-01"),
        ("{payload.at:y=%Y/m=%m}", "y=2026/m=03"),
    ] {
        let store = Arc::new(InMemory::new());
        let settings = format!("partition = '{partition}'");
        let late = Envelope {
            payload: r#"{"at":1772359200123}"#.into(),
            ..message(1)
        };
        for _ in 0..2 {
            let restarted = bucket(&store, &settings);
            assert_eq!(write_now(&restarted, vec![late.clone()]).await, []);
        }
        let objects = objects(&store).await;
        assert!(
            matches!(&objects[..], [(name, _)] if name.starts_with(&format!("archive/{directory}/0"))),
            "{objects:?}"
        );
        let sink = bucket(&store, &settings);
        assert_eq!(sink.memory().remembers(late.identity()).await, Some(true));
    }
}
