//! Compares what the pipelines of a directory need with the limits of their servers.
//!
//! | file | what it does |
//! |---|---|
//! | `count` | counts the connections that are still to be opened, for `init` and `check` |
//! | `state` | finds the pipelines that are running, and so have their connections already |
//! | `databases` | reads the limits on connections of PostgreSQL and MySQL |
//! | `nats` | tries out the limit on connections of NATS |
//! | `consumers` | finds streams whose last consumer a pipeline would take |

pub(crate) mod consumers;
mod count;
mod databases;
pub mod nats;
mod state;

use std::time::Duration;

pub use self::count::ConnectionCount;
pub use self::state::PipelineState;

/// How many requests, or attempts to connect, are in flight at once.
const CONCURRENCY: usize = 8;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
