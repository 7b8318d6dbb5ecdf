//! The stdout sink: one line for each record, for pipes and tests by hand.
//!
//! A record counts as stored when its line is *handed over*: read from a pipe, synced in a file, or
//! written to anything else. jetsink cannot know what a reader then does with it.
//!
//! `writer` reports the results of a write, `printer` paces its `lines`, and `outlet` makes the
//! system calls.

mod lines;
mod outlet;
mod printer;
mod settings;
mod shorthand;
#[cfg(test)]
mod tests;
mod writer;

use std::fs::File;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fmt, io};

use jetsink_delivery::{BoxFuture, Guarantee, Sink, SinkProfile, Turn, WriteBatch, WriteReport};
use jetsink_disposition::Fault;
use jetsink_sinks_kit::driver;
use tokio::sync::{Mutex, OwnedMutexGuard};

use self::outlet::Outlet;
use self::printer::Printer;
use self::writer::{LineWriter, fault};
pub use settings::StdoutSettings;

const STALLED: &str = "standard output takes no lines: its reader does not read, or its disk hangs";

/// Writes lines to standard output.
pub(crate) struct StdoutSink {
    settings: StdoutSettings,
    printer: Arc<Mutex<Printer>>,
    /// Whether a write has given up waiting for the printer, and nobody has got the printer since.
    is_stalled: AtomicBool,
}

impl StdoutSink {
    /// A sink on the standard output of this process. It does not use the buffer of the standard
    /// library, which could write old bytes after a failure.
    ///
    /// # Errors
    /// Standard output is closed, or there are too many open files.
    pub(crate) fn new(settings: StdoutSettings) -> io::Result<Self> {
        let output = io::stdout().as_fd().try_clone_to_owned()?;
        Self::with_output(settings, File::from(output))
    }

    fn with_output(settings: StdoutSettings, output: File) -> io::Result<Self> {
        Ok(Self {
            settings,
            printer: Arc::new(Mutex::new(Printer::new(Outlet::new(output)?))),
            is_stalled: AtomicBool::new(false),
        })
    }

    /// Runs `work` on the blocking pool, since a reader that does not read would block a thread of
    /// the runtime. If the caller stops waiting, `work` keeps the printer until it ends.
    async fn with_printer(
        &self,
        work: impl FnOnce(&mut Printer) -> io::Result<()> + Send + 'static,
    ) -> Result<(OwnedMutexGuard<Printer>, io::Result<()>), Fault> {
        let mut printer = Arc::clone(&self.printer).lock_owned().await;
        self.is_stalled.store(false, Ordering::Relaxed);
        let working = tokio::task::spawn_blocking(move || {
            let result = work(&mut printer);
            (printer, result)
        });
        working
            .await
            .map_err(|_| Fault::transient("the write thread ended without a result"))
    }

    fn note_stall(&self) -> Fault {
        self.is_stalled.store(true, Ordering::Relaxed);
        Fault::sink_down(STALLED)
    }

    /// A batch that waited for a stalled printer would overtake the rest of the batch that gave up.
    fn check_not_stalled(&self) -> Result<(), Fault> {
        if self.is_stalled.load(Ordering::Relaxed) && self.printer.try_lock().is_err() {
            return Err(Fault::sink_down(STALLED));
        }
        Ok(())
    }
}

impl Sink for StdoutSink {
    fn profile(&self) -> SinkProfile {
        SinkProfile::new("stdout", Guarantee::AtLeastOnce)
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        Box::pin(async move {
            let pacing = batch.pacing();
            driver::write(&LineWriter { sink: self, pacing }, batch, turn).await
        })
    }

    /// Waits for a stalled reader, so that writing continues as soon as it reads again.
    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            let probe = |printer: &mut Printer| {
                printer.outlet.check_reader()?;
                printer.outlet.recover()
            };
            let (_, result) = self.with_printer(probe).await?;
            result.map_err(|error| fault(&error))
        })
    }

    fn close(&self, _deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            let closed = self.with_printer(|printer| printer.outlet.recover());
            match closed.await?.1 {
                Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(fault(&error)),
                // Without a reader, there is nothing to finish.
                Ok(()) | Err(_) => Ok(()),
            }
        })
    }
}

impl fmt::Debug for StdoutSink {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("StdoutSink")
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}
