//! Parses and checks the setting `columns` of Parquet objects. A column has one of two forms:
//! `from` takes an expression and options, as in the database sinks, and `value` takes only a field
//! path and one of five types.

use jetsink_base::value::{Checks, ColumnOptions, DataType};
use jetsink_message::expression::RowExpression;
use jetsink_message::record::FieldPath;
use jetsink_sinks_contract::TableOutline;
use jetsink_sinks_parquet::{BUILTIN_COLUMNS, check_columns, outline};
use jetsink_sinks_table::{DeclaredColumn, DeclaredColumns};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::settings::ObjectStoreSettings;
use super::value_column::{Column, ColumnType};

/// A column as the configuration has it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub(super) enum ColumnKeys {
    Short(RowExpression),
    Long(Box<LongKeys>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(super) struct LongKeys {
    /// The field path or expression of the value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    from: Option<RowExpression>,
    /// Instead of `from`: the field path of a column that has no option but `type`, and is NULL if
    /// the payload is not JSON. See docs/guides/object-storage.md#typed-columns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value: Option<FieldPath>,
    // It comes before `type`, which replaces the key of that name in the schema.
    #[serde(flatten, skip_serializing_if = "is_default")]
    options: ColumnOptions,
    /// With `from`: `text`, `integer`, `decimal`, `decimal(12,2)`, `float`, `boolean`, `timestamp`,
    /// `date`, `uuid`, `json`, `bytes`, or an array such as `text[]`. With `value`: `text`,
    /// `integer`, `double`, `boolean` or `time`. Not set: text.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "type_names")]
    type_name: Option<String>,
}

/// A column with `value` takes no options, so the settings must not show any.
fn is_default(options: &ColumnOptions) -> bool {
    *options == ColumnOptions::default()
}

fn type_names(generator: &mut SchemaGenerator) -> Schema {
    json_schema!({ "anyOf": [{ "type": "string" }, generator.subschema_for::<ColumnType>()] })
}

/// A valid column, in one of the two forms.
enum ParsedColumn {
    From(RowExpression, ColumnOptions),
    Value(Column),
}

/// Why keys describe no column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum ColumnError {
    #[error("is missing")]
    NoSource,
    #[error("cannot be combined with `value`")]
    TwoSources,
    #[error("has an option that needs `from`")]
    OptionWithValue,
    #[error("is not a column type")]
    UnknownType,
    #[error("is not a valid type for a column with `value`")]
    UnknownValueType,
}

impl ColumnError {
    /// The keys of the column that the message can name.
    const fn keys(self) -> &'static [&'static str] {
        match self {
            Self::NoSource | Self::TwoSources => &[".from", ".value"],
            Self::OptionWithValue => &[""],
            Self::UnknownType | Self::UnknownValueType => &[".type"],
        }
    }

    const fn remedy(self) -> &'static str {
        match self {
            Self::NoSource => "write the field path or expression, like from = \"payload.total\"",
            Self::TwoSources => "remove `value`",
            Self::OptionWithValue => {
                "replace `value` with `from`, and the type time with timestamp"
            }
            Self::UnknownType => {
                "write text, integer, decimal, decimal(12,2), float, boolean, timestamp, date, \
                 uuid, json or bytes; append [] for an array"
            }
            Self::UnknownValueType => {
                "write text, integer, double, boolean or time; for decimal, date, uuid and \
                 arrays, replace `value` with `from`"
            }
        }
    }
}

impl ColumnKeys {
    fn parse(&self) -> Result<ParsedColumn, ColumnError> {
        match self {
            Self::Short(from) => Ok(ParsedColumn::From(from.clone(), ColumnOptions::default())),
            Self::Long(keys) => keys.parse(),
        }
    }
}

