//! Why a call to the catalog failed.

use std::time::Duration;

use jetsink_diagnostics::Detail;
use jetsink_disposition::Fault;

use crate::storage::StorageError;

/// The class of a failure, with its cause and remedy. No text contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CatalogError {
    /// Another writer was faster.
    #[error("{0}")]
    Conflict(String),
    /// The catalog failed, or its response did not arrive.
    #[error("{0}")]
    Unknown(Detail),
    /// The catalog is busy.
    #[error("{detail}")]
    Throttled {
        detail: Detail,
        retry_after: Option<Duration>,
    },
    /// The catalog finds the request invalid. Some catalogs also report a conflict in this way.
    #[error("{0}")]
    Rejected(String),
    /// The catalog cannot be reached, or does not let jetsink use the table.
    #[error("{0}")]
    Down(Detail),
}

impl CatalogError {
    /// No message is to blame for the catalog, so the sink is either busy or down.
    pub(crate) fn into_fault(self) -> Fault {
        match self {
            Self::Conflict(detail) => Fault::throttled(detail),
            Self::Throttled {
                detail,
                retry_after,
            } => Fault::Throttled {
                detail,
                retry_after,
            },
            Self::Rejected(detail) => Fault::sink_down(detail),
            Self::Unknown(detail) | Self::Down(detail) => Fault::sink_down(detail),
        }
    }
}

impl From<Fault> for CatalogError {
    fn from(fault: Fault) -> Self {
        let detail = Detail::from(&fault);
        if fault.is_throttling() {
            let retry_after = fault.retry_after();
            return Self::Throttled {
                detail,
                retry_after,
            };
        }
        Self::Down(detail)
    }
}

impl From<StorageError> for CatalogError {
    fn from(error: StorageError) -> Self {
        error.into_fault().into()
    }
}
