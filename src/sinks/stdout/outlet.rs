//! Standard output as a stream of bytes, which knows how many of them it has handed over. All
//! functions block.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileTypeExt as _;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{ioctl_fionread, retry_on_intr};

/// No event tells that a pipe is empty, so jetsink looks again and again, with growing pauses.
const SHORTEST_PAUSE: Duration = Duration::from_micros(20);
const LONGEST_PAUSE: Duration = Duration::from_millis(20);

/// What standard output leads to, which decides when a byte is handed over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// When the reader has read it.
    Pipe,
    /// When it is synced.
    File,
    /// When it is written: the writer of a socket or a terminal cannot portably see what is read.
    Other,
}

pub(super) struct Outlet {
    file: File,
    kind: Kind,
    /// The bytes that are handed over, or still can be.
    written: u64,
    handed_over: u64,
    /// Whether a write has failed within a line.
    has_torn_line: bool,
}

impl Outlet {
    pub(super) fn new(file: File) -> io::Result<Self> {
        let file_type = file.metadata()?.file_type();
        let kind = if file_type.is_fifo() {
            Kind::Pipe
        } else if file_type.is_file() {
            Kind::File
        } else {
            Kind::Other
        };
        Ok(Self {
            file,
            kind,
            written: 0,
            handed_over: 0,
            has_torn_line: false,
        })
    }

    pub(super) fn has_reader(&self) -> bool {
        self.kind != Kind::File
    }

    pub(super) const fn written(&self) -> u64 {
        self.written
    }

    pub(super) const fn handed_over(&self) -> u64 {
        self.handed_over
    }

    /// Writes whole lines. After a failure, [`written`](Self::written) tells how far it came.
    pub(super) fn write(&mut self, mut lines: &[u8]) -> io::Result<()> {
        while !lines.is_empty() {
            match self.file.write(lines) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => {
                    let (sent, rest) = lines.split_at(count);
                    self.written += count as u64;
                    self.has_torn_line = !sent.ends_with(b"\n");
                    lines = rest;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // The program that started jetsink can have made the descriptor non-blocking.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.poll(PollFlags::OUT, None)?;
                }
                Err(error) => return Err(error),
            }
        }
        self.look()
    }

    /// Waits until all written bytes are handed over.
    pub(super) fn drain(&mut self) -> io::Result<()> {
        if self.handed_over == self.written {
            return Ok(());
        }
        match self.kind {
            Kind::Pipe => self.wait_for_reader(),
            Kind::File => self.sync(),
            Kind::Other => self.look(),
        }
    }

    /// Finishes what a failed write has left, so that the next byte begins a line.
    pub(super) fn recover(&mut self) -> io::Result<()> {
        if self.has_torn_line {
            self.write(b"\n")?;
        }
        self.drain()
    }

    /// Fails if the reader of a pipe has gone.
    pub(super) fn check_reader(&self) -> io::Result<()> {
        if self.kind == Kind::Pipe && self.loses_reader_within(Duration::ZERO)? {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        Ok(())
    }

    /// Notes what is handed over by now, without waiting.
    fn look(&mut self) -> io::Result<()> {
        let pending = match self.kind {
            // This includes the bytes of other writers, which can only delay an acknowledgement.
            Kind::Pipe => ioctl_fionread(&self.file)?,
            Kind::File => return Ok(()),
            Kind::Other => 0,
        };
        self.handed_over = self.handed_over.max(self.written.saturating_sub(pending));
        Ok(())
    }

    fn wait_for_reader(&mut self) -> io::Result<()> {
        let mut waited = Duration::ZERO;
        loop {
            let pause = (waited / 4).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
            let has_gone = self.loses_reader_within(pause)?;
            // A reader can read everything just before it exits.
            self.look()?;
            if self.handed_over == self.written {
                return Ok(());
            }
            if has_gone {
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            waited += pause;
        }
    }

    fn sync(&mut self) -> io::Result<()> {
        match self.file.sync_data() {
            // `InvalidInput`: the file system has no sync.
            Err(error) if error.kind() != io::ErrorKind::InvalidInput => {
                // The system may have dropped these bytes, and a second sync would not say so.
                self.written = self.handed_over;
                Err(error)
            }
            Ok(()) | Err(_) => {
                self.handed_over = self.written;
                Ok(())
            }
        }
    }

    fn loses_reader_within(&self, time: Duration) -> io::Result<bool> {
        let events = self.poll(PollFlags::empty(), Some(time))?;
        Ok(events.intersects(PollFlags::ERR | PollFlags::HUP))
    }

    fn poll(&self, events: PollFlags, timeout: Option<Duration>) -> io::Result<PollFlags> {
        let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
        let mut watched = [PollFd::new(&self.file, events)];
        retry_on_intr(|| poll(&mut watched, timeout.as_ref()))?;
        Ok(watched[0].revents())
    }
}