impl LongKeys {
    fn parse(&self) -> Result<ParsedColumn, ColumnError> {
        let type_name = self.type_name.as_deref();
        match (&self.from, &self.value) {
            (None, None) => Err(ColumnError::NoSource),
            (Some(_), Some(_)) => Err(ColumnError::TwoSources),
            (Some(from), None) => {
                let data_type = type_name.map(str::parse::<DataType>).transpose();
                let data_type = data_type.map_err(|_| ColumnError::UnknownType)?;
                let options = self.options.clone().with_type(data_type);
                Ok(ParsedColumn::From(from.clone(), options))
            }
            (None, Some(_)) if !is_default(&self.options) => Err(ColumnError::OptionWithValue),
            (None, Some(value)) => {
                let name = type_name.unwrap_or("text").trim().to_lowercase();
                let kind = serde_json::from_value(name.into());
                Ok(ParsedColumn::Value(Column {
                    value: value.clone(),
                    kind: kind.map_err(|_| ColumnError::UnknownValueType)?,
                }))
            }
        }
    }
}

impl ObjectStoreSettings {
    /// The columns with `value`, in the order of their names.
    pub(super) fn value_columns(&self) -> Vec<(String, Column)> {
        let with_value = self.columns.iter().filter_map(|(name, keys)| {
            let Ok(ParsedColumn::Value(column)) = keys.parse() else {
                return None;
            };
            Some((name.clone(), column))
        });
        with_value.collect()
    }

    /// The columns with `from`, in the order of the file.
    pub(super) fn declared_columns(&self) -> DeclaredColumns {
        let declared = self.columns.iter().filter_map(|(name, keys)| {
            let Ok(ParsedColumn::From(from, options)) = keys.parse() else {
                return None;
            };
            Some(DeclaredColumn {
                name: name.clone(),
                from,
                options,
            })
        });
        let mut columns: DeclaredColumns = declared.collect();
        columns.sort_like(&self.column_order);
        columns
    }

    /// All columns as if they had `from`, and the names that no further column can have.
    pub(super) fn outline(&self) -> TableOutline {
        let with_value = self
            .value_columns()
            .into_iter()
            .map(|(name, column)| DeclaredColumn {
                name,
                from: column.value.into(),
                options: ColumnOptions::default().with_type(Some(column.kind.data_type())),
            });
        let declared = self.declared_columns();
        let mut table = outline(&with_value.chain(declared.iter().cloned()).collect());
        let directories = self.partition.columns();
        table.reserved.extend(directories.map(str::to_lowercase));
        table
    }

    /// Checks the columns, and notes the order in which they are written.
    pub(super) fn check_columns(&mut self, checks: &mut Checks<'_>) {
        for (name, keys) in &self.columns {
            if let Err(error) = keys.parse() {
                let keys = error.keys().iter();
                let keys: Vec<_> = keys.map(|key| format!("columns.{name}{key}")).collect();
                let keys: Vec<_> = keys.iter().map(String::as_str).collect();
                checks.refuse_together(&keys, error.to_string(), error.remedy());
            }
        }
        let value_columns = self.value_columns();
        let value_names = value_columns.iter().map(|(name, _)| name.as_str());
        // Tools for tables take a directory such as `dt=…` for a column.
        let all_names: Vec<_> = BUILTIN_COLUMNS
            .into_iter()
            .chain(self.partition.columns())
            .chain(value_names.clone())
            .collect();
        if let Some(name) = value_names
            .clone()
            .find(|name| !is_valid_name(name, &all_names))
        {
            checks.refuse(
                "columns",
                format!("{name:?} cannot be the name of a column"),
                "use only letters, digits and _, and choose a name that no other column and no \
                 directory in `partition` has",
            );
        }
        let mut declared = self.declared_columns();
        check_columns(&mut declared, &all_names, checks);
        self.column_order = declared.names().map(str::to_owned).collect();
    }
}

/// Whether a column with `value` can have this name, which is one of `all_names`. Tools for tables
/// ignore the case of a name.
fn is_valid_name(name: &str, all_names: &[&str]) -> bool {
    let same_names = all_names
        .iter()
        .filter(|other| other.eq_ignore_ascii_case(name));
    same_names.count() == 1
        && name.starts_with(|first: char| !first.is_ascii_digit())
        && name
            .chars()
            .all(|character| character.is_ascii_alphanumeric() || character == '_')
}
