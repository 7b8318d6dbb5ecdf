//! The facts from the rest of the configuration that jetsink needs to warn of rules and field paths
//! that never match. They are collected while the configuration is loaded.

use jetsink_base::value::Form;
use jetsink_message::expression::{BodyExpression, Outline, RowExpression};
use jetsink_message::record::Template;

/// The field paths that the sink reads, and the sections that come from a shared file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleContext {
    /// The key of each sink setting that takes values from messages, with the field paths that it
    /// reads.
    pub(super) sink_values: Vec<(String, Outline)>,
    /// The sink's setting `rows`, which selects an array with one item for each table row.
    pub(super) rows: Option<RowExpression>,
    /// The sink writes into a database, and stores only the fields that its settings name.
    pub(super) has_table: bool,
    /// A column stores the whole payload, so a field without a column is not lost.
    pub stores_payload: bool,
    /// The sink's setting `known_fields`.
    pub(super) known_fields: Vec<String>,
    inherited_sections: Vec<String>,
}

impl RuleContext {
    /// Whether a setting of the sink names this header.
    pub fn names_header(&self, name: &str) -> bool {
        let mut paths = self
            .sink_values
            .iter()
            .flat_map(|(_, outline)| outline.paths());
        paths.any(|path| path.names_header(name))
    }

    /// Notes that the sink finds the column of each field itself.
    pub const fn note_all_fields_stored(&mut self) {
        self.has_table = false;
    }

    /// Notes the field paths that the sink setting `key` reads. `text` is the setting's value, and
    /// `form` says whether that value is a template, an expression or something else.
    pub fn add_sink_text(&mut self, key: &str, text: &str, form: Form) {
        self.has_table |= matches!(key_within_sink(key), Some("table" | "ledger"));
        if key_within_sink(key).is_some_and(|key| key.starts_with("known_fields[")) {
            return self.known_fields.push(text.to_owned());
        }
        let outline = if matches!(form, Form::Template | Form::Url) {
            Template::parse(text)
                .map(|template| template.outline())
                .ok()
        } else if form == Form::BodyExpression {
            BodyExpression::parse(text).map(|body| body.outline()).ok()
        } else if matches!(
            form,
            Form::FieldPath | Form::Expression | Form::RowExpression
        ) {
            let expression = RowExpression::parse(text).ok();
            if key_within_sink(key) == Some("rows") {
                self.rows.clone_from(&expression);
            }
            expression.map(|expression| expression.outline())
        } else {
            None
        };
        if let Some(outline) = outline.filter(|outline| *outline != Outline::default()) {
            self.sink_values.push((key.to_owned(), outline));
        }
    }

    /// Notes a section that the file takes from another one by `extends`.
    pub fn add_inherited(&mut self, section: String) {
        self.inherited_sections.push(section);
    }

    pub(crate) fn is_inherited(&self, section: &str) -> bool {
        self.inherited_sections.iter().any(|name| name == section)
    }
}

/// The key without its prefix `sink.NAME.`: `sink.sqlite.columns.id` gives `columns.id`.
pub(super) fn key_within_sink(key: &str) -> Option<&str> {
    let (_sink_name, inner_key) = key.strip_prefix("sink.")?.split_once('.')?;
    Some(inner_key)
}
