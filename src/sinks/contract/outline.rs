//! The settings of a sink's table as plain data, for the commands that propose, check or export
//! columns. [`SqlSink`](crate::sql::sink::SqlSink) has the hooks that reach a database.

use std::collections::BTreeMap;

use jetsink_base::value::{ColumnOptions, DataType, Digits};
use jetsink_message::expression::{Operand, RowExpression};
use jetsink_message::proposal::shape::Shape;
use jetsink_message::record::FieldPath;
use serde::{Deserialize, Serialize};

use crate::misreading::KeyValue;

/// The settings of a table, and the limits of its database.
#[derive(Clone, Debug, Default)]
pub struct TableOutline {
    /// The setting `rows`: an expression for the items of a message that get one row each.
    pub rows: Option<RowExpression>,
    /// Whether the sink has the setting `rows`.
    pub supports_rows: bool,
    /// Whether the sink can take the setting `ledger`.
    pub supports_ledger: bool,
    /// The setting `ledger`.
    pub ledger: Option<String>,
    /// The setting `follow_source`.
    pub follows_source: bool,
    /// Whether `delete_when` is set.
    pub has_delete_condition: bool,
    /// The setting `add_columns`.
    pub adds_columns: bool,
    /// Whether `sql` is set.
    pub has_statements: bool,
    /// Whether `sql` can update or delete rows, and `merge_key` does not guard their values.
    pub can_set_rows_back: bool,
    /// Whether `existing_row` is set.
    pub has_row_choice: bool,
    /// Whether `merge_key` is set.
    pub has_merge_key: bool,
    /// The setting `tables`.
    pub listed_tables: Vec<String>,
    /// Whether the database can update single rows, as `jetsink audit --fill` does.
    pub supports_fill: bool,
    /// Whether the sink names a table of an SQL database, and so has a catalog.
    pub names_sql_table: bool,
    /// The columns of the setting `key`.
    pub key: Vec<String>,
    /// The parameters of the setting `merge_key`.
    pub merge_key: Vec<String>,
    pub limits: ColumnLimits,
    /// The names that this sink needs itself, beside those that every table has.
    pub reserved: Vec<String>,
    /// The setting `keep_headers`.
    pub keep_headers: Vec<String>,
    /// The configured columns, in the order of the file.
    pub values: Vec<(String, RowExpression)>,
    /// The options of those columns that have any.
    pub options: BTreeMap<String, ColumnOptions>,
}

/// How a message that is applied late, as by a redrive, can undo newer ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LateMessageRisk {
    /// The statements in `sql` can update or delete rows.
    SetsRowsBack,
    /// `merge_key` guards only the values that jetsink has written with it.
    BeyondMergeKey,
}

impl TableOutline {
    pub const fn late_message_risk(&self) -> Option<LateMessageRisk> {
        if self.has_merge_key {
            Some(LateMessageRisk::BeyondMergeKey)
        } else if self.can_set_rows_back {
            Some(LateMessageRisk::SetsRowsBack)
        } else {
            None
        }
    }

    /// Adds a column at the end.
    pub fn add_column(&mut self, name: String, value: RowExpression, options: ColumnOptions) {
        self.options.insert(name.clone(), options);
        self.values.push((name, value));
    }

    /// Whether the sink fills a column of this name itself.
    pub fn has_builtin(&self, column: &str) -> bool {
        self.reserved.iter().any(|name| name == column)
    }

    /// The options of a configured column.
    pub fn options_of(&self, column: &str) -> ColumnOptions {
        self.options.get(column).cloned().unwrap_or_default()
    }

    /// The name of a column that stores the whole payload.
    pub fn payload_column(&self) -> Option<&str> {
        let mut values = self.values.iter();
        let configured = values.find(|(_, value)| value.is_whole_payload());
        let configured = configured.map(|(name, _)| name.as_str());
        configured.or_else(|| self.has_builtin("payload").then_some("payload"))
    }

    /// Whether the table has a key that several messages can share.
    pub fn has_shared_keys(&self) -> bool {
        let is_unique = |column: &String| match self.values.iter().find(|(name, _)| name == column)
        {
            Some((_, value)) => value.reads(FieldPath::identifies_message),
            None => FieldPath::parse(column).is_ok_and(|path| path.identifies_message()),
        };
        !self.key.is_empty() && !self.key.iter().any(is_unique)
    }

