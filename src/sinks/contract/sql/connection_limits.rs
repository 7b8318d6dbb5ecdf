//! How many connections a database server allows, for `jetsink init` and `jetsink check`.

use std::fmt;
use std::sync::Arc;

use super::sql_failure::SqlFailure;
use crate::base::value::Url;
use crate::delivery::BoxFuture;

/// A database server, as one user of one database sees it.
pub(crate) trait LimitedServer: Send + Sync + fmt::Debug {
    /// Sinks with equal URLs have the same limits. `None` if the URL cannot be read, or the
    /// database has no such limits.
    fn url(&self) -> Option<Url>;

    /// Reads the limits over a connection of its own, within a deadline.
    fn limits(&self) -> BoxFuture<'_, Result<ServerLimits, SqlFailure>>;
}

/// The connections that a running sink holds.
#[derive(Clone, Debug)]
pub(crate) struct SinkConnections {
    pub(crate) server: Arc<dyn LimitedServer>,
    pub(crate) count: usize,
}

pub(crate) enum ServerLimits {
    /// The sink connects to a pooler, so the server's limits do not apply to it.
    Pooled,
    Direct(Vec<ConnectionLimit>),
}

pub(crate) struct ConnectionLimit {
    /// Identifies the server, which can have several addresses.
    pub(crate) server_id: String,
    /// The setting, such as `CONNECTION LIMIT of role sink`.
    pub(crate) name: String,
    pub(crate) allowed: usize,
    /// Without the connection that has read the limit.
    pub(crate) used: usize,
}
