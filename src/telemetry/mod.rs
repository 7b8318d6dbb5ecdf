//! Logs, metrics and health: what others can learn about this daemon. Nothing here has a payload, a header value or a secret, and
//! metric labels come only from closed sets.

pub mod admin;
mod build;
mod health;
mod history;
mod labels;
mod log_writer;
pub mod logs;
mod measures;
mod metrics;
mod page;
mod settings;
mod spans;
mod status;
mod warning;

pub use build::VERSION;
pub use health::{Health, NotReady};
pub use labels::{
    AdvisoryOutcome, BatchEnd, Pause, PublishFailure, PullStatus, Reload, StreamLimit,
};
pub use measures::{
    Counter, CounterBy, DurationHistogram, Gauge, GaugeBy, Label, SecondsBy, SizeHistogram,
};
pub use metrics::{Metrics, MetricsError};
pub use settings::{AdminSettings, LogFormat, LoggingSettings};
pub use spans::{EndedSpan, Span, SpanEnd, Spans};
pub use status::{Change, DeadLetters, Flow, Pipeline, Reason, Series, Status, Stream};
pub use warning::Warning;
