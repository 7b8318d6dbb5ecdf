//! Copies a plug-in's standard error, or all that commands print, into the log. It is always read,
//! since a full pipe would block the program.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, BufReader};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

use super::redaction::{BYTES_READ, Redaction};
use super::settings::Stderr;

const WINDOW: Duration = Duration::from_secs(60);
const LINES_PER_WINDOW: u64 = 200;
/// The reader pauses after this many bytes, so that a flood cannot take a whole core.
const BYTES_PER_PAUSE: usize = 64 << 10;
const PAUSE: Duration = Duration::from_millis(10);
/// How many of the last lines explain a failed start.
const LAST_LINES: usize = 3;
/// How long jetsink waits for the last lines of a process that has ended.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

/// Limits the lines in the log. All processes of a sink share it, so a crash loop is limited too.
#[derive(Debug, Default)]
pub(super) struct LineBudget {
    source: LineSource,
    window: Mutex<Window>,
}

/// Who prints the lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum LineSource {
    #[default]
    Plugin,
    Command,
}

impl LineSource {
    /// How the log names the program, and the pipe of the lines.
    const fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Plugin => ("plug-in", "standard error"),
            Self::Command => ("command", "output"),
        }
    }
}

#[derive(Debug, Default)]
struct Window {
    end: Option<Instant>,
    lines: u64,
}

impl LineBudget {
    pub(super) fn for_commands() -> Self {
        Self {
            source: LineSource::Command,
            ..Self::default()
        }
    }

    /// Counts a line, and returns whether it may be logged.
    fn admit(&self) -> bool {
        let now = Instant::now();
        let (program, pipe) = self.source.names();
        let mut window = self.window.lock();
        if window.end.is_none_or(|end| end <= now) {
            let dropped = window.lines.saturating_sub(LINES_PER_WINDOW);
            if dropped > 0 {
                warn!(dropped, "lines of the {program}'s {pipe} were not logged");
            }
            *window = Window {
                end: Some(now + WINDOW),
                lines: 0,
            };
        }
        window.lines += 1;
        if window.lines == LINES_PER_WINDOW + 1 {
            warn!(
                "the {program} floods its {pipe}: jetsink logs {LINES_PER_WINDOW} lines a minute and drops the rest"
            );
        }
        window.lines <= LINES_PER_WINDOW
    }
}

/// Reads one pipe.
#[derive(Debug)]
pub(super) struct StderrReader {
    task: Option<AbortOnDropHandle<()>>,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    mode: Stderr,
    /// The process has been sent a record, which it could quote from now on.
    has_records: AtomicBool,
    /// The last lines from before that.
    last_lines: Mutex<VecDeque<Vec<u8>>>,
    redaction: Redaction,
    budget: Arc<LineBudget>,
}

impl StderrReader {
    pub(super) fn start(
        pipe: impl AsyncRead + Send + Unpin + 'static,
        mode: Stderr,
        redaction: Redaction,
        budget: Arc<LineBudget>,
    ) -> Self {
        let shared = Arc::new(Shared {
            mode,
            has_records: AtomicBool::new(false),
            last_lines: Mutex::default(),
            redaction,
            budget,
        });
        let task = tokio::spawn(read(pipe, Arc::clone(&shared)));
        Self {
            task: Some(AbortOnDropHandle::new(task)),
            shared,
        }
    }

    pub(super) fn note_records(&self) {
        self.shared.has_records.store(true, Ordering::SeqCst);
    }

    /// Waits until the lines of a process that has ended are in the log.
    pub(super) async fn drain(&mut self) {
        if let Some(task) = self.task.take() {
            // A process that has left the group can keep the pipe open.
            drop(timeout(DRAIN_TIMEOUT, task).await);
        }
    }

    /// Continues to read in the background, until the last process has closed the pipe.
    pub(super) fn detach(self) {
        drop(self.task.map(AbortOnDropHandle::detach));
    }

    /// The last lines before the first record, as the end of an error message.
    pub(super) fn last_lines(&self) -> String {
        let lines = self.shared.last_lines.lock();
        if lines.is_empty() {
            return String::new();
        }
        let redact = |line: &Vec<u8>| self.shared.redaction.apply(line.trim_ascii());
        let lines: Vec<_> = lines.iter().map(redact).collect();
        format!("; its standard error ends with: {}", lines.join(" | "))
    }
}

async fn read(pipe: impl AsyncRead + Send + Unpin, shared: Arc<Shared>) {
    let mut pipe = BufReader::new(pipe);
    let mut line = Vec::new();
    let mut is_line_start = true;
    let mut bytes_since_pause = 0;
    loop {
        line.clear();
        let mut limited = (&mut pipe).take(BYTES_READ as u64);
        let Ok(bytes @ 1..) = limited.read_until(b'\n', &mut line).await else {
            return;
        };
        if is_line_start && !line.trim_ascii().is_empty() {
            shared.handle(&line);
        }
        is_line_start = line.ends_with(b"\n");
        bytes_since_pause += bytes;
        if bytes_since_pause >= BYTES_PER_PAUSE {
            bytes_since_pause = 0;
            sleep(PAUSE).await;
        }
    }
}

impl Shared {
    fn handle(&self, line: &[u8]) {
        let has_records = self.has_records.load(Ordering::SeqCst);
        if !has_records {
            let mut last_lines = self.last_lines.lock();
            if last_lines.len() == LAST_LINES {
                last_lines.pop_front();
            }
            last_lines.push_back(line.to_vec());
        }
        if (self.mode == Stderr::Log || !has_records) && self.budget.admit() {
            let (program, _) = self.budget.source.names();
            warn!("{program}: {}", self.redaction.apply(line));
        }
    }
}
