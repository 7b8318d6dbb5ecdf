//! Finds the values that a mirror would erase: those that a later message of the same key lacks.
//!
//! A field that is `null`, or within a `null`, does not count: its message means to clear the value.

use std::collections::HashMap;
use std::fmt;

use jetsink_config::Settings;
use jetsink_message::expression::RowExpression;
use jetsink_message::record::{PathStep, Record, follow};
use jetsink_nats::{Connection, NatsError};

use super::ColumnProposer;
use super::text::Proposal;

/// The columns that lose their values in the sample.
#[derive(Debug, PartialEq, Eq)]
pub struct ErasedValues {
    pub(super) columns: Vec<String>,
    /// The stream sequence of the first message that erases a value.
    pub(super) sequence: u64,
}

/// Collects which messages of each key have each field. They can come in any order.
pub(super) struct ErasureSearch {
    /// Each column that is a field of the payload, with the way to that field.
    columns: Vec<(String, Vec<PathStep>)>,
    /// For the values of each key, one entry for each column.
    keys: HashMap<Vec<String>, Vec<FieldPresence>>,
}

#[derive(Clone, Copy, Default)]
struct FieldPresence {
    first_with_value: Option<u64>,
    last_without_field: Option<u64>,
}

impl ColumnProposer {
    /// Reads the sample again, because its key is known only after the first read.
    pub(super) async fn search_erasures(
        &self,
        proposal: &Proposal,
        connection: &Connection,
        settings: &Settings,
        messages: u64,
    ) -> Result<ErasureSearch, NatsError> {
        let mut columns = self.table.values.clone();
        for column in proposal.columns.columns() {
            if columns.iter().all(|(name, _)| *name != column.name) {
                let value = RowExpression::parse(&column.from).ok();
                columns.extend(value.map(|value| (column.name.clone(), value)));
            }
        }
        let is_key = |name: &String| proposal.key.contains(name) || self.table.key.contains(name);
        let (key, mut others): (Vec<_>, Vec<_>) =
            columns.into_iter().partition(|(name, _)| is_key(name));
        if key.is_empty() {
            return Ok(ErasureSearch::new(&[]));
        }
        let options = &self.table.options;
        others.retain(|(name, _)| options.get(name).is_none_or(|options| !options.insert_only));
        let mut search = ErasureSearch::new(&others);
        let add = |record: &Record| {
            let values = key
                .iter()
                .map(|(_, value)| self.results(value, record).pop());
            let body = record.json_body().skipping_byte_order_mark();
            if let (Some(key), Some(json)) = (values.collect(), body.text()) {
                search.add(key, record.stream_sequence, json);
            }
        };
        self.read_records(connection, settings, messages, add)
            .await?;
        Ok(search)
    }
}

impl ErasureSearch {
    pub(super) fn new(columns: &[(String, RowExpression)]) -> Self {
        let of_payload = |(name, value): &(String, RowExpression)| {
            Some((name.clone(), value.as_path()?.payload_steps()?.to_vec()))
        };
        Self {
            columns: columns.iter().filter_map(of_payload).collect(),
            keys: HashMap::new(),
        }
    }

    pub(super) fn add(&mut self, key: Vec<String>, sequence: u64, payload: &str) {
        let unseen = || vec![FieldPresence::default(); self.columns.len()];
        let fields = self.keys.entry(key).or_insert_with(unseen);
        for (field, (_, steps)) in fields.iter_mut().zip(&self.columns) {
            let mut ways = (1..=steps.len()).filter_map(|length| steps.get(..length));
            if ways.any(|way| follow(payload, way) == Some("null")) {
                continue;
            }
            if follow(payload, steps).is_some() {
                let first = field.first_with_value.get_or_insert(sequence);
                *first = sequence.min(*first);
            } else {
                field.last_without_field = field.last_without_field.max(Some(sequence));
            }
        }
    }

    pub(super) fn erased(&self) -> Option<ErasedValues> {
        let erasure = |field: &FieldPresence| {
            let first_with_value = field.first_with_value?;
            (field.last_without_field).filter(|sequence| *sequence > first_with_value)
        };
        let of_column = |(index, (name, _)): (usize, &(String, _))| {
            let fields = self.keys.values().filter_map(|fields| fields.get(index));
            Some((name.clone(), fields.filter_map(erasure).min()?))
        };
        let columns = self.columns.iter().enumerate();
        let (columns, sequences): (_, Vec<u64>) = columns.filter_map(of_column).unzip();
        let sequence = sequences.into_iter().min()?;
        Some(ErasedValues { columns, sequence })
    }
}

impl fmt::Display for ErasedValues {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "some messages lack fields that an earlier message of their key has, as at sequence {}. If each \
             replaced the whole row, these columns would become NULL or get their defaults: {}",
            self.sequence,
            self.columns.join(", ")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each message has its key, its sequence and its payload.
    fn search(messages: &[(&str, u64, &str)]) -> ErasureSearch {
        let columns = [("a", "payload.a"), ("c", "payload.b.c"), ("s", "subject")];
        let columns =
            columns.map(|(name, from)| (name.to_owned(), RowExpression::parse(from).unwrap()));
        let mut search = ErasureSearch::new(&columns);
        for (key, sequence, payload) in messages {
            search.add(vec![(*key).to_owned()], *sequence, payload);
        }
        search
    }

    fn erased(messages: &[(&str, u64, &str)]) -> Option<(String, u64)> {
        let erased = search(messages).erased()?;
        Some((erased.columns.join(" "), erased.sequence))
    }

    #[test]
    fn only_a_later_message_of_the_same_key_without_a_field_erases_its_value() {
        let whole = r#"{"a":1,"b":{"c":2}}"#;
        assert_eq!(
            erased(&[("x", 7, "{}"), ("x", 3, whole)]),
            Some(("a c".to_owned(), 7))
        );
        assert_eq!(
            erased(&[("x", 1, whole), ("x", 2, r#"{"a":3}"#), ("x", 3, whole)]),
            Some(("c".to_owned(), 2))
        );
        for harmless in [
            [("x", 1, "{}"), ("x", 2, whole)],
            [("x", 1, whole), ("y", 2, "{}")],
            [("x", 1, whole), ("x", 2, r#"{"a":null,"b":{"c":null}}"#)],
            [("x", 1, whole), ("x", 2, r#"{"a":null,"b":null}"#)],
            [("x", 1, r#"{"a":null}"#), ("x", 2, "{}")],
        ] {
            assert_eq!(erased(&harmless), None, "{harmless:?}");
        }
    }
}
