//! Collects the field paths, such as `payload.id`, that the transform's Protobuf schemas declare.
//!
//! jetsink warns if the sink reads a path that no message has had, because the path is probably
//! misspelt. A declared path gets no such warning: its field may just be optional.

use std::collections::BTreeSet;

use jetsink_message::proposal::declared::Declared;
use jetsink_message::record::{PathStep, child_path};

use super::counter::MatchReport;
use super::settings::RuleContext;
use crate::transform::TransformSettings;

/// Limits the nesting, since a schema can be recursive. The columns that jetsink proposes go
/// equally deep.
const MAX_DEPTH: usize = 3;

/// The paths of the declared fields that reach the sink.
#[derive(Debug, Default)]
pub(crate) struct DeclaredPaths(BTreeSet<String>);

impl DeclaredPaths {
    /// Reads the Protobuf schemas, and collects their paths. Does nothing if the sink reads no
    /// fields.
    pub(crate) fn new(transform: &TransformSettings, context: &RuleContext) -> Self {
        let mut paths = Self::default();
        if context.sink_values.is_empty() {
            return paths;
        }
        for body in transform.declared_at(&[], &[], MAX_DEPTH) {
            paths.add("payload".to_owned(), body);
        }
        // If the sink writes a row for each item of an array, its paths can also begin with `item`.
        let rows = context.rows.as_ref();
        if let Some(array) = rows.and_then(|rows| rows.as_path()?.payload_steps()) {
            let first_item = [array, &[PathStep::Item(0)]].concat();
            for item in transform.declared_at(&[], &first_item, MAX_DEPTH) {
                paths.add("item".to_owned(), item);
            }
        }
        paths
    }

    /// Adds `path` and the paths of all fields below it.
    fn add(&mut self, path: String, declared: Declared) {
        if let Declared::Object(fields) = declared {
            for (name, field) in fields {
                self.add(child_path(&path, &name), field);
            }
        }
        self.0.insert(path);
    }

    /// Returns whether the report is about a declared field that no message has had yet.
    pub(crate) fn is_declared_but_unseen(&self, reading: &MatchReport) -> bool {
        reading.counts.matched == 0 && self.0.contains(&reading.target)
    }
}
