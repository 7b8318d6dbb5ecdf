//! The admin listener: `/metrics`, `/livez`, `/readyz`, `/status` and the status page.
//!
//! It presents what [`telemetry`](crate::telemetry) collects. `listener` serves the routes,
//! `status` builds the [`Status`] and `page` renders it as HTML. `history` samples the metrics, and
//! `trends` derives warnings from the samples. `folder_routes` and `folder_status` show a folder of
//! pipelines.

mod folder_routes;
mod folder_status;
mod history;
mod listener;
mod page;
mod status;
mod trends;

pub(crate) use folder_routes::{Pipelines, serve_folder};
pub use folder_status::FolderStatus;
pub use listener::{Admin, AdminError, serve};
pub use status::{Change, DeadLetters, Flow, Pipeline, Reason, Series, Status, Stream};
