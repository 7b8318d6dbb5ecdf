//! For each database and its common column types: a generated value is read back as it was sent, or
//! its message is refused with the name of the column. No message stops another.
//!
//! `JETSINK_TABLE_SEED` chooses other values.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use jetsink_base::backoff::Rng;
use jetsink_conformance::write_now;
use jetsink_disposition::Fault;
use jetsink_harness::number_from_env;
use jetsink_harness::servers::{Clickhouse, Mysql, Postgres};
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_clickhouse::ClickhouseSettings;
use jetsink_sinks_contract::SinkSettings;
use jetsink_sinks_postgres::PostgresSettings;
use jetsink_sinks_sqlite::SqliteSettings;
use jetsink_sinks_table::Sql;
use serde_json::{Value, json};

use super::generated::{Generated, Meaning};
use super::order;

const MESSAGES: u64 = 250;
const I16: RangeInclusive<i128> = -(1 << 15)..=(1 << 15) - 1;
const I32: RangeInclusive<i128> = -(1 << 31)..=(1 << 31) - 1;
const I64: RangeInclusive<i128> = -(1 << 63)..=(1 << 63) - 1;
const ALL_TIMES: RangeInclusive<i64> = i64::MIN..=i64::MAX;
/// The last microsecond of the year 9999.
const LAST_TIME: i128 = 253_402_300_799_999_999;

/// What a column holds. `expected` gives the JSON that the column's query must give.
#[derive(Clone)]
enum Holds {
    Integer(RangeInclusive<i128>),
    /// `decimal(7,2)`, read as hundredths.
    Cents,
    Float,
    Boolean,
    /// Read as microseconds.
    Time,
    /// With `unit = "ms"`.
    EpochTime,
    /// Read as seconds.
    Seconds(RangeInclusive<i64>),
    Date(RangeInclusive<jiff::civil::Date>),
    Json {
        nul: bool,
    },
    /// Read as hexadecimal digits.
    Text {
        nul: bool,
    },
    Array(Box<Self>),
}

impl Holds {
    /// `None`: the column must refuse the value.
    fn expected(&self, sent: &Generated) -> Option<Value> {
        let within = |range: &RangeInclusive<i128>, number| {
            range.contains(&number).then(|| json!(number.to_string()))
        };
        match (self, &sent.meaning) {
            (Self::Integer(range), Meaning::Number { thousandths }) if thousandths % 1000 == 0 => {
                within(range, thousandths / 1000)
            }
            (Self::Integer(range), Meaning::Boolean(value)) => within(range, (*value).into()),
            (Self::Cents, Meaning::Number { thousandths }) => within(
                &(-9_999_999..=9_999_999),
                (thousandths + 5 * thousandths.signum()) / 10,
            ),
            (Self::Float, Meaning::Number { thousandths }) => {
                let float: f64 = sent.text().parse().unwrap();
                let is_integer = thousandths % 1000 == 0 && !sent.json.contains('e');
                let is_exact = format!("{float:.0}") == (thousandths / 1000).to_string();
                (is_exact || !is_integer).then(|| json!(float))
            }
            (Self::Boolean, Meaning::Boolean(value)) => within(&I16, (*value).into()),
            (Self::Boolean, _) => ["0", "1"]
                .contains(&&*sent.text())
                .then(|| json!(sent.text())),
            (Self::Time | Self::EpochTime, Meaning::Time { microseconds, .. }) => {
                within(&I64, (*microseconds).into())
            }
            (Self::EpochTime, Meaning::Number { thousandths }) => {
                within(&(-LAST_TIME..=LAST_TIME), *thousandths)
            }
            (Self::Seconds(range), Meaning::Time { microseconds, .. }) => {
                let seconds = microseconds.div_euclid(1_000_000);
                range.contains(&seconds).then(|| json!(seconds.to_string()))
            }
            (Self::Date(range), Meaning::Time { written_date, .. }) => range
                .contains(written_date)
                .then(|| json!(written_date.to_string())),
            (Self::Json { nul: false }, _) if sent.json.contains("nul\\u0000") => None,
            (Self::Json { .. }, _) => serde_json::from_str(&sent.json).ok(),
            (Self::Text { nul: false }, Meaning::Word(word)) if word.contains('\0') => None,
            (Self::Text { .. }, _) => Some(json!(hex(&sent.text()))),
            (Self::Array(element), Meaning::Array(elements)) => {
                elements.iter().map(|sent| element.expected(sent)).collect()
            }
            _ => None,
        }
    }