    /// The values of which `key` and `merge_key` are made, in a table of the sink with this name.
    pub fn key_values(&self, sink: &str) -> Vec<KeyValue> {
        let array = self.rows.as_ref().and_then(RowExpression::as_path);
        let mut values = Vec::new();
        for (name, value) in &self.values {
            if !self.key.contains(name) && !self.merge_key.contains(name) {
                continue;
            }
            for read in value.outline().reads {
                let text = read.operand.to_string();
                let path = match read.operand {
                    Operand::Message(_) => Some(text),
                    Operand::Item(item) if item.is_index() => None,
                    Operand::Item(_) => {
                        array.map(|array| text.replacen("item", &format!("{array}[*]"), 1))
                    }
                };
                let setting = format!("sink.{sink}.columns.{name}");
                values.extend(path.map(|path| KeyValue { setting, path }));
            }
        }
        values
    }

    /// Whether no column has the subject or a part of it.
    pub fn drops_subject(&self) -> bool {
        let is_of_subject =
            |path: &FieldPath| path.follows_from_subject() && path.to_string() != "stream";
        let is_read = self
            .values
            .iter()
            .any(|(_, value)| value.reads(is_of_subject));
        !(self.values.is_empty() || is_read || self.has_builtin("subject"))
    }

    pub fn column_values(&self) -> Vec<(String, RowExpression)> {
        self.values.clone()
    }
}

/// What a database can store in one row.
#[derive(Clone, Copy, Debug)]
pub struct ColumnLimits {
    /// The room for the configured columns, in the unit of `width_of`.
    pub row_width: usize,
    /// How much of the row a column of this type uses.
    pub width_of: fn(&DataType) -> usize,
    /// Whether a decimal is shown with all digits of its type, so that it should have a size.
    pub pads_decimals: bool,
    pub decimals: DecimalStorage,
    /// Without a type for arrays, the database stores them as JSON, which cannot hold bytes.
    pub has_arrays: bool,
}

/// How a database stores a `decimal` that is declared without a size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecimalStorage {
    AnyLength,
    /// With a size that jetsink chooses.
    Sized,
    /// As a float, whatever its size.
    Float,
}

impl ColumnLimits {
    /// SQLite has at most 2,000 columns, of any size.
    pub const DEFAULT: Self = Self {
        row_width: 1900,
        width_of: |_| 1,
        pads_decimals: false,
        decimals: DecimalStorage::Sized,
        has_arrays: true,
    };

    /// The type to propose for the type that a schema declares, and the sampled values.
    pub fn lossless(&self, declared: DataType, sample: &Shape) -> DataType {
        let is_long_integer = matches!(
            declared,
            DataType::Decimal(Some(Digits {
                precision: 19..,
                scale: 0
            }))
        );
        if (is_long_integer && self.decimals == DecimalStorage::Float)
            || self.refuses(&declared, sample)
        {
            DataType::Text
        } else if !self.has_arrays && declared == DataType::Array(Box::new(DataType::Bytes)) {
            DataType::Json
        } else {
            declared
        }
    }

    /// The type to propose for the sampled values. A decimal can get the size that it has in Parquet.
    pub fn type_for(&self, sample: &Shape) -> DataType {
        let data_type = sample.data_type();
        if self.refuses(&data_type, sample) {
            DataType::Text
        } else if self.pads_decimals && data_type == DataType::Decimal(None) {
            DataType::Decimal(Some(Digits {
                precision: 38,
                scale: 9,
            }))
        } else {
            data_type
        }
    }

    /// Whether a new column of this type could refuse one of the sampled numbers.
    const fn refuses(&self, data_type: &DataType, sample: &Shape) -> bool {
        match (data_type, self.decimals) {
            (DataType::Decimal(_), DecimalStorage::Float) => sample.exceeds_float(),
            (DataType::Decimal(None), DecimalStorage::Sized) => sample.exceeds_default_decimal(),
            (_, _) => false,
        }
    }
}

impl Default for ColumnLimits {
    fn default() -> Self {
        Self::DEFAULT
    }
}

#[cfg(test)]
mod tests {
    use jetsink_base::clock::Timestamp;

    use super::*;

    #[test]
    fn a_proposed_type_takes_each_sampled_number() {
        use DataType::{Decimal, Float, Text};
        use DecimalStorage::AnyLength;
        for (decimals, values, expected) in [
            (AnyLength, ["0.123456", "1234567"], Float),
            (AnyLength, ["0.123456", "9007199254740993"], Text),
            (AnyLength, ["0.123456", "1e999"], Text),
            (AnyLength, ["0.5", "9007199254740993"], Decimal(None)),
            (DecimalStorage::Float, ["0.5", "19.99"], Decimal(None)),
            (DecimalStorage::Float, ["0.5", "1234567890123456.78"], Text),
            (AnyLength, ["0.5", "123456789012345678901234567890.5"], Text),
        ] {
            let mut sample = Shape::default();
            for value in values {
                sample.add(value, Timestamp(0));
            }
            let limits = ColumnLimits {
                decimals,
                ..ColumnLimits::DEFAULT
            };
            assert_eq!(limits.type_for(&sample), expected, "{values:?}");
        }
    }
}
