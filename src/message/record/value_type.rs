//! What is known about the value at a path before any message is read.

/// The type that an expression sees.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ValueType {
    Text,
    Number,
    Boolean,
    Time,
    /// An object or an array.
    Container,
    /// An enum of Protobuf with these names and numbers. A number without a name stays a number.
    Enum(Vec<(String, i32)>),
    Unknown,
}
