//! How many connections a database server allows, for `jetsink init` and `jetsink check`.

use std::fmt;
use std::sync::Arc;

use jetsink_base::value::Url;
use jetsink_delivery::BoxFuture;

use crate::sql::failure::SqlFailure;

/// A database server, as one user of one database sees it.
pub trait LimitedServer: Send + Sync + fmt::Debug {
    /// Sinks with equal URLs have the same limits. `None` if the URL cannot be read, or the
    /// database has no such limits.
    fn url(&self) -> Option<Url>;

    /// Reads the limits over a connection of its own, within a deadline.
    fn limits(&self) -> BoxFuture<'_, Result<ServerLimits, SqlFailure>>;
}

/// The connections that a running sink holds.
#[derive(Clone, Debug)]
pub struct SinkConnections {
    pub server: Arc<dyn LimitedServer>,
    pub count: usize,
}

pub enum ServerLimits {
    /// The sink connects to a pooler, so the server's limits do not apply to it.
    Pooled,
    Direct(Vec<ConnectionLimit>),
}

pub struct ConnectionLimit {
    /// Identifies the server, which can have several addresses.
    pub server_id: String,
    /// The setting, such as `CONNECTION LIMIT of role sink`.
    pub name: String,
    pub allowed: usize,
    /// Without the connection that has read the limit.
    pub used: usize,
}
