//! Tells Debezium's row changes from its heartbeats and other metadata, so that
//! `jetsink init --table '*'` knows which subjects stand for tables.

use jetsink_base::json;

use super::members;

/// How many digits of a `FLOAT` a snapshot of MySQL keeps.
const SNAPSHOT_DIGITS: usize = 6;

/// The kind of messages that Debezium publishes on a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DebeziumKind {
    /// The changes of one table.
    Changes { has_schema: bool },
    /// Messages that belong to no table, with a description for the user, such as `heartbeats`.
    Metadata(&'static str),
}

impl DebeziumKind {
    /// Classifies a message by its fields and its subject. Returns `None` for a tombstone (the
    /// empty message after a delete), and for a message that is not from Debezium.
    pub fn of(subject: &str, body: &[u8]) -> Option<Self> {
        let text = json::strict(body)?;
        let (has_schema, event) = without_schema(text);
        let field = |name: &str| {
            let [value] = members(event, [name]);
            value
        };
        let has = |name: &str| field(name).is_some();
        let is_boundary = matches!(field("status"), Some("\"BEGIN\"" | "\"END\""));
        match field("op").and_then(json::string).as_deref() {
            Some("c" | "r" | "u" | "d") if has("before") || has("after") => {
                Some(Self::Changes { has_schema })
            }
            Some("t") if has("source") => Some(Self::Changes { has_schema }),
            Some("m") if has("source") => Some(Self::Metadata("logical decoding messages")),
            _ if subject.contains("debezium-heartbeat") => Some(Self::Metadata("heartbeats")),
            _ if has("ddl") && (has("databaseName") || has("tableChanges")) => {
                Some(Self::Metadata("schema changes"))
            }
            _ if is_boundary && (has("event_count") || subject.ends_with(".transaction")) => {
                Some(Self::Metadata("transaction boundaries"))
            }
            // The prefix of heartbeats is a setting of Debezium.
            _ if has_schema && text.contains("io.debezium.connector.common.Heartbeat") => {
                Some(Self::Metadata("heartbeats"))
            }
            _ => None,
        }
    }
}

/// How Debezium has produced a message. Other messages have the default.
#[derive(Debug, Default)]
pub struct DebeziumOrigin {
    /// The schema of the source table, such as `public`.
    pub schema: Option<String>,
    /// The source is MySQL or MariaDB.
    pub is_mysql: bool,
    /// The columns of such a source whose type is `FLOAT` without a scale, and whose value in this
    /// event needs all the digits that a snapshot keeps.
    pub mysql_floats: Vec<String>,
    pub is_snapshot: bool,
    /// `ExtractNewRecordState` has replaced the event by its row and [`Self::DELETED_FIELD`].
    pub is_flattened: bool,
}

impl DebeziumOrigin {
    pub const DELETED_FIELD: &str = "__deleted";

    /// Returns `None` for a tombstone, and for any other body that is not a JSON object.
    pub fn of(body: &[u8]) -> Option<Self> {
        let message = json::strict(body)?;
        let (_, event) = without_schema(message);
        let [operation, source, deleted] = members(event, ["op", "source", Self::DELETED_FIELD]);
        let [schema, connector] = members(source.unwrap_or("{}"), ["schema", "connector"]);
        let is_mysql = matches!(connector, Some("\"mysql\"" | "\"mariadb\""));
        let mut mysql_floats = float_fields(message).unwrap_or_default();
        mysql_floats.retain(|name| {
            let value = json::field(event, "after").and_then(|row| json::field(row, name));
            is_mysql && value.is_some_and(|number| significant_digits(number) >= SNAPSHOT_DIGITS)
        });
        event.starts_with('{').then(|| Self {
            schema: schema.and_then(json::string).map(String::from),
            is_mysql,
            mysql_floats,
            is_snapshot: operation == Some("\"r\""),
            is_flattened: deleted.is_some(),
        })
    }
}

/// Returns the fields of the row that the message's schema declares as floats of 32 bits.
fn float_fields(message: &str) -> Option<Vec<String>> {
    let fields_of = |schema| json::items(json::field(schema, "fields")?);
    let has = |field: &str, key, text| {
        json::field(field, key)
            .and_then(json::string)
            .is_some_and(|value| value == text)
    };
    let parts = fields_of(json::field(message, "schema")?)?;
    let row = parts.into_iter().find(|part| has(part, "field", "after"))?;
    let floats = fields_of(row)?
        .into_iter()
        .filter(|field| has(field, "type", "float"));
    let names = floats.filter_map(|field| json::string(json::field(field, "field")?));
    Some(names.map(String::from).collect())
}

fn significant_digits(number: &str) -> usize {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    let digits = mantissa.trim_matches(['-', '0', '.']);
    digits.bytes().filter(u8::is_ascii_digit).count()
}

/// Returns whether the message has the schema of its event, and the event.
fn without_schema(message: &str) -> (bool, &str) {
    match members(message, ["schema", "payload"]) {
        [Some(schema), Some(payload)] => (schema != "null", payload),
        [_, _] => (false, message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_content_decides_and_not_the_name_of_a_table() {
        let changes = |has_schema| Some(DebeziumKind::Changes { has_schema });
        let metadata = |kind| Some(DebeziumKind::Metadata(kind));
        for (subject, body, expected) in [
            (
                "a.b.transaction",
                r#"{"op":"c","after":{}}"#,
                changes(false),
            ),
            (
                "a.b.c",
                r#"{"schema":{},"payload":{"op":"d","before":{}}}"#,
                changes(true),
            ),
            (
                "a.transaction",
                r#"{"status":"END"}"#,
                metadata("transaction boundaries"),
            ),
            (
                "__debezium-heartbeat.a",
                r#"{"ts_ms":1}"#,
                metadata("heartbeats"),
            ),
            (
                "a",
                r#"{"ddl":"","databaseName":"b"}"#,
                metadata("schema changes"),
            ),
            ("bank.transaction", r#"{"status":"paid"}"#, None),
            ("device.heartbeat", r#"{"ts_ms":1}"#, None),
            ("a", r#"{"op":"c","id":1}"#, None),
            ("a", "[1]", None),
            ("a", "", None),
        ] {
            assert_eq!(
                DebeziumKind::of(subject, body.as_bytes()),
                expected,
                "{body}"
            );
        }
    }
}
