//! Standard error for logs. If its reader stops reading, the daemon goes on.

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tracing_subscriber::fmt::MakeWriter;

use super::Counter;

/// How long a write waits for the reader, if the reader took the previous line.
const WRITE_TIMEOUT: Duration = Duration::from_millis(100);
/// Bytes that a pipe takes without blocking if it takes any.
const ATOMIC_WRITE_BYTES: usize = 4096;
/// Moves to the start of the line on a terminal, and erases the line.
pub(super) const ERASE_LINE: &str = "\r\x1b[2K";

/// Writes whole lines. A line that the reader does not take is dropped and counted.
#[derive(Debug)]
pub(super) struct LogWriter<W> {
    outlet: Arc<Mutex<Outlet<W>>>,
    left_out: Counter,
}

#[derive(Debug)]
struct Outlet<W> {
    to: W,
    /// Lines dropped since the last one that was written.
    left_out: u64,
    /// Only a part of the last line was written.
    is_torn: bool,
    /// The last line of the terminal can show a progress bar.
    erases_line: bool,
}

impl<W> Clone for LogWriter<W> {
    fn clone(&self) -> Self {
        Self {
            outlet: Arc::clone(&self.outlet),
            left_out: self.left_out.clone(),
        }
    }
}

impl<W: Write + AsFd> LogWriter<W> {
    pub(super) fn new(to: W, left_out: Counter) -> Self {
        Self {
            outlet: Arc::new(Mutex::new(Outlet {
                to,
                left_out: 0,
                is_torn: false,
                erases_line: false,
            })),
            left_out,
        }
    }

    /// For a terminal: each line replaces a progress bar, which is then drawn again below it.
    pub(super) fn erase_progress(&self) {
        self.outlet.lock().erases_line = true;
    }

    /// Writes a short text without waiting. Returns whether the reader has taken it.
    pub(super) fn draw(&self, text: &str) -> bool {
        let mut outlet = self.outlet.lock();
        outlet.is_writable(Duration::ZERO) && outlet.to.write_all(text.as_bytes()).is_ok()
    }

    /// Writes the line. Returns how many were dropped before it.
    pub(super) fn put(&self, line: &[u8]) -> io::Result<u64> {
        let mut outlet = self.outlet.lock();
        let is_written = if outlet.erases_line {
            outlet.write(&[ERASE_LINE.as_bytes(), line].concat())?
        } else {
            outlet.write(line)?
        };
        if is_written {
            return Ok(std::mem::take(&mut outlet.left_out));
        }
        outlet.left_out += 1;
        self.left_out.increment();
        Ok(0)
    }
}

impl<W: Write + AsFd> Outlet<W> {
    /// Returns whether the whole line was written.
    fn write(&mut self, line: &[u8]) -> io::Result<bool> {
        let timeout = if self.left_out == 0 {
            WRITE_TIMEOUT
        } else {
            Duration::ZERO
        };
        let end_of_torn: &[u8] = if self.is_torn { b"\n" } else { b"" };
        for (number, part) in end_of_torn
            .chunks(1)
            .chain(line.chunks(ATOMIC_WRITE_BYTES))
            .enumerate()
        {
            if !self.is_writable(timeout) {
                self.is_torn |= number > 0;
                return Ok(false);
            }
            self.to.write_all(part)?;
        }
        self.is_torn = false;
        Ok(true)
    }

    /// Whether the reader takes more. If `poll` fails, the write itself will return the error.
    fn is_writable(&self, timeout: Duration) -> bool {
        let timeout = Timespec::try_from(timeout).ok();
        poll(
            &mut [PollFd::new(&self.to, PollFlags::OUT)],
            timeout.as_ref(),
        )
        .map_or(true, |ready| ready > 0)
    }
}

impl<W: Write + AsFd> Write for LogWriter<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let left_out = self.put(line)?;
        if left_out > 0 {
            tracing::warn!(
                left_out,
                "nobody read standard error for a while, so jetsink left out log lines. This has no effect on NATS messages"
            );
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'writer, W: Write + AsFd + 'writer> MakeWriter<'writer> for LogWriter<W> {
    type Writer = Self;

    fn make_writer(&'writer self) -> Self {
        self.clone()
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, pipe};
    use tokio::time::Instant;

    use super::super::Metrics;
    use super::*;

    #[test]
    fn a_reader_that_stands_still_costs_lines_and_no_time() {
        let (mut reader, to) = pipe().unwrap();
        let left_out = Metrics::new().unwrap().log_lines_left_out;
        let mut writer = LogWriter::new(to, left_out.clone());
        let began = Instant::now();
        let line = [vec![b'x'; 9_999], vec![b'\n']].concat();
        for _ in 0..1_000 {
            writer.write_all(&line).unwrap();
        }
        assert!(
            began.elapsed() < Duration::from_secs(5),
            "{:?}",
            began.elapsed()
        );
        let missing = left_out.value();
        assert!((900..1_000).contains(&missing), "{missing}");
        let mut taken = vec![0; 64 * 1024];
        let _some = reader.read(&mut taken).unwrap();
        writer.write_all(b"on we go\n").unwrap();
        drop(writer);
        let mut rest = Vec::new();
        reader.read_to_end(&mut rest).unwrap();
        assert!(rest.ends_with(b"\non we go\n"), "a line of its own");
        assert_eq!(left_out.value(), missing);
    }

    #[test]
    fn a_reader_that_has_gone_is_an_error_and_no_wait() {
        let (reader, to) = pipe().unwrap();
        let mut writer = LogWriter::new(to, Metrics::new().unwrap().log_lines_left_out);
        drop(reader);
        assert_eq!(
            writer.write_all(b"x\n").unwrap_err().kind(),
            io::ErrorKind::BrokenPipe
        );
    }
}
