//! The JSON Schema of the configuration.

use super::{extends, keys};

/// The schema of all keys, including `extends`.
#[must_use]
pub fn schema() -> serde_json::Value {
    let mut schema = keys::schema();
    extends::describe_in(&mut schema);
    schema
}
