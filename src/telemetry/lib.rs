//! Logs, metrics and health: what others can learn about this daemon. Nothing here has a payload, a header value or a secret, and
//! metric labels come only from closed sets and from names in the configuration.
//!
//! | file | what it does |
//! |---|---|
//! | `metrics.rs`, `labels.rs`, `measures.rs` | declare every metric; their labels; counters, gauges and histograms |
//! | `health.rs` | holds readiness and warnings |
//! | `logs.rs`, `log_writer.rs` | set up the log and its filter; write lines without blocking |
//! | `terminal/` | shows a person the progress in place of the log |
//! | `spans.rs` | hands the spans of messages to the export of traces |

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
mod version;

pub use health::Health;
pub use labels::{
    AdvisoryOutcome, BatchEnd, Pause, PublishFailure, PullStatus, Reload, StreamLimit,
};
pub use measures::Counter;
pub use measures::Label;
pub use metrics::{Metrics, MetricsError};
pub use partition::Assignment;
pub use partition::{Holder, Role};
pub use settings::{AdminSettings, LogFormat, LoggingSettings};
pub use spans::{EndedSpan, Span, SpanEnd, Spans};
pub use terminal::TerminalView;
pub use totals::MessageTotals;
pub use version::{set_commit, version};
