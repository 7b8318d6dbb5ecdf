//! Adds the field `pipeline` to the log lines of a pipeline of a directory.
//!
//! The names have only letters, digits and `-_.%`, so they need no escaping.

use std::fmt;

use jetsink_base::pipeline_name;
use tracing::{Event, Subscriber};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// For text. The field comes before the message, which can have several lines.
#[derive(Debug)]
pub(super) struct InText<F>(pub(super) F);

impl<'writer, F: FormatFields<'writer>> FormatFields<'writer> for InText<F> {
    fn format_fields<R: RecordFields>(
        &self,
        mut writer: Writer<'writer>,
        fields: R,
    ) -> fmt::Result {
        if let Some(name) = pipeline_name::current() {
            write!(writer, "pipeline={name} ")?;
        }
        self.0.format_fields(writer, fields)
    }
}

/// For JSON lines.
#[derive(Debug)]
pub(super) struct InJson<F>(pub(super) F);

impl<S, N, F> FormatEvent<S, N> for InJson<F>
where
    S: Subscriber + for<'span> LookupSpan<'span>,
    N: for<'writer> FormatFields<'writer> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let Some(name) = pipeline_name::current() else {
            return self.0.format_event(context, writer, event);
        };
        let mut line = String::new();
        self.0
            .format_event(context, Writer::new(&mut line), event)?;
        let fields = line.trim_end().strip_suffix('}').ok_or(fmt::Error)?;
        writeln!(writer, "{fields},\"pipeline\":\"{name}\"}}")
    }
}
