//! Takes the values out of a delete whose row `where` or `keep` excludes.
//!
//! Such a delete must pass, because its values can be made up, and the sink can have an earlier
//! version of its row. But a sink without a key would store those values.

use jetsink_message::record::{Doubt, Record};

use super::{MessageDraft, RuleRun, into_bytes};
use crate::transform::filter::WhereFilter;

impl RuleRun<'_> {
    /// Whether the decoded message is a delete with a row that the sink must not get.
    pub(super) fn is_delete_of_excluded_row(&self, record: &Record) -> bool {
        if !self.has_made_delete() || self.context.key_of_deletes.is_none() {
            return false;
        }
        // By default, PostgreSQL sends the key and no row. A single real value must be that key.
        let doubt = self
            .change
            .as_ref()
            .and_then(|change| change.doubt.as_ref());
        let is_only_key = matches!(doubt, Some(Doubt::Identity(fields)) if fields.len() <= 1);
        let filter = self.context.filter.iter().map(WhereFilter::condition);
        let mut conditions = filter.chain(&self.rule.settings.keep);
        !is_only_key && conditions.any(|condition| !condition.holds(record).unwrap_or(false))
    }

    /// Replaces the body, or its `edited` form, by the fields that tell the sink where the delete goes.
    pub(super) fn keep_only_key(&mut self, draft: &mut MessageDraft<'_>, edited: Option<&str>) {
        let row = edited.or_else(|| draft.record.json());
        let fields = self.context.key_of_deletes.as_ref().zip(row);
        let key = fields.and_then(|(fields, row)| fields.apply(row).ok());
        let key = key.unwrap_or_else(|| "{}".to_owned());
        self.trace.note("delete", "of an excluded row", &key);
        draft.replace_body(into_bytes(key));
    }
}
