//! Generated values of every column type go into Parquet objects and Iceberg tables. DuckDB and
//! ClickHouse must return what was sent, also with a filter on each column and on the partitions.
//!
//! `JETSINK_COLUMN_SEEDS` says how many seeds run. Each seed has other values and partitions.

mod queries;
mod values;

use std::ops::Range;
use std::path::{Path, PathBuf};

use jetsink_base::backoff::Rng;
use jetsink_harness::servers::iceberg::pyiceberg;
use jetsink_harness::servers::{Bucket, IcebergReader};
use jetsink_harness::{Daemon, Rig, RigPlan, Settings, number_from_env};

use self::queries::Engine;
use self::values::{Kind, Sample};

const MESSAGES: usize = 30;

/// The columns that jetsink can create. Parquet stores the decimals in three different ways.
const DECLARED: [(&str, Kind); 13] = [
    ("number", Kind::Integer),
    ("price", Kind::Decimal(9, 2)),
    ("total", Kind::Decimal(18, 4)),
    ("volume", Kind::Decimal(20, 2)),
    ("balance", Kind::Decimal(38, 9)),
    ("ratio", Kind::Float),
    ("paid", Kind::Boolean),
    ("placed", Kind::Timestamp),
    ("due", Kind::Date),
    ("buyer", Kind::Uuid),
    ("note", Kind::Text),
    ("extra", Kind::Json),
    ("photo", Kind::Bytes),
];

/// Together they have every transform with every type that it takes.
const PARTITIONS: [[&str; 2]; 10] = [
    ["day(placed)", "bucket(3, buyer)"],
    ["hour(placed)", "paid"],
    ["month(placed)", "bucket(3, price)"],
    ["year(placed)", "bucket(3, note)"],
    ["bucket(3, placed)", "truncate(2, note)"],
    ["day(due)", "bucket(3, number)"],
    ["month(due)", "bucket(3, photo)"],
    ["year(due)", "truncate(100, number)"],
    ["due", "number"],
    ["bucket(3, due)", "note"],
];

/// The columns of [`CREATE_TABLE`].
const FOREIGN: [(&str, Kind); 4] = [
    ("pieces", Kind::Integer32),
    ("weight", Kind::Float32),
    ("seen", Kind::TimestampWithoutZone),
    ("opens", Kind::TimeOfDay),
];

/// Arguments: the URI of a catalog, and the folder of the table.
const CREATE_TABLE: &str = r#"
import sys
import pyarrow as arrow
from pyiceberg.catalog import load_catalog

uri, folder = sys.argv[1:]
types = {"pieces": arrow.int32(), "weight": arrow.float32(), "seen": arrow.timestamp("us"), "opens": arrow.time64("us")}
lists = {f"{name}_list": arrow.list_(element) for name, element in types.items() if name != "opens"}
catalog = load_catalog("theirs", uri=uri, warehouse=folder)
catalog.create_namespace("shop")
table = catalog.create_table("shop.orders", arrow.schema(types | lists), location=folder)
table.update_spec().add_identity("pieces").commit()
"#;

/// Computes the partition of each row again, also where a filter cannot show it because an engine
/// is wrong. Argument: the folder of the table. Prints the number of rows.
const CHECK_PARTITIONS: &str = r#"
import pathlib, sys
import pyarrow.parquet
from pyiceberg.table import StaticTable

metadata = pathlib.Path(sys.argv[1], "metadata")
version = (metadata / "version-hint.text").read_text()
table = StaticTable.from_metadata(f"{metadata}/{version}.metadata.json")
count = 0
for task in table.scan().plan_files():
    rows = pyarrow.parquet.ParquetFile(task.file.file_path.removeprefix("file://")).read()
    count += len(rows)
    for position, field in enumerate(table.spec().fields):
        column = table.schema().find_field(field.source_id)
        values = rows[column.name]
        if number := {"timestamptz": "int64", "date": "int32"}.get(str(column.field_type)):
            values = values.cast(number)
        expected = set(map(field.transform.transform(column.field_type), values.to_pylist()))
        assert expected == {task.file.partition[position]}, (field, values, task.file.partition)
print(count)
"#;

/// A column and what is sent for it.
struct Column {
    name: String,
    kind: Kind,
    is_list: bool,
    /// The entry of `partition` that reads the column.
    partition: Option<&'static str>,
    /// For each message NULL, or the elements of its list, or its single value.
    rows: Vec<Option<Vec<Option<Sample>>>>,
}

impl Column {
    fn generate(name: String, kind: Kind, is_list: bool, rng: &mut Rng) -> Self {
        let samples = kind.samples(rng);
        let pick = |rng: &mut Rng| {
            let position = rng.below(u64::try_from(samples.len()).unwrap());
            let sample = samples[usize::try_from(position).unwrap()].clone();
            (rng.below(6) > 0).then_some(sample)
        };
        let mut rows = Vec::new();
        for _ in 0..MESSAGES {
            let row = match pick(rng) {
                Some(_) if is_list => Some((0..rng.below(4)).map(|_| pick(rng)).collect()),
                Some(sample) => Some(vec![Some(sample)]),
                None => None,
            };
            rows.push(row);
        }
        Self {
            name,
            kind,
            is_list,
            partition: None,
            rows,
        }
    }

    /// The member of a body. A NULL is missing.
    fn json(&self, message: usize) -> Option<String> {
        let values = self.rows[message].as_ref()?.iter();
        let values = values.map(|value| value.as_ref().map_or("null", |value| &value.json));
        let values = values.collect::<Vec<_>>().join(",");
        let name = &self.name;
        Some(if self.is_list {
            format!("\"{name}\":[{values}]")
        } else {
            format!("\"{name}\":{values}")
        })
    }
}

