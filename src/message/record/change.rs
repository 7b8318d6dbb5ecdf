//! What a transform knows about a message as the change of a row.

use std::fmt;

use jetsink_base::value::DataType;

/// It stays with the record beside its body, so that no step of a rule can remove it.
#[derive(Clone, PartialEq, Eq)]
pub struct Change {
    pub kind: ChangeKind,
    pub spelling: Spelling,
    /// The top-level fields whose `null` in the body does not stand for SQL's NULL.
    pub special_nulls: Vec<(String, SpecialNull)>,
    pub doubt: Option<Doubt>,
}

/// What an event of PostgreSQL can misstate if its table lacks `REPLICA IDENTITY FULL`. Only the
/// stored row tells whether it does.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Doubt {
    /// An update without `before` has null in these fields. Debezium also sends that for a long
    /// array that is unchanged.
    Nulls(Vec<String>),
    /// Only these fields of a delete certainly have the row's values. Debezium fills the fields
    /// outside the replica identity with zeros and defaults, even those of the primary key.
    Identity(Vec<String>),
}

/// What a message does to the rows of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// The body is the new row of its key.
    Row,
    /// The body is a row from a snapshot of the whole source table.
    SnapshotRow,
    /// The message ends the row of its key. Its body only serves to find that key.
    Delete,
    /// The message ends all rows. Only a sink with `follow_source` gets such a message.
    Truncate,
}

/// How the values of the body are written.
#[derive(Clone, PartialEq, Eq)]
pub enum Spelling {
    /// As in any other message.
    Plain,
    /// Converted by the schema of a Debezium event, which gives these types to its fields.
    Converted(Vec<(String, DataType)>),
    /// As Debezium has sent them without a schema.
    Unconverted,
}

/// What the source has in a field that is `null` in the body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpecialNull {
    /// The JSON document `null`.
    JsonNull,
    /// A long value that the update has not changed, and that the event therefore lacks. Only a
    /// sink with `follow_source` gets such a field.
    Unchanged,
}

/// The name of a column of the source, cut and escaped for an error or the log.
#[derive(Debug, PartialEq, Eq)]
pub struct FieldName(String);

impl Change {
    /// A change whose body has no special values.
    pub const fn plain(kind: ChangeKind) -> Self {
        Self {
            kind,
            spelling: Spelling::Plain,
            special_nulls: Vec::new(),
            doubt: None,
        }
    }

    /// Whether the message removes rows, so that its body is not a row.
    pub const fn is_delete(&self) -> bool {
        matches!(self.kind, ChangeKind::Delete | ChangeKind::Truncate)
    }

    /// The type of a top-level field, if the event has a schema. Bytes are written in base64.
    pub fn field_type(&self, name: &str) -> Option<&DataType> {
        let Spelling::Converted(types) = &self.spelling else {
            return None;
        };
        let (_, data_type) = types.iter().find(|(field, _)| field == name)?;
        Some(data_type)
    }

    pub fn special_null(&self, name: &str) -> Option<SpecialNull> {
        let (_, meaning) = self.special_nulls.iter().find(|(field, _)| field == name)?;
        Some(*meaning)
    }

    /// The fields for which Debezium has sent its placeholder.
    pub fn unchanged_fields(&self) -> impl Iterator<Item = &str> {
        let nulls = self.special_nulls.iter();
        nulls
            .filter(|(_, meaning)| *meaning == SpecialNull::Unchanged)
            .map(|(name, _)| name.as_str())
    }

    /// Notes that the field `target` now has the value of the field `source` of `original`.
    pub fn note_copy(&mut self, target: &str, original: &Self, source: &str) {
        let meaning = original.special_null(source);
        self.special_nulls.retain(|(field, _)| field != target);
        self.special_nulls
            .extend(meaning.map(|meaning| (target.to_owned(), meaning)));
        if let Some(Doubt::Nulls(fields) | Doubt::Identity(fields)) = &mut self.doubt {
            let is_listed = matches!(
                &original.doubt,
                Some(Doubt::Nulls(listed) | Doubt::Identity(listed)) if listed.iter().any(|field| field == source)
            );
            fields.retain(|field| field != target);
            fields.extend(is_listed.then(|| target.to_owned()));
        }
        if let Spelling::Converted(types) = &mut self.spelling {
            let data_type = original.field_type(source).cloned();
            types.retain(|(field, _)| field != target);
            types.extend(data_type.map(|data_type| (target.to_owned(), data_type)));
        }
    }
}

impl FieldName {
    /// The longest name of a column in MySQL, and one more than in PostgreSQL.
    const MAX_CHARACTERS: usize = 64;

    pub fn new(name: &str) -> Self {
        let shown = name.chars().take(Self::MAX_CHARACTERS);
        Self(shown.flat_map(char::escape_debug).collect())
    }
}

impl fmt::Display for FieldName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}
