//! A sink whose tables are checked, and that can be opened on the same connections.

use std::fmt;
use std::sync::Arc;

use jetsink_delivery::{BoxFuture, Sink};
use parking_lot::Mutex;

use crate::{DestinationCheck, OpenError};

type SinkOpening = BoxFuture<'static, Result<Arc<dyn Sink>, OpenError>>;

/// The check of a sink's tables, with its connections. Dropping it closes them.
pub struct CheckedSink {
    pub check: DestinationCheck,
    /// The mutex only makes the future `Sync`.
    opening: Mutex<SinkOpening>,
}

impl CheckedSink {
    /// `opening` owns the connections of the check, and opens the sink when it is awaited.
    pub const fn new(check: DestinationCheck, opening: SinkOpening) -> Self {
        Self {
            check,
            opening: Mutex::new(opening),
        }
    }

    /// Opens the sink. Also returns the check if that is still true, because it had no finding that
    /// opening could mend.
    pub async fn open(self) -> Result<(Arc<dyn Sink>, Option<DestinationCheck>), OpenError> {
        if let Some(outage) = self.check.outage {
            return Err(OpenError::Down(outage));
        }
        let sink = self.opening.into_inner().await?;
        Ok((sink, self.check.findings.is_empty().then_some(self.check)))
    }
}

impl fmt::Debug for CheckedSink {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.check.fmt(formatter)
    }
}
