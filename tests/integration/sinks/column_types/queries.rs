//! Asks two engines for the values, with and without filters, and compares their rows with what
//! was sent.

use std::cmp::Ordering;
use std::ops::Range;

use jetsink_harness::servers::IcebergReader::{self, Clickhouse, DuckDb};
use serde_json::{Value, json};

use super::Column;
use super::values::{DAY_MICROS, Kind, Sample};

/// 1970 to 2149. For other days, the engines can look in the wrong partition.
const PARTITIONED_DAYS: Range<i128> = 0..65_536;

/// A statement, and the rows that it must return.
struct Query {
    sql: String,
    expected: Value,
    /// The rows have floats, which each engine spells in its own way.
    has_floats: bool,
}

/// Makes the queries of one engine.
pub(super) struct Engine {
    pub(super) reader: IcebergReader,
    /// What follows `FROM`.
    pub(super) relation: String,
}

impl Engine {
    /// A description of each wrong result.
    pub(super) async fn differences(&self, columns: &[Column]) -> Vec<String> {
        let mut queries = Vec::new();
        for column in columns {
            queries.push(self.values(column));
            queries.extend(self.filters(column));
        }
        let statements: Vec<_> = queries.iter().map(|query| query.sql.clone()).collect();
        // The time for one process of a reader is limited.
        let mut results = Vec::new();
        for part in statements.chunks(100) {
            results.extend(self.reader.query(part).await);
        }
        assert_eq!(results.len(), queries.len());
        let mut differences = Vec::new();
        for (query, mut rows) in queries.iter().zip(results) {
            if query.has_floats {
                respell_floats(&mut rows);
            }
            if rows != query.expected {
                let Query { sql, expected, .. } = query;
                differences.push(format!("{sql}\n  returned {rows}\n  expected {expected}"));
            }
        }
        differences
    }

    const fn is_duckdb(&self) -> bool {
        matches!(self.reader, DuckDb)
    }

    fn values(&self, column: &Column) -> Query {
        let Column { name, kind, .. } = column;
        let selected = match (column.is_list, self.reader) {
            (false, _) => self.as_text(*kind, name),
            (true, DuckDb) => format!(
                "list_transform({name}, lambda x: {})",
                self.as_text(*kind, "x")
            ),
            (true, Clickhouse) => format!("arrayMap(x -> {}, {name})", self.as_text(*kind, "x")),
        };
        let expected = column.rows.iter().map(|row| {
            let texts = row.iter().flatten();
            let texts: Vec<_> = texts
                .map(|value| value.as_ref().map(|value| value.text.as_str()))
                .collect();
            match row {
                _ if !column.is_list => json!([texts.first()]),
                None if self.is_duckdb() => json!([null]),
                // ClickHouse reads a list that is NULL as an empty one.
                Some(_) | None => json!([texts]),
            }
        });
        Query {
            sql: format!(
                "SELECT {selected} FROM {} ORDER BY stream_sequence",
                self.relation
            ),
            expected: expected.collect(),
            has_floats: matches!(kind, Kind::Float | Kind::Float32),
        }
    }

    /// Engines skip files by their bounds and partitions, so a wrong one loses rows here.
    fn filters(&self, column: &Column) -> Vec<Query> {
        let name = &column.name;
        // For ClickHouse, NaN is neither equal to a value nor greater.
        let is_comparable = |value: &&Sample| self.is_duckdb() || value.text != "NaN";
        let all = column.rows.iter().flatten().flatten().flatten();
        let mut sent: Vec<_> = all.filter(is_comparable).collect();
        let any = sent[0];
        sent.sort_by(|one, other| one.order().cmp(&other.order()));
        sent.dedup_by(|one, other| one.text == other.text);
        let compared = |condition: String, operator: &str, pivot: &Sample| {
            self.filter(column, &condition, |values| {
                let mut values = values.iter().flatten().filter(is_comparable);
                values.any(|value| holds(operator, value.order().cmp(&pivot.order())))
            })
        };
        if column.is_list {
            let function = if self.is_duckdb() {
                "list_contains"
            } else {
                "has"
            };
            let condition = format!("{function}({name}, {})", self.literal(column.kind, any));
            return vec![compared(condition, "=", any)];
        }
        let mut comparisons = vec![
            ("=", any),
            (">", any),
            ("<=", sent[0]),
            (">=", sent[sent.len() - 1]),
        ];
        if column.partition.is_some() {
            comparisons.extend(sent.iter().map(|pivot| ("=", *pivot)));
        }
        comparisons.retain(|(operator, pivot)| self.can_judge(column, operator, pivot));
        let is_null = |values: &[Option<Sample>]| values.is_empty();
        let mut queries = vec![self.filter(column, &format!("{name} IS NULL"), is_null)];
        for (operator, pivot) in comparisons {
            let condition = format!("{name} {operator} {}", self.literal(column.kind, pivot));
            queries.push(compared(condition, operator, pivot));
        }
        queries
    }

