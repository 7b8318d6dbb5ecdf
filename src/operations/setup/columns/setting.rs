//! A key of a configuration with its value, and how a saved file shows it.

use std::fmt;

use jetsink_base::terminal::wrap;
use jetsink_message::proposal::column::ProposedColumn;
use jetsink_message::proposal::names::toml_string;
use toml::Value;
use toml_edit::Key;

const WRAPPED_WIDTH: usize = 100;

#[derive(Clone, Debug)]
pub struct Setting {
    /// The parts of the key within its section, such as `tls` and `ca_file`.
    pub key: Vec<String>,
    pub value: Value,
    /// The comment beside the value.
    pub remark: Option<&'static str>,
    layout: Layout,
}

/// How a file shows a value.
#[derive(Clone, Debug)]
pub(super) enum Layout {
    Plain,
    /// A name or a list of names, with escapes for characters that a terminal would hide or obey.
    Names,
    /// A long list of such names, in lines of a limited width.
    WrappedNames,
    /// A list whose members each begin a line.
    MemberPerLine,
    Column(ProposedColumn),
}

impl Setting {
    /// `key` can have dots.
    pub fn new(key: &str, value: impl Into<Value>) -> Self {
        Self {
            key: key.split('.').map(str::to_owned).collect(),
            value: value.into(),
            remark: None,
            layout: Layout::Plain,
        }
    }

    /// An entry for the section `columns` of a sink.
    pub(crate) fn of_column(column: &ProposedColumn) -> Self {
        Self {
            key: vec![column.name.clone()],
            layout: Layout::Column(column.clone()),
            ..Self::new("", column.value())
        }
    }

    pub(crate) const fn with_remark(mut self, remark: &'static str) -> Self {
        self.remark = Some(remark);
        self
    }

    pub(super) fn with_layout(self, layout: Layout) -> Self {
        Self { layout, ..self }
    }

    /// The TOML of the key and its value, without the remark.
    pub fn assignment(&self) -> String {
        self.toml(None)
    }

    fn toml(&self, remark: Option<&str>) -> String {
        let key = dotted_key(&self.key);
        let remark = remark.map_or_else(String::new, |remark| format!("  # {remark}"));
        let members = self.value.as_array().into_iter().flatten();
        match &self.layout {
            Layout::Plain => format!("{key} = {}{remark}", self.value),
            Layout::Names => format!("{key} = {}{remark}", escaped(&self.value)),
            Layout::WrappedNames => {
                let names = Vec::from_iter(members.map(|name| escaped(name) + ","));
                let lines = wrap(names.iter().map(String::as_str), WRAPPED_WIDTH);
                format!("{key} = [{remark}\n  {}\n]", lines.join("\n  "))
            }
            Layout::MemberPerLine => {
                let lines = String::from_iter(members.map(|member| format!("  {member},\n")));
                format!("{key} = [{remark}\n{lines}]")
            }
            Layout::Column(column) => column.to_string(),
        }
    }
}

/// The TOML, without a final line break.
impl fmt::Display for Setting {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.toml(self.remark))
    }
}

/// A key as TOML writes it.
pub(crate) fn dotted_key(parts: &[String]) -> String {
    Vec::from_iter(parts.iter().map(|part| Key::new(part).to_string())).join(".")
}

fn escaped(names: &Value) -> String {
    match names.as_array() {
        Some(list) => format!("[{}]", Vec::from_iter(list.iter().map(escaped)).join(", ")),
        None => toml_string(names.as_str().unwrap_or_default()),
    }
}
