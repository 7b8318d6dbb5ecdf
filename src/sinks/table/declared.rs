//! The setting `columns` for sinks that write files, such as Parquet. It reuses the SQL sinks' code
//! to extract and convert the values, without the other table settings.

use std::collections::BTreeMap;

use jetsink_base::value::{Checks, ColumnOptions, DataType};
use jetsink_disposition::Refusal;
use jetsink_message::expression::RowExpression;
use jetsink_message::record::{FieldPath, PayloadMode, Record};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::column_type::ColumnType;
use super::convert::{ColumnValue, Repertoire, RowConverter, TextRules, UnfitValue};
use super::encoder::RowEncoder;
use super::epochs::Epochs;
use super::existing::{TableColumn, TableSchema};
use super::layout::TableLayout;
use super::options::ColumnSetting;
use super::rows::BatchRows;

/// No database validates the values of a file, so only the spellings that jetsink knows are
/// accepted.
const TEXT_RULES: TextRules = TextRules {
    repertoire: Repertoire::Utf8,
    validates: false,
};

/// Columns with values from each message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(
    from = "BTreeMap<String, ColumnSetting>",
    into = "BTreeMap<String, ColumnSetting>"
)]
#[schemars(with = "BTreeMap<String, ColumnSetting>")]
pub struct DeclaredColumns(Vec<DeclaredColumn>);

/// One line of `columns`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeclaredColumn {
    pub name: String,
    pub from: RowExpression,
    pub options: ColumnOptions,
}

impl DeclaredColumn {
    /// Returns the type with which the column is created.
    pub fn data_type(&self) -> DataType {
        let of_path = || match self.from.as_path().map(ToString::to_string).as_deref() {
            Some("stream_sequence") => DataType::Integer,
            Some("timestamp") => DataType::Timestamp,
            Some(_) | None => DataType::Text,
        };
        self.options.declared_type().unwrap_or_else(of_path)
    }

    fn check(&self, checks: &mut Checks<'_>) {
        let name = &self.name;
        self.options.check(name, false, checks);
        self.options.refuse_insert_only(name, checks);
        checks.require(
            !self.from.reads_item(),
            &[&format!("columns.{name}")],
            "reads an item, and this sink writes one row for each message",
            "keep the array in one column, with a type such as text[] or json",
        );
        checks.require(
            !self.options.use_default,
            &[&format!("columns.{name}.use_default")],
            "has no effect: the columns of this sink have no defaults",
            "remove it, and give the default in from, like coalesce(payload.total, 0)",
        );
    }

    /// Returns whether the value is the whole payload, which the column can store without reading
    /// it.
    fn is_whole_payload(&self) -> bool {
        let path = self.from.as_path();
        path.is_some_and(|path| !path.is_within_payload())
    }
}

impl DeclaredColumns {
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &DeclaredColumn> {
        self.0.iter()
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|column| column.name.as_str())
    }

    /// Returns whether `type`, `unit` or `format` gives this column a type.
    pub fn has_type(&self, name: &str) -> bool {
        self.iter()
            .any(|column| column.name == name && column.options.declared_type().is_some())
    }

    /// Returns the settings that read the content of the payload, as `columns.<name>`.
    pub fn keys_reading_body(&self) -> Vec<String> {
        self.iter()
            .filter(|column| column.from.reads(FieldPath::reads_body) && !column.is_whole_payload())
            .map(|column| format!("columns.{}", column.name))
            .collect()
    }

    /// Checks the options, and puts the columns into the order in which they are written.
    pub fn check(&mut self, checks: &mut Checks<'_>) {
        let written = checks.written().iter();
        let written = written.filter_map(|key| key.strip_prefix("columns."));
        self.sort_like(&written.collect::<Vec<_>>());
        for column in &self.0 {
            column.check(checks);
        }
    }

    /// Sorts the columns into the order of `names`. Other columns come last, and keep their order.
    pub fn sort_like(&mut self, names: &[impl AsRef<str>]) {
        self.0.sort_by_cached_key(|column| {
            let position = names.iter().position(|name| name.as_ref() == column.name);
            position.unwrap_or(usize::MAX)
        });
    }
}

