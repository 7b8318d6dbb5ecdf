//! Logs, metrics and health: what others can learn about this daemon. Nothing here has a payload, a header value or a secret, and
//! metric labels come only from closed sets and from names in the configuration.

mod build;
mod health;
mod labels;
mod log_writer;
pub mod logs;
mod measures;
mod metrics;
mod partition;
mod pipeline_field;
mod settings;
mod spans;
mod terminal;
mod totals;

pub use build::VERSION;
pub use health::Health;
pub use labels::{
    AdvisoryOutcome, BatchEnd, Pause, PublishFailure, PullStatus, Reload, StreamLimit,
};
pub use measures::Counter;
#[cfg(feature = "testing")]
pub use measures::Label;
pub use metrics::{Metrics, MetricsError};
pub(crate) use partition::Assignment;
pub use partition::{Holder, Role};
pub use settings::{AdminSettings, LogFormat, LoggingSettings};
pub use spans::{EndedSpan, Span, SpanEnd, Spans};
pub(crate) use terminal::TerminalView;
pub(crate) use totals::MessageTotals;