    /// What the query of the column has given, in the form of `expected`.
    fn read(&self, text: &str) -> Value {
        match self {
            Self::Float => json!(text.parse::<f64>().unwrap()),
            Self::Json { .. } => serde_json::from_slice(&unhex(text)).unwrap(),
            Self::Array(element) => text
                .split_terminator(';')
                .map(|text| element.read(text))
                .collect(),
            Self::Text { .. } => json!(text.to_lowercase()),
            Self::Integer(_)
            | Self::Cents
            | Self::Boolean
            | Self::Time
            | Self::EpochTime
            | Self::Seconds(_)
            | Self::Date(_) => json!(text),
        }
    }
}

/// A column `v`: its type or its options, what it holds, and the SQL that reads it.
struct Case(&'static str, Holds, &'static str);

impl Case {
    fn columns(&self, options: &str) -> String {
        let unit = if matches!(self.1, Holds::EpochTime) {
            ", unit = 'ms'"
        } else {
            ""
        };
        format!("columns.v = {{ from = 'payload.v'{options}{unit} }}")
    }

    /// `read` gives the lines `sequence=value`.
    async fn check(
        &self,
        settings: &impl SinkSettings,
        reads_epoch: bool,
        read: impl AsyncFnOnce() -> Vec<String>,
    ) {
        let Self(name, holds, _) = self;
        let seed = number_from_env("JETSINK_TABLE_SEED", 35);
        let mut rng = Rng::seeded(seed);
        let mut sent: Vec<_> = (0..MESSAGES).map(|_| Generated::any(&mut rng)).collect();
        // Which numbers ClickHouse takes for times has a test of its own.
        if reads_epoch && matches!(holds, Holds::Time | Holds::Seconds(_)) {
            sent.retain(|value| !matches!(value.meaning, Meaning::Number { .. }));
        }
        let batch = (1..).zip(&sent).map(|(sequence, value)| {
            order(sequence, format!("{{\"v\":{}}}", value.json).as_bytes())
        });
        let sink = settings
            .open(&SourceNames::shared("ORDERS", "sink"))
            .await
            .unwrap();
        let failed: BTreeMap<_, _> = write_now(&*sink, batch.collect())
            .await
            .into_iter()
            .collect();
        let lines = read().await;
        let stored: BTreeMap<u64, _> = lines
            .iter()
            .map(|line| line.split_once('=').unwrap())
            .map(|(sequence, text)| (sequence.parse().unwrap(), holds.read(text)))
            .collect();
        assert!(
            stored.len() >= 3 && stored.len() == lines.len(),
            "{name}: {lines:?}"
        );
        for (sequence, value) in (1..).zip(&sent) {
            let context = format!(
                "seed {seed}, {name}, {}: {:?}",
                value.json,
                failed.get(&sequence)
            );
            let expected = holds.expected(value);
            assert!(
                is_same(stored.get(&sequence), expected.as_ref()),
                "{context}: stored {:?}, expected {expected:?}",
                stored.get(&sequence)
            );
            let names_column = |fault: &Fault| {
                matches!(fault, Fault::Refused(_))
                    && fault.detail().contains("column v")
                    && !fault.detail().contains("CANARY")
            };
            assert_eq!(
                failed.get(&sequence).map(names_column),
                expected.is_none().then_some(true),
                "{context}"
            );
        }
    }
}

/// `jsonb` keeps the value of a number, not its spelling.
fn is_same(one: Option<&Value>, other: Option<&Value>) -> bool {
    match (one, other) {
        (Some(Value::Number(one)), Some(Value::Number(other))) => {
            let [one, other] = [one, other].map(|number| number.as_f64().unwrap());
            (one - other).abs() <= one.abs() * f64::EPSILON
        }
        (Some(Value::Array(one)), Some(Value::Array(other))) => {
            one.len() == other.len()
                && one
                    .iter()
                    .zip(other)
                    .all(|(one, other)| is_same(Some(one), Some(other)))
        }
        _ => one == other,
    }
}

fn hex(text: &str) -> String {
    text.bytes().map(|byte| format!("{byte:02x}")).collect()
}

fn unhex(digits: &str) -> Vec<u8> {
    let pairs = digits.as_bytes().chunks(2);
    pairs
        .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap())
        .collect()
}

fn array(element: Holds) -> Holds {
    Holds::Array(Box::new(element))
}

fn all_dates() -> Holds {
    Holds::Date(jiff::civil::Date::MIN..=jiff::civil::Date::MAX)
}

