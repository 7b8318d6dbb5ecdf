//! The paths of the sink that a Protobuf schema confirms. Such a path is no mistake, even if no
//! message has had its optional field yet.

use std::collections::BTreeSet;

use super::counter::MatchReport;
use super::settings::RuleContext;
use crate::message::proposal::declared::Declared;
use crate::message::record::{PathStep, child_path};
use crate::stages::transform::TransformSettings;

/// As deep as the columns that jetsink proposes. A schema can be recursive.
const MAX_DEPTH: usize = 3;

/// The paths of the declared fields that reach the sink.
#[derive(Debug, Default)]
pub(crate) struct DeclaredPaths(BTreeSet<String>);

impl DeclaredPaths {
    /// Reads the Protobuf schemas.
    pub(crate) fn new(transform: &TransformSettings, context: &RuleContext) -> Self {
        let mut paths = Self::default();
        if context.sink_values.is_empty() {
            return paths;
        }
        for body in transform.declared_at(&[], &[], MAX_DEPTH) {
            paths.add("payload".to_owned(), body);
        }
        let rows = context.rows.as_ref();
        if let Some(array) = rows.and_then(|rows| rows.as_path()?.payload_steps()) {
            let first_item = [array, &[PathStep::Item(0)]].concat();
            for item in transform.declared_at(&[], &first_item, MAX_DEPTH) {
                paths.add("item".to_owned(), item);
            }
        }
        paths
    }

    fn add(&mut self, path: String, declared: Declared) {
        if let Declared::Object(fields) = declared {
            for (name, field) in fields {
                self.add(child_path(&path, &name), field);
            }
        }
        self.0.insert(path);
    }

    /// Whether the reading is that of a declared field which no message has had yet.
    pub(crate) fn is_declared_but_unseen(&self, reading: &MatchReport) -> bool {
        reading.counts.matched == 0 && self.0.contains(&reading.target)
    }
}
