//! Warns, once for each pipeline, that its statements can set rows back for a redriven message.

use std::collections::BTreeSet;

use crate::dead_letter::Summary;
use crate::operations::dead_letters::session::DlqSession;
use crate::operations::replay::order_warning;

#[derive(Debug, Default)]
pub(super) struct OrderWarnings {
    /// The indices of the pipelines that have had a letter.
    checked: BTreeSet<usize>,
}

impl OrderWarnings {
    /// Call this before the message of a letter is sent.
    pub(super) fn check(&mut self, session: &DlqSession, letter: &Summary) {
        let Ok((index, pipeline)) = session.pipelines.of_letter(letter) else {
            return;
        };
        if !self.checked.insert(index) {
            return;
        }
        let command = match &pipeline.name {
            Some(name) => format!("a redrive for pipeline {name}"),
            None => "a redrive".to_owned(),
        };
        if let Some(warning) = order_warning(pipeline.settings(), &command) {
            session.reporter.warn(&warning);
        }
    }
}
