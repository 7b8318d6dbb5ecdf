//! Raises and clears one reason why the pipeline is not ready.

use std::sync::Arc;

use jetsink_diagnostics::NotReady;

use super::connect::{Connection, Observer};

/// Reports a reason to the observer. Clearing costs nothing while it is not raised.
#[derive(Debug)]
pub(crate) struct Alarm {
    observer: Arc<dyn Observer>,
    reason: NotReady,
    pub(crate) is_raised: bool,
}

impl Alarm {
    pub(crate) fn new(connection: &Connection, reason: NotReady) -> Self {
        Self {
            observer: Arc::clone(&connection.observer),
            reason,
            is_raised: false,
        }
    }

    pub(crate) fn raise(&mut self, detail: &str) {
        self.is_raised = true;
        self.observer.readiness(self.reason, Some(detail.into()));
    }

    pub(crate) fn clear(&mut self) {
        if std::mem::take(&mut self.is_raised) {
            self.observer.readiness(self.reason, None);
        }
    }
}
