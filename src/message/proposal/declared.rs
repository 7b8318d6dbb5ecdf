//! The fields and types that a schema declares, whatever a sample of messages shows.

use jetsink_base::value::DataType;

/// A value as a schema declares it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Declared {
    /// A value that becomes one column.
    Value(DataType),
    /// An object with these fields.
    Object(Vec<(String, Self)>),
}
