//! Why an SQL sink cannot use its database or its table.
//!
//! The steps that connect and prepare a table return an [`SqlFailure`], which becomes a plain
//! [`Fault`] wherever the cause does not matter.

use jetsink_diagnostics::{Detail, KnownCause};
use jetsink_disposition::Fault;

use super::catalog::ExistingTable;
use crate::{OpenError, Outage, ReadBackError};

/// What keeps an SQL sink from opening.
#[derive(Clone, Debug)]
pub enum SqlFailureCause {
    /// The server refuses the user or the password.
    Login,
    /// jetsink cannot read the password or the URL, or has no password for a server that wants one.
    MissingSecret,
    MissingDatabase,
    /// The catalog shows that jetsink cannot write to the table, which is given unless it is absent
    /// or hidden from the user.
    TableShape(Option<Box<ExistingTable>>),
    /// The server or a pooler admits no further connection.
    ConnectionLimit,
    /// The server refuses a statement, because the user lacks a privilege.
    Privilege,
    /// Any other failure, such as a database that does not respond. It counts as an outage.
    Unclassified,
}

/// A fault of an SQL sink, with its cause.
#[derive(Debug)]
pub struct SqlFailure {
    pub cause: SqlFailureCause,
    pub fault: Fault,
}

impl From<SqlFailure> for OpenError {
    fn from(failure: SqlFailure) -> Self {
        Self::Down(Outage {
            detail: Detail::from(&failure.fault),
            cause: Some(failure.cause),
        })
    }
}

impl SqlFailure {
    /// The sink is down for this cause.
    pub fn new(cause: SqlFailureCause, detail: impl Into<Detail>) -> Self {
        let mut detail = detail.into();
        if matches!(cause, SqlFailureCause::ConnectionLimit) {
            detail = Detail::new(detail.as_str(), KnownCause::DatabaseConnectionLimit);
        }
        Self {
            cause,
            fault: Fault::sink_down(detail),
        }
    }

    /// The text for logs.
    pub fn detail(&self) -> &str {
        self.fault.detail()
    }

    pub const fn is_connection_limit(&self) -> bool {
        matches!(self.cause, SqlFailureCause::ConnectionLimit)
    }
}

impl From<Fault> for SqlFailure {
    fn from(fault: Fault) -> Self {
        Self {
            cause: SqlFailureCause::Unclassified,
            fault,
        }
    }
}

impl From<SqlFailure> for Fault {
    fn from(failure: SqlFailure) -> Self {
        failure.fault
    }
}

impl From<SqlFailure> for ReadBackError {
    fn from(failure: SqlFailure) -> Self {
        failure.fault.into()
    }
}