fn seeds() -> Range<u64> {
    0..number_from_env("JETSINK_COLUMN_SEEDS", 1)
}

/// A column of each type, and a list of each. ClickHouse reads no list of times of day.
fn generate(kinds: &[(&str, Kind)], seed: u64) -> Vec<Column> {
    let mut rng = Rng::seeded(seed);
    let mut columns = Vec::new();
    for (name, kind) in kinds {
        columns.push(Column::generate((*name).to_owned(), *kind, false, &mut rng));
        if *kind != Kind::TimeOfDay {
            columns.push(Column::generate(
                format!("{name}_list"),
                *kind,
                true,
                &mut rng,
            ));
        }
    }
    columns
}

async fn start() -> (Rig, Settings) {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut settings = rig.settings_with_usual_limits();
    settings.unset("sink.file").set("delivery.linger", "0s");
    (rig, settings)
}

/// Sends the messages through a daemon with these columns.
async fn deliver(rig: &Rig, settings: &mut Settings, sink: &str, columns: &[Column]) {
    for column in columns {
        let key = format!("sink.{sink}.columns.{}", column.name);
        settings.set(&format!("{key}.from"), format!("payload.{}", column.name));
        if let Some(declared) = column.kind.declared() {
            let brackets = if column.is_list { "[]" } else { "" };
            settings.set(&format!("{key}.type"), declared + brackets);
        }
        if column.kind == Kind::Bytes {
            settings.set(&format!("{key}.format"), "base64");
        }
    }
    settings.set("sink.type", sink);
    for message in 0..MESSAGES {
        let members = columns.iter().filter_map(|column| column.json(message));
        let body = format!("{{{}}}", members.collect::<Vec<_>>().join(","));
        rig.client.publish("src.a", body).await;
    }
    let daemon = Daemon::start(settings, &[]);
    rig.drained().await;
    let log = daemon.log_after_stop().await;
    assert_eq!(rig.dead_letters().await, [0_u64; 0], "{log}");
}

/// The wrong results of both engines, which read the files with these table functions.
async fn differences(columns: &[Column], functions: [&str; 2], files: &Path) -> Vec<String> {
    let mut differences = Vec::new();
    let readers = [IcebergReader::DuckDb, IcebergReader::Clickhouse];
    for (reader, function) in readers.into_iter().zip(functions) {
        let relation = format!("{function}('{}')", files.display());
        differences.extend(Engine { reader, relation }.differences(columns).await);
    }
    differences
}

#[tokio::test]
async fn parquet_objects_return_what_was_sent() {
    for seed in seeds() {
        let (rig, mut settings) = start().await;
        let bucket = Bucket::start().await;
        bucket.choose(&mut settings);
        settings
            .set("sink.object_store.format", "parquet")
            .set("sink.object_store.partition", "none");
        let columns = generate(&DECLARED, seed);
        deliver(&rig, &mut settings, "object_store", &columns).await;
        let files = bucket.files().await.join("archive/*.parquet");
        let wrong = differences(&columns, ["read_parquet", "file"], &files).await;
        assert!(wrong.is_empty(), "seed {seed}:\n{}", wrong.join("\n"));
    }
}

/// The catalog, and the folder of its table `shop.orders`.
fn choose_iceberg(rig: &Rig, settings: &mut Settings) -> (String, PathBuf) {
    let uri = format!("sqlite:///{}/catalog.db", rig.folder().display());
    settings
        .set("sink.iceberg.catalog", uri.as_str())
        .set("sink.iceberg.table", "shop.orders");
    (uri, rig.folder().join("shop/orders"))
}

#[tokio::test]
async fn partitioned_iceberg_tables_return_what_was_sent() {
    let mut wrong = Vec::new();
    for (seed, partition) in seeds().zip(PARTITIONS.iter().cycle()) {
        let (rig, mut settings) = start().await;
        let (_, folder) = choose_iceberg(&rig, &mut settings);
        settings.set("sink.iceberg.partition", partition.to_vec());
        let mut columns = generate(&DECLARED, seed);
        for column in &mut columns {
            let mut fields = partition.iter().copied();
            let found = fields.find(|field| field.trim_end_matches(')').ends_with(&column.name));
            column.partition = found;
        }
        deliver(&rig, &mut settings, "iceberg", &columns).await;
        let rows = pyiceberg(CHECK_PARTITIONS, &[folder.to_str().unwrap()]).await;
        assert_eq!(rows.trim(), MESSAGES.to_string());
        let found = differences(&columns, ["iceberg_scan", "icebergLocal"], &folder).await;
        let described = found.iter();
        wrong.extend(described.map(|text| format!("seed {seed}, {partition:?}: {text}")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
async fn an_iceberg_table_of_another_tool_returns_what_was_sent() {
    for seed in seeds() {
        let (rig, mut settings) = start().await;
        let (uri, folder) = choose_iceberg(&rig, &mut settings);
        pyiceberg(CREATE_TABLE, &[&uri, folder.to_str().unwrap()]).await;
        let mut columns = generate(&FOREIGN, seed);
        columns[0].partition = Some("pieces");
        deliver(&rig, &mut settings, "iceberg", &columns).await;
        let wrong = differences(&columns, ["iceberg_scan", "icebergLocal"], &folder).await;
        assert!(wrong.is_empty(), "seed {seed}:\n{}", wrong.join("\n"));
    }
}
