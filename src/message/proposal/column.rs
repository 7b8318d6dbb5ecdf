//! A column that jetsink proposes, and how a user writes it in a file or as flags.

use std::fmt;

use jetsink_base::value::ColumnOptions;

use super::names::{toml_key, toml_string};

/// An entry for the setting `columns`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProposedColumn {
    pub name: String,
    /// The field path or expression of its value.
    pub from: String,
    pub options: ColumnOptions,
    /// What the user should know about the values, such as `in 3 of 10`.
    pub remark: Option<String>,
}

/// Where the user writes a column.
#[derive(Clone, Copy, Debug)]
pub enum ColumnSyntax<'a> {
    Toml,
    /// `key` is the column's whole key for `--set`, such as `sink.TYPE.columns.total`.
    Flags {
        key: &'a str,
    },
}

/// The value of one option.
enum OptionValue {
    Text(String),
    True,
}

impl ProposedColumn {
    pub fn new(name: &str, from: &str, options: ColumnOptions) -> Self {
        Self {
            name: name.to_owned(),
            from: from.to_owned(),
            options,
            remark: None,
        }
    }

    /// Returns the value of its entry in `columns`.
    pub fn value(&self) -> toml::Value {
        let mut table = toml::Table::new();
        let data_type = self.options.data_type.as_ref();
        table.extend(data_type.map(|name| ("type".to_owned(), name.to_string().into())));
        for (option, value) in self.options_beside_type() {
            let value = match value {
                OptionValue::Text(text) => text.into(),
                OptionValue::True => true.into(),
            };
            table.insert(option.to_owned(), value);
        }
        if table.is_empty() {
            return self.from.as_str().into();
        }
        table.insert("from".to_owned(), self.from.as_str().into());
        table.into()
    }

    /// Returns a key of TOML with its value, or else the long name of each flag with its value.
    pub fn print(&self, syntax: ColumnSyntax<'_>) -> Vec<(String, String)> {
        let Self { name, from, .. } = self;
        let data_type = self.options.data_type.as_ref();
        let options = self.options_beside_type().into_iter();
        match syntax {
            ColumnSyntax::Toml => {
                let data_type = data_type.map(|name| format!("type = \"{name}\""));
                let options = options.map(|(option, value)| match value {
                    OptionValue::Text(text) => format!("{option} = {}", toml_string(&text)),
                    OptionValue::True => format!("{option} = true"),
                });
                let options: Vec<_> = data_type.into_iter().chain(options).collect();
                let mut value = toml_string(from);
                if !options.is_empty() {
                    value = format!("{{ from = {value}, {} }}", options.join(", "));
                }
                value.extend(self.remark.iter().map(|remark| format!("  # {remark}")));
                vec![(toml_key(name), value)]
            }
            ColumnSyntax::Flags { key } => {
                let data_type = data_type.map(|name| format!(":{name}")).unwrap_or_default();
                let mut flags = vec![("column".to_owned(), format!("{name}{data_type}={from}"))];
                for (option, value) in options {
                    let setting = match value {
                        OptionValue::Text(text) => format!("{key}.{option}={text}"),
                        OptionValue::True => format!("{key}.{option}=true"),
                    };
                    flags.push(("set".to_owned(), setting));
                }
                flags
            }
        }
    }

    /// Returns the options that differ from their defaults. The flags write the type differently.
    fn options_beside_type(&self) -> Vec<(&'static str, OptionValue)> {
        let ColumnOptions {
            data_type: _,
            unit,
            format,
            required,
            empty_is_null,
            use_default,
            insert_only,
        } = &self.options;
        let unit = unit.map(|unit| unit.as_str().to_owned());
        let options = [
            ("unit", unit.map(OptionValue::Text)),
            ("format", format.clone().map(OptionValue::Text)),
            ("required", required.then_some(OptionValue::True)),
            ("empty_is_null", empty_is_null.then_some(OptionValue::True)),
            ("use_default", use_default.then_some(OptionValue::True)),
            ("insert_only", insert_only.then_some(OptionValue::True)),
        ];
        let options = options.into_iter();
        options
            .filter_map(|(option, value)| Some((option, value?)))
            .collect()
    }
}

/// The line of TOML.
impl fmt::Display for ProposedColumn {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut entries = self.print(ColumnSyntax::Toml).into_iter();
        entries.try_for_each(|(key, value)| write!(formatter, "{key} = {value}"))
    }
}

#[cfg(test)]
mod tests {
    use jetsink_base::time::Unit;
    use jetsink_base::value::DataType;

    use super::*;

    #[test]
    fn a_column_has_the_same_options_in_a_file_and_as_flags() {
        let options = ColumnOptions {
            data_type: Some(DataType::Timestamp),
            unit: Some(Unit::Ms),
            empty_is_null: true,
            ..ColumnOptions::default()
        };
        let mut column = ProposedColumn::new("seen at", "payload.seen", options);
        column.remark = Some("in 1 of 2".to_owned());
        assert_eq!(
            column.to_string(),
            r#""seen at" = { from = "payload.seen", type = "timestamp", unit = "ms", empty_is_null = true }  # in 1 of 2"#
        );
        let flags = column.print(ColumnSyntax::Flags { key: "c" });
        let flags: Vec<_> = flags
            .iter()
            .map(|(flag, value)| format!("--{flag} {value}"))
            .collect();
        let expected = [
            "--column seen at:timestamp=payload.seen",
            "--set c.unit=ms",
            "--set c.empty_is_null=true",
        ];
        assert_eq!(flags, expected);

        let plain = ProposedColumn::new("id", "payload.id", ColumnOptions::default());
        assert_eq!(plain.to_string(), r#"id = "payload.id""#);
    }
}
