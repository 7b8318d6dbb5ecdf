//! The admin listener: `/metrics`, `/livez`, `/readyz`, `/status` and the status page.
//!
//! It presents what [`telemetry`](jetsink_telemetry) collects. `listener` serves the routes, behind
//! the check of `hosts`, and `status` builds the [`Status`], with `counts`. `history` samples the
//! metrics, and `trends` derives warnings from the samples. `directory_routes` and
//! `directory_status` show a directory of pipelines, `partition_routes` and `partition_status` the
//! partitions. `page` renders HTML; it shares `wording` and `human` with the commands `status` and
//! `top`.

mod counts;
mod description;
mod directory_routes;
mod directory_status;
mod history;
mod hosts;
pub mod human;
mod listener;
mod page;
mod partition_routes;
mod partition_status;
mod status;
mod trends;
mod wording;

pub use description::PipelineDescription;
pub use directory_routes::{Pipelines, serve_directory};
pub use directory_status::FolderStatus;
pub use listener::{Admin, AdminError, serve_pipeline};
pub use partition_routes::serve_partitions;
pub use partition_status::{Fleet, PartitionedStatus};
pub use status::{Pipeline, Reason, Status};
pub use wording::Tone;

/// The colours and fonts of the status page, which the console shares.
pub const THEME: &str = include_str!("theme.css");