    /// False for the filters that the engine gets wrong, whichever tool has written the table.
    fn can_judge(&self, column: &Column, operator: &str, pivot: &Sample) -> bool {
        let transform = column.partition.and_then(|field| field.split_once('('));
        let transform = transform.map(|(name, _)| name);
        let is_by_time = matches!(transform, Some("hour" | "day" | "month" | "year"));
        let (rank, _) = pivot.order();
        match column.kind {
            // The engines order UUIDs differently, and DuckDB's hash is not that of Iceberg.
            Kind::Uuid => operator == "=" && !(self.is_duckdb() && transform == Some("bucket")),
            // ClickHouse compares seconds with the microseconds of the bounds.
            Kind::TimeOfDay => self.is_duckdb(),
            Kind::Timestamp if is_by_time && operator == "=" => {
                PARTITIONED_DAYS.contains(&rank.div_euclid(DAY_MICROS.into()))
            }
            Kind::Date if is_by_time && operator == "=" => PARTITIONED_DAYS.contains(&rank),
            Kind::Integer
            | Kind::Decimal(..)
            | Kind::Float
            | Kind::Boolean
            | Kind::Timestamp
            | Kind::Date
            | Kind::Text
            | Kind::Json
            | Kind::Bytes
            | Kind::Integer32
            | Kind::Float32
            | Kind::TimestampWithoutZone => true,
        }
    }

    /// `matches` gets the values of a row, and none for NULL.
    fn filter(
        &self,
        column: &Column,
        condition: &str,
        matches: impl Fn(&[Option<Sample>]) -> bool,
    ) -> Query {
        let rows = (1_u64..).zip(&column.rows);
        let matching = rows.filter(|(_, row)| matches(row.as_deref().unwrap_or_default()));
        let sequence = self.as_text(Kind::Integer, "stream_sequence");
        Query {
            sql: format!(
                "SELECT {sequence} FROM {} WHERE {condition} ORDER BY stream_sequence",
                self.relation
            ),
            expected: matching
                .map(|(sequence, _)| json!([sequence.to_string()]))
                .collect(),
            has_floats: false,
        }
    }

    /// The SQL that gives [`Sample::text`].
    fn as_text(&self, kind: Kind, value: &str) -> String {
        match (kind, self.reader) {
            (Kind::Text | Kind::Json | Kind::Bytes, _) => format!("hex({value})"),
            (Kind::Timestamp | Kind::TimestampWithoutZone, DuckDb) => {
                format!("epoch_us({value})::VARCHAR")
            }
            (Kind::Timestamp | Kind::TimestampWithoutZone, Clickhouse) => {
                format!("toString(toUnixTimestamp64Micro({value}))")
            }
            (Kind::TimeOfDay, DuckDb) => format!("(epoch_us({value}) // 1000000)::VARCHAR"),
            (Kind::Float32, DuckDb) => format!("{value}::DOUBLE::VARCHAR"),
            (Kind::Float32, Clickhouse) => format!("toString(toFloat64({value}))"),
            (Kind::Decimal(_, scale), Clickhouse) => format!("toDecimalString({value}, {scale})"),
            (_, DuckDb) => format!("{value}::VARCHAR"),
            (_, Clickhouse) => format!("toString({value})"),
        }
    }

    fn literal(&self, kind: Kind, value: &Sample) -> String {
        let text = &value.text;
        match (kind, self.reader) {
            (Kind::Decimal(precision, scale), _) => {
                format!("CAST('{text}' AS Decimal({precision},{scale}))")
            }
            (Kind::Uuid, _) => format!("CAST('{text}' AS UUID)"),
            (Kind::Float, DuckDb) => format!("'{text}'::DOUBLE"),
            (Kind::Float32, DuckDb) => format!("'{text}'::FLOAT"),
            (Kind::Timestamp, DuckDb) => format!("make_timestamptz({text}::BIGINT)"),
            (Kind::TimestampWithoutZone, DuckDb) => format!("make_timestamp({text}::BIGINT)"),
            (Kind::Timestamp | Kind::TimestampWithoutZone, Clickhouse) => {
                format!("fromUnixTimestamp64Micro(toInt64({text}), 'UTC')")
            }
            (Kind::Date, DuckDb) => format!("DATE '{text}'"),
            (Kind::Date, Clickhouse) => format!("toDate32('{text}')"),
            (Kind::TimeOfDay, DuckDb) => format!("{}::TIME", value.json.replace('"', "'")),
            (Kind::Text | Kind::Json, DuckDb) => format!("decode(unhex('{text}'))"),
            (Kind::Text | Kind::Json | Kind::Bytes, _) => format!("unhex('{text}')"),
            _ => text.clone(),
        }
    }
}

fn holds(operator: &str, ordering: Ordering) -> bool {
    operator.contains(match ordering {
        Ordering::Less => '<',
        Ordering::Equal => '=',
        Ordering::Greater => '>',
    })
}

fn respell_floats(value: &mut Value) {
    if let Value::String(text) = value {
        *text = format!("{:?}", text.parse::<f64>().unwrap());
    } else if let Value::Array(values) = value {
        values.iter_mut().for_each(respell_floats);
    }
}