#[tokio::test]
async fn postgres_stores_each_value_as_it_was_sent_or_names_the_column() {
    const MICROSECONDS: &str = "(extract(epoch FROM v) * 1000000)::bigint";
    const HEX: &str = "encode(convert_to(v::text, 'UTF8'), 'hex')";
    const INTEGERS: &str = "coalesce((SELECT string_agg(e || ';', '') FROM unnest(v) e), '')";
    const TEXTS: &str = "coalesce((SELECT string_agg(encode(convert_to(e, 'UTF8'), 'hex') || ';', '') FROM unnest(v) e), '')";
    let server = Postgres::start().await;
    server.sql("CREATE DOMAIN count AS integer; CREATE DOMAIN pieces AS count; CREATE DOMAIN price AS numeric(7,2); CREATE DOMAIN sizes AS pieces[]").await;
    let cases = [
        Case("smallint", Holds::Integer(I16), "v"),
        Case("pieces", Holds::Integer(I32), "v"),
        Case("bigint", Holds::Integer(I64), "v"),
        Case("price", Holds::Cents, "(v * 100)::bigint"),
        Case("double precision", Holds::Float, "v"),
        Case("boolean", Holds::Boolean, "CASE WHEN v THEN 1 ELSE 0 END"),
        Case("timestamptz", Holds::Time, MICROSECONDS),
        Case("timestamp(6)", Holds::Time, MICROSECONDS),
        Case("timestamptz(6)", Holds::EpochTime, MICROSECONDS),
        Case("date", all_dates(), "v"),
        Case("jsonb", Holds::Json { nul: false }, HEX),
        Case("json", Holds::Json { nul: false }, HEX),
        Case("varchar", Holds::Text { nul: false }, HEX),
        Case("bytea", Holds::Text { nul: true }, "encode(v, 'hex')"),
        Case("sizes", array(Holds::Integer(I32)), INTEGERS),
        Case("text[]", array(Holds::Text { nul: false }), TEXTS),
    ];
    for (table, case @ Case(kind, _, query)) in cases.iter().enumerate() {
        let identity = "stream text, stream_sequence bigint, timestamp timestamptz, UNIQUE (stream, stream_sequence, timestamp)";
        server
            .sql(&format!("CREATE TABLE t{table} (v {kind}, {identity})"))
            .await;
        let settings = format!(
            "url = {:?}\ntable = 't{table}'\n{}",
            server.url(),
            case.columns("")
        );
        let settings: Sql<PostgresSettings> = toml::from_str(&settings).unwrap();
        let sql = format!("SELECT stream_sequence || '=' || ({query})::text FROM t{table}");
        case.check(&settings, false, async || server.sql(&sql).await)
            .await;
    }
}

#[tokio::test]
async fn clickhouse_stores_each_value_as_it_was_sent_or_names_the_column() {
    const MICROSECONDS: &str = "toUnixTimestamp64Micro(v)";
    let server = Clickhouse::start().await;
    let dates = jiff::civil::date(1970, 1, 1)..=jiff::civil::date(2149, 6, 6);
    let cases = [
        Case("UInt8", Holds::Integer(0..=255), "v"),
        Case("Nullable(Int32)", Holds::Integer(I32), "v"),
        Case(
            "SimpleAggregateFunction(max, UInt64)",
            Holds::Integer(0..=(1 << 64) - 1),
            "v",
        ),
        Case("Int128", Holds::Integer(i128::MIN..=i128::MAX), "v"),
        Case("Decimal(7, 2)", Holds::Cents, "toInt64(v * 100)"),
        Case("Float64", Holds::Float, "v"),
        Case("Bool", Holds::Boolean, "if(v, 1, 0)"),
        Case("DateTime64(6, 'Asia/Tokyo')", Holds::Time, MICROSECONDS),
        Case("DateTime64(6)", Holds::EpochTime, MICROSECONDS),
        Case(
            "DateTime('UTC')",
            Holds::Seconds(0..=u32::MAX.into()),
            "toUInt32(v)",
        ),
        Case("DateTime64(0)", Holds::Seconds(ALL_TIMES), "toInt64(v)"),
        Case("Date", Holds::Date(dates), "v"),
        Case("Date32", all_dates(), "v"),
        Case(
            "LowCardinality(Nullable(String))",
            Holds::Text { nul: true },
            "hex(v)",
        ),
        Case(
            "Array(UInt8)",
            array(Holds::Integer(0..=255)),
            "arrayStringConcat(arrayMap(e -> concat(toString(e), ';'), v))",
        ),
        Case(
            "Array(String)",
            array(Holds::Text { nul: true }),
            "arrayStringConcat(arrayMap(e -> concat(hex(e), ';'), v))",
        ),
    ];
    for (table, case @ Case(kind, _, query)) in cases.iter().enumerate() {
        let identity = "stream String, stream_sequence UInt64, timestamp DateTime64(6)";
        server
            .sql(&format!(
                "CREATE TABLE t{table} (v {kind}, {identity}) ENGINE = Memory"
            ))
            .await;
        let settings = format!(
            "url = {:?}\ntable = 't{table}'\n{}",
            server.url(),
            case.columns("")
        );
        let settings: Sql<ClickhouseSettings> = toml::from_str(&settings).unwrap();
        let sql = format!(
            "SELECT concat(toString(stream_sequence), '=', toString({query})) FROM t{table}"
        );
        case.check(&settings, true, async || server.sql(&sql).await)
            .await;
    }
}

