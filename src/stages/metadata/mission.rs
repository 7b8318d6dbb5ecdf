//! Parses *mission metadata*: a JSON object with free content, which a header or a rule attaches to
//! a message.

use jetsink_base::json::{JsonError, Object};

use super::settings::{MAX_DOCUMENT_BYTES, MetadataError};

/// Parses mission metadata, and returns it as canonical JSON. Returns `None` for a blank value.
pub(super) fn read(value: &[u8]) -> Result<Option<String>, MetadataError> {
    let document = document(value, MAX_DOCUMENT_BYTES).map_err(MetadataError::MissionMetadata)?;
    Ok(document.map(|object| object.canonical()))
}

/// Parses a JSON object of at most `max_bytes`. Returns `None` for a blank value.
pub(super) fn document(value: &[u8], max_bytes: usize) -> Result<Option<Object>, JsonError> {
    if value.trim_ascii().is_empty() {
        Ok(None)
    } else {
        Object::parse(value, max_bytes).map(Some)
    }
}
