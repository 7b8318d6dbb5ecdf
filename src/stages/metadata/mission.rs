//! Mission metadata: one JSON object within limits.

use super::settings::{MAX_DOCUMENT_BYTES, MetadataError};
use crate::base::json::{JsonError, Object};

/// The canonical text of a value. A blank value means that there is none.
pub(super) fn read(value: &[u8]) -> Result<Option<String>, MetadataError> {
    let document = document(value, MAX_DOCUMENT_BYTES).map_err(MetadataError::MissionMetadata)?;
    Ok(document.map(|object| object.canonical()))
}

/// One JSON object, or `None` for a blank value.
pub(super) fn document(value: &[u8], max_bytes: usize) -> Result<Option<Object>, JsonError> {
    if value.trim_ascii().is_empty() {
        Ok(None)
    } else {
        Object::parse(value, max_bytes).map(Some)
    }
}
