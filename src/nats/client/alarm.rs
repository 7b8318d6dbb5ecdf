//! Raises and clears one reason why the pipeline is not ready.

use std::sync::Arc;

use super::connect::{Connection, Observer};
use crate::diagnostics::NotReady;

/// Reports a reason to the observer. Clearing costs nothing while it is not raised.
#[derive(Debug)]
pub(in crate::nats) struct Alarm {
    observer: Arc<dyn Observer>,
    reason: NotReady,
    pub(in crate::nats) is_raised: bool,
}

impl Alarm {
    pub(in crate::nats) fn new(connection: &Connection, reason: NotReady) -> Self {
        Self {
            observer: Arc::clone(&connection.observer),
            reason,
            is_raised: false,
        }
    }

    pub(in crate::nats) fn raise(&mut self, detail: &str) {
        self.is_raised = true;
        self.observer.readiness(self.reason, Some(detail.into()));
    }

    pub(in crate::nats) fn clear(&mut self) {
        if std::mem::take(&mut self.is_raised) {
            self.observer.readiness(self.reason, None);
        }
    }
}
