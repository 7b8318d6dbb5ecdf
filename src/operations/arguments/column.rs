//! The value of `--column`: `NAME[:TYPE]=EXPRESSION`, or an expression alone.

use jetsink_base::value::DataType;
use jetsink_message::expression::{ExpressionError, RowExpression};

/// A column, and the field path or expression that gives its values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColumnFlag {
    pub name: String,
    /// Whether the user has written the name, instead of leaving it to the expression.
    pub(crate) is_named: bool,
    pub data_type: Option<DataType>,
    pub value: RowExpression,
}

/// Why a text does not describe a column.
#[derive(Debug, thiserror::Error)]
pub enum ColumnFlagError {
    #[error("{error}; {}", error.remedy())]
    Expression { error: ExpressionError },
    #[error(
        "{0} is not a type; write text, integer, decimal, float, boolean, timestamp, date, uuid, json or bytes"
    )]
    UnknownType(String),
    #[error("an export has a row for each message, so a column cannot read item")]
    ReadsItem,
}

impl ColumnFlag {
    /// Parses the flag's value. A column without a name is named after its expression, so
    /// `payload.total` and `payload.total:decimal` both give the column `total`.
    pub fn parse(text: &str) -> Result<Self, ColumnFlagError> {
        // The first `=` ends the name, unless it is part of an operator such as `==` or `>=`.
        let named = text.split_once('=').and_then(|(head, value)| {
            let (name, data_type) = split_type(head);
            (is_name(name) && !value.starts_with('=')).then_some((name, data_type, value))
        });
        let is_named = named.is_some();
        let (name, data_type, value) = named.unwrap_or_else(|| {
            let (value, data_type) = split_type(text);
            (
                value.strip_prefix("payload.").unwrap_or(value),
                data_type,
                value,
            )
        });
        let parse_type = |text: &str| {
            let unknown = |_| ColumnFlagError::UnknownType(text.to_owned());
            text.trim().parse().map_err(unknown)
        };
        Ok(Self {
            name: name.trim().to_owned(),
            is_named,
            data_type: data_type.map(parse_type).transpose()?,
            value: RowExpression::parse(value)
                .map_err(|error| ColumnFlagError::Expression { error })?,
        })
    }

    /// Like [`parse`](Self::parse), but refuses an expression that reads `item`, the current
    /// element of an array. An output with one row per message has no such element.
    pub fn parse_without_items(text: &str) -> Result<Self, ColumnFlagError> {
        let column = Self::parse(text)?;
        if column.value.reads_item() {
            return Err(ColumnFlagError::ReadsItem);
        }
        Ok(column)
    }

    /// The name with `_` in place of the punctuation of a path: `buyer.name` is `buyer_name`.
    pub fn name_in_table(&self) -> String {
        let parts = self
            .name
            .split(|sign| sign == '.' || !is_name_character(sign));
        let parts: Vec<_> = parts.filter(|part| !part.is_empty()).collect();
        parts.join("_")
    }
}

/// Splits `NAME:TYPE`. Any other colon belongs to an expression.
fn split_type(text: &str) -> (&str, Option<&str>) {
    match text.split_once(':') {
        Some((name, data_type)) if is_name(name) => (name, Some(data_type)),
        Some(_) | None => (text, None),
    }
}

fn is_name(text: &str) -> bool {
    !text.trim().is_empty() && text.chars().all(is_name_character)
}

fn is_name_character(sign: char) -> bool {
    sign.is_alphanumeric() || "_-. ".contains(sign)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_column_is_named_by_its_value_unless_it_has_a_name() {
        for (text, name, value) in [
            ("subject", "subject", "subject"),
            ("payload.a.b", "a.b", "payload.a.b"),
            ("region=tokens[1]", "region", "tokens[1]"),
            ("is big=payload.a >= 9", "is big", "payload.a >= 9"),
            ("payload.a == 1", "a == 1", "payload.a == 1"),
            ("payload.a >= 1", "a >= 1", "payload.a >= 1"),
            ("payload.a ? 1 : 2", "a ? 1 : 2", "payload.a ? 1 : 2"),
        ] {
            let column = ColumnFlag::parse(text).unwrap();
            assert_eq!(column.name, name);
            assert_eq!(column.value.to_string(), value);
            assert_eq!(column.data_type, None);
        }
        for text in ["", "total", "a=", "item.sku", "a:money=payload.a"] {
            assert!(ColumnFlag::parse_without_items(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_type_follows_the_name_or_the_path() {
        for (text, name, data_type) in [
            ("total:decimal(12,2)=payload.a", "total", "decimal(12,2)"),
            ("payload.buyer.tags:text[]", "buyer_tags", "text[]"),
        ] {
            let column = ColumnFlag::parse(text).unwrap();
            assert_eq!(column.name_in_table(), name);
            assert_eq!(column.data_type.unwrap().to_string(), data_type);
        }
    }
}