impl FromIterator<DeclaredColumn> for DeclaredColumns {
    fn from_iter<I: IntoIterator<Item = DeclaredColumn>>(columns: I) -> Self {
        Self(columns.into_iter().collect())
    }
}

impl From<BTreeMap<String, ColumnSetting>> for DeclaredColumns {
    fn from(settings: BTreeMap<String, ColumnSetting>) -> Self {
        let column = |(name, setting): (String, ColumnSetting)| match setting {
            ColumnSetting::Short(from) => DeclaredColumn {
                name,
                from,
                options: ColumnOptions::default(),
            },
            ColumnSetting::Long { from, options } => DeclaredColumn {
                name,
                from,
                options,
            },
        };
        settings.into_iter().map(column).collect()
    }
}

impl From<DeclaredColumns> for BTreeMap<String, ColumnSetting> {
    fn from(columns: DeclaredColumns) -> Self {
        let setting = |column: DeclaredColumn| {
            let setting = if column.options == ColumnOptions::default() {
                ColumnSetting::Short(column.from)
            } else {
                ColumnSetting::Long {
                    from: column.from,
                    options: column.options,
                }
            };
            (column.name, setting)
        };
        columns.0.into_iter().map(setting).collect()
    }
}

/// Takes the values of the declared columns out of a message, and converts them.
#[derive(Debug)]
pub struct ValueReader {
    layout: TableLayout,
    converter: RowConverter,
    payload_mode: PayloadMode,
}

/// Holds the text of the values of one message. It is reused for the next message.
#[derive(Debug, Default)]
pub struct ValueBuffer(Option<BatchRows>);

impl ValueReader {
    /// Creates a reader for these columns. `storage_of` returns a column's type in the file: its
    /// name for error messages, and the type to convert to.
    pub fn new(
        columns: &DeclaredColumns,
        payload_mode: PayloadMode,
        storage_of: impl Fn(&DeclaredColumn) -> (String, ColumnType),
    ) -> Self {
        let values = columns.iter();
        let layout = TableLayout::of_values(values.map(|column| {
            let name = column.name.as_str();
            (name, column.from.clone(), column.options.clone())
        }));
        let stored = columns.iter().map(|column| {
            let (type_name, column_type) = storage_of(column);
            TableColumn {
                name: column.name.clone(),
                type_name,
                column_type,
                default: None,
                needs_value: false,
            }
        });
        let table = TableSchema {
            columns: stored.collect(),
            ..TableSchema::default()
        };
        Self {
            converter: RowConverter::new(&layout, &table, TEXT_RULES),
            layout,
            payload_mode,
        }
    }

    /// Chooses what a column of all headers gets.
    pub fn filter_headers(&mut self, filter: jetsink_message::record::HeaderFilter) {
        self.layout.header_filter = filter;
    }

    /// Returns the values in the order of the columns.
    ///
    /// # Errors
    /// A value does not fit its column, or the message lacks what a column needs.
    pub fn read<'a>(
        &self,
        record: &Record,
        buffer: &'a mut ValueBuffer,
    ) -> Result<Vec<ColumnValue<'a>>, Refusal> {
        let mut values = Vec::with_capacity(self.layout.columns.len());
        if self.layout.columns.is_empty() {
            return Ok(values);
        }
        let rows = buffer.0.get_or_insert_with(|| BatchRows::new(&self.layout));
        rows.reset(&self.layout);
        RowEncoder::new(&self.layout, self.payload_mode, Epochs::default()).write(record, rows)?;
        let converted = self.converter.convert_row(rows, 0, &mut values);
        converted.map_err(refusal_for_files)?;
        Ok(values)
    }
}

/// The advice to widen a column does not suit files, because the stored ones keep their types.
fn refusal_for_files(unfit: UnfitValue) -> Refusal {
    unfit.narrow_column.map_or(unfit.refusal, |column| {
        Refusal::by_sink(format!(
            "column {column}: the number is out of range, or would lose a fraction or other digits; stored files keep \
             their types, so give the column a new name, with a type such as decimal or text"
        ))
    })
}
