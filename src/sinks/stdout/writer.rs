//! One write to standard output: follows the printer, and reports the lines that it hands over.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use jetsink_delivery::BoxFuture;
use jetsink_diagnostics::{Detail, KnownCause};
use jetsink_disposition::backpressure::Pacing;
use jetsink_disposition::{Destination, Fault, Refusal};
use jetsink_message::record::{Record, RecordEncoder};
use jetsink_sinks_kit::driver::{Call, Grouping, Writer};
use tokio::time::{Instant, timeout};

use super::StdoutSink;
use super::lines::Lines;
use super::printer::Progress;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// The sink with the time limits of one write.
pub(super) struct LineWriter<'a> {
    pub(super) sink: &'a StdoutSink,
    pub(super) pacing: &'a Pacing,
}

impl LineWriter<'_> {
    /// A slow reader gets lines for one time slice. The rest is deferred, so that what it has read
    /// is acknowledged, and a stop finds the pipe empty.
    async fn print(&self, lines: Lines, call: &Call<'_>) -> Result<(), Fault> {
        self.sink.check_not_stalled()?;
        let progress = Arc::new(Progress::default());
        let _stops_printer = progress.stop.clone().drop_guard();
        let shared = Arc::clone(&progress);
        let printing = self
            .sink
            .with_printer(move |printer| printer.print(lines, &shared));
        let mut printing = pin!(printing);

        let began = Instant::now();
        let has_used = |slices: u32| {
            let slice = self.pacing.slice;
            slice.is_some_and(|slice| began.elapsed() >= slice * slices)
        };
        // This comes before the driver's timeout, whose unclear fault could count against a message.
        let stall_timeout = self.pacing.request_timeout.mul_f32(0.9);
        let (mut reported, mut reported_at) = (0, began);
        loop {
            let ended = timeout(PROGRESS_INTERVAL, &mut printing).await.ok();
            let count = progress.handed_over();
            if let Some(ended) = ended {
                let (mut printer, result) = ended?;
                printer.note_reported(count);
                if count == call.positions().len() {
                    return Ok(());
                }
                (reported..count).for_each(|position| call.report(position, Ok(())));
                return Err(result.map_or_else(|error| fault(&error), |()| Fault::Deferred));
            }
            if count > reported {
                (reported..count).for_each(|position| call.report(position, Ok(())));
                (reported, reported_at) = (count, Instant::now());
            }
            if has_used(1) {
                progress.stop.cancel();
            }
            // The last piece takes long, and the lines before it must not wait for that.
            if has_used(2) && reported > 0 {
                return Err(Fault::Deferred);
            }
            if reported_at.elapsed() >= stall_timeout {
                return Err(self.sink.note_stall());
            }
        }
    }
}

pub(super) fn fault(error: &io::Error) -> Fault {
    let kind = error.kind();
    if kind == io::ErrorKind::BrokenPipe {
        Fault::sink_down("standard output is closed: its reader has gone")
    } else if matches!(
        kind,
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    ) {
        let text = format!("cannot write to standard output: {error}");
        Fault::sink_down(Detail::new(text, KnownCause::DiskFull))
    } else {
        Fault::transient(format!("cannot write to standard output: {error}"))
    }
}

impl Writer for LineWriter<'_> {
    type Request = (RecordEncoder, Lines);

    fn grouping(&self) -> Grouping {
        Grouping::Batch
    }

    fn begin(&self, _messages: &[&Record]) -> Self::Request {
        let settings = &self.sink.settings;
        let encoder = settings.encoder();
        (encoder, Lines::default())
    }

    fn encode(
        &self,
        (encoder, lines): &mut Self::Request,
        record: &Record,
    ) -> Result<Destination, Refusal> {
        encoder.write_record(record, &mut lines.bytes)?;
        lines.end_line(record.identity());
        Ok(Destination::default())
    }

    fn store<'a>(
        &'a self,
        (_, lines): &'a mut Self::Request,
        call: &'a Call<'a>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(self.print(std::mem::take(lines), call))
    }
}
