//! The admin listener: `/metrics`, `/livez`, `/readyz`, `/status` and the status page.
//!
//! It presents what [`telemetry`](crate::telemetry) collects. `listener` serves the routes,
//! `status` builds the [`Status`] and `page` renders it as HTML. `history` samples the metrics, and
//! `trends` derives warnings from the samples.

mod history;
mod listener;
mod page;
mod status;
mod trends;

pub use listener::{Admin, AdminError, serve};
pub use status::{Change, DeadLetters, Flow, Pipeline, Reason, Series, Status, Stream};