#[tokio::test]
async fn mysql_stores_each_value_as_it_was_sent_or_names_the_column() {
    const MICROSECONDS: &str = "timestampdiff(MICROSECOND, '1970-01-01', v)";
    let server = Mysql::start().await;
    let cases = [
        Case("tinyint unsigned", Holds::Integer(0..=255), "v"),
        Case("smallint", Holds::Integer(I16), "v"),
        Case("int", Holds::Integer(I32), "v"),
        Case("bigint", Holds::Integer(I64), "v"),
        Case("bigint unsigned", Holds::Integer(0..=(1 << 64) - 1), "v"),
        Case("bit(8)", Holds::Integer(0..=255), "v + 0"),
        Case("decimal(7,2)", Holds::Cents, "CAST(v * 100 AS SIGNED)"),
        Case("double", Holds::Float, "v"),
        Case("bit(1)", Holds::Boolean, "v + 0"),
        Case("datetime(6)", Holds::Time, MICROSECONDS),
        Case("datetime(6)", Holds::EpochTime, MICROSECONDS),
        Case(
            "datetime",
            Holds::Seconds(ALL_TIMES),
            "timestampdiff(SECOND, '1970-01-01', v)",
        ),
        Case("date", all_dates(), "v"),
        Case("varchar(200)", Holds::Text { nul: true }, "hex(v)"),
        Case("text", Holds::Text { nul: true }, "hex(v)"),
        Case("blob", Holds::Text { nul: true }, "hex(v)"),
        Case("longtext", Holds::Json { nul: true }, "hex(v)"),
    ];
    for (table, case @ Case(kind, holds, query)) in cases.iter().enumerate() {
        let identity = "stream varbinary(255), stream_sequence bigint, timestamp datetime(6), \
                        UNIQUE (stream, stream_sequence, timestamp)";
        server
            .sql(&format!(
                "CREATE TABLE t{table} (v {kind}, {identity}) CHARSET utf8mb4"
            ))
            .await;
        let is_json = matches!(holds, Holds::Json { .. });
        let columns = case.columns(if is_json { ", type = 'json'" } else { "" });
        let settings =
            crate::sinks::mysql::settings(&server.url(), &format!("table = 't{table}'\n{columns}"));
        let sql = format!("SELECT concat(stream_sequence, '=', {query}) FROM t{table}");
        case.check(&settings, false, async || server.sql(&sql).await)
            .await;
    }
}

/// SQLite has few types, so the configuration declares them, and jetsink creates the table.
#[tokio::test]
async fn sqlite_stores_each_value_as_it_was_sent_or_names_the_column() {
    const MICROSECONDS: &str =
        "unixepoch(substr(v, 1, 19)) * 1000000 + CAST(substr(v, 21, 6) AS INTEGER)";
    const INTEGERS: &str =
        "(SELECT coalesce(group_concat(value || ';', ''), '') FROM json_each(v))";
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("shop.db");
    let cases = [
        Case("integer", Holds::Integer(I64), "v"),
        Case(
            "decimal(7,2)",
            Holds::Cents,
            "CAST(round(v * 100) AS INTEGER)",
        ),
        Case("float", Holds::Float, "format('%!.20g', v)"),
        Case("boolean", Holds::Boolean, "CASE WHEN v THEN 1 ELSE 0 END"),
        Case("timestamp", Holds::Time, MICROSECONDS),
        Case("timestamp", Holds::EpochTime, MICROSECONDS),
        Case("date", all_dates(), "date(v)"),
        Case("json", Holds::Json { nul: true }, "hex(v)"),
        Case("text", Holds::Text { nul: true }, "hex(v)"),
        Case("bytes", Holds::Text { nul: true }, "hex(v)"),
        Case("integer[]", array(Holds::Integer(I64)), INTEGERS),
    ];
    for (table, case @ Case(kind, _, query)) in cases.iter().enumerate() {
        let columns = case.columns(&format!(", type = '{kind}'"));
        let settings: Sql<SqliteSettings> =
            toml::from_str(&format!("path = {path:?}\ntable = 't{table}'\n{columns}")).unwrap();
        let read = async || {
            super::sqlite::lines(
                &path,
                &format!("SELECT stream_sequence || '=' || ({query}) FROM t{table}"),
            )
        };
        case.check(&settings, false, read).await;
    }
}
