//! `--key` for a search index: each payload is the document, and one of its fields is the id.

use jetsink_config::{Assignment, Place};
use jetsink_message::record::{FieldPath, child_path};

use super::DraftError;

const FLAG: &str = "--key";
/// The cluster maps such documents itself, and allows 1,000 fields, of which each text takes two. The
/// limit keeps one message from using them up.
const MAX_FIELDS: &str = "400";

/// The settings that `--key` stands for. A field is a path, or else a name at the top of the payload.
pub fn assignments(sink: &str, fields: &[String]) -> Result<Vec<Assignment>, DraftError> {
    let [field] = fields else {
        return Err(DraftError::SeveralIds {
            sink: sink.to_owned(),
        });
    };
    let id = match FieldPath::parse(field) {
        Ok(_) => field.clone(),
        Err(_) => field
            .split('.')
            .fold("payload".to_owned(), |path, name| child_path(&path, name)),
    };
    let keys = [
        ("id", id.as_str()),
        ("record", "payload"),
        ("max_fields", MAX_FIELDS),
    ];
    let assignment = |(key, text)| Assignment::of_flag(FLAG, format!("sink.{sink}.{key}"), text);
    Ok(keys.map(assignment).into())
}

/// Whether this is the id that `--key` has given.
pub(crate) fn is_id(assignment: &Assignment) -> bool {
    assignment.place == Place::Flag(FLAG) && assignment.path.ends_with(".id")
}
