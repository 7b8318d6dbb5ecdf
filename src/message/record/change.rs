//! What a transform knows about a message as the change of a row.

use crate::base::value::DataType;

/// It stays with the record beside its body, so that no step of a rule can remove it.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Change {
    /// The message ends the row of its key. Its body only serves to find that key.
    pub(crate) is_delete: bool,
    pub(crate) spelling: Spelling,
}

/// How the values of the body are written.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Spelling {
    /// As in any other message.
    Plain,
    /// Converted by the schema of a Debezium event, which gives these types to its fields.
    Converted(Vec<(String, DataType)>),
    /// As Debezium has sent them without a schema.
    Unconverted,
}

impl Change {
    /// The type of a top-level field, if the event has a schema. Bytes are written in base64.
    pub(crate) fn field_type(&self, name: &str) -> Option<&DataType> {
        let Spelling::Converted(types) = &self.spelling else {
            return None;
        };
        let (_, data_type) = types.iter().find(|(field, _)| field == name)?;
        Some(data_type)
    }
}
