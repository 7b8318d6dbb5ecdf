//! `--key` for a search index: each payload is the document, and one of its fields is the id.

use std::process::ExitCode;

use super::{Draft, EXIT_USAGE};
use crate::cli::{EXIT_CONFIG, block_on, fail};
use crate::config::{Assignment, Place};
use crate::diagnostics::Code;
use crate::message::record::{FieldPath, child_path};
use crate::pipeline::check_sink;

const FLAG: &str = "--key";
/// The cluster maps such documents itself, and allows 1,000 fields, of which each text takes two. The
/// limit keeps one message from using them up.
const MAX_FIELDS: &str = "400";

/// The settings that `--key` stands for. A field is a path, or else a name at the top of the payload.
pub(super) fn assignments(sink: &str, fields: &[String]) -> Result<Vec<Assignment>, ExitCode> {
    let [field] = fields else {
        let text = format!(
            "a document has one id, so --key takes one field here. To join several, also add \
             --set 'sink.{sink}.id=payload.shop + \"/\" + payload.sku'"
        );
        return Err(fail(EXIT_USAGE, &text));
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
pub(super) fn is_id(assignment: &Assignment) -> bool {
    assignment.place == Place::Flag(FLAG) && assignment.path.ends_with(".id")
}

impl Draft {
    /// With `--key`, refuses an index whose mapping would leave the documents unsearchable.
    pub(in crate::cli) fn refuse_index_of_records(&self) -> Result<(), ExitCode> {
        if !self.has_document_key() {
            return Ok(());
        }
        let settings = self.for_run().load()?.settings;
        let findings = block_on(Box::pin(check_sink(&settings)))?.findings;
        match findings
            .iter()
            .find(|finding| finding.code == Code::IndexOfRecords)
        {
            Some(finding) => Err(fail(EXIT_CONFIG, &format!("--key: {}", finding.text()))),
            None => Ok(()),
        }
    }
}
