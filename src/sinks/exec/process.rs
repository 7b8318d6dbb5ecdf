//! One run of the plug-in. After any failure the process is killed: nobody knows which request its
//! next line would belong to.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use jetsink_delivery::Guarantee;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{ChildStdin, ChildStdout};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::warn;

use super::error::{PluginError, StartError};
use super::group::Group;
use super::launch::{self, Environment};
use super::protocol::{self, Response};
use super::redaction::Redaction;
use super::settings::ExecSettings;
use super::stderr::{LineBudget, StderrReader};

const MAX_LINE_BYTES: usize = 16 << 20;
/// How far apart the end of a process and the end of its output may be.
const EXIT_DELAY: Duration = Duration::from_secs(2);
/// A request that is dropped sooner says nothing about the plug-in: the daemon is stopping.
pub(super) const SLOW_RESPONSE_THRESHOLD: Duration = Duration::from_millis(500);

pub(super) struct Process {
    group: Group,
    /// `None` once it is closed.
    stdin: Option<ChildStdin>,
    stdout: Lines,
    stderr: StderrReader,
    environment: Environment,
    redaction: Redaction,
    started_at: Instant,
    start_timeout: Duration,
    /// `None` until the greeting has arrived.
    guarantee: Option<Guarantee>,
    last_batch: u64,
}

impl Process {
    pub(super) fn start(
        settings: &ExecSettings,
        budget: &Arc<LineBudget>,
    ) -> Result<Self, StartError> {
        let environment = Environment::read(settings)?;
        let redaction = environment.redaction();
        let (group, (stdin, stdout, stderr)) = launch::spawn_plugin(settings, &environment)?;
        let budget = Arc::clone(budget);
        Ok(Self {
            group,
            stdin: Some(stdin),
            stdout: Lines {
                pipe: BufReader::new(stdout),
                partial: Vec::new(),
            },
            stderr: StderrReader::start(stderr, settings.stderr, redaction.clone(), budget),
            environment,
            redaction,
            started_at: Instant::now(),
            start_timeout: settings.start_timeout,
            guarantee: None,
            last_batch: 0,
        })
    }

    /// Waits for the greeting. If the caller gives up, the next one continues the wait, so a start
    /// may take longer than a write.
    pub(super) async fn greeting(&mut self) -> Result<Guarantee, StartError> {
        if let Some(guarantee) = self.guarantee {
            return Ok(guarantee);
        }
        let line = self.stdout.next(&mut self.group);
        let line = timeout_at(self.started_at + self.start_timeout, line).await;
        let cause = match line.map(|line| protocol::parse_greeting(&line?)) {
            Ok(Ok(guarantee)) => return Ok(*self.guarantee.insert(guarantee)),
            Ok(Err(cause)) => Some(cause),
            Err(_elapsed) => None,
        };
        self.kill().await;
        let stderr = self.stderr.last_lines();
        Err(match cause {
            Some(cause) => StartError::NoGreeting { cause, stderr },
            None => StartError::Silent {
                timeout: self.start_timeout,
                stderr,
            },
        })
    }

    /// Sends a batch and waits for its response. Dropping the future kills the process, so that it
    /// cannot store the batch behind a later one.
    pub(super) async fn request(
        &mut self,
        count: usize,
        lines: &[u8],
    ) -> Result<Response, PluginError> {
        self.last_batch += 1;
        let batch = self.last_batch;
        if count > 0 {
            self.stderr.note_records();
        }
        let in_flight = InFlight {
            group: &mut self.group,
            count,
            sent_at: Some(Instant::now()),
        };
        // Both at once: a plug-in that prints while jetsink only writes would block the two.
        let exchanged = tokio::try_join!(
            async { Ok(send(self.stdin.as_mut(), batch, count, lines).await) },
            async {
                let line = self.stdout.next(in_flight.group).await?;
                protocol::parse_response(&line, batch, count, &self.redaction)
            },
        );
        in_flight.finish();
        let error = match exchanged {
            Ok((is_sent, response)) if is_sent => return Ok(response),
            Ok(_) => PluginError::Closed,
            Err(error) => error,
        };
        self.kill().await;
        Err(error)
    }

    /// Sends only the beginning of a batch and ends the input, as a daemon does that is killed.
    /// Returns whether the plug-in then reports a record as stored.
    pub(super) async fn claims_incomplete_batch(&mut self, count: usize, lines: &[u8]) -> bool {
        self.last_batch += 1;
        let batch = self.last_batch;
        send(self.stdin.take().as_mut(), batch, count, lines).await;
        let line = self.stdout.next(&mut self.group).await;
        line.is_ok_and(|line| memchr::memmem::find(&line, b"\"stored\"").is_some())
    }

    /// Finds out whether the process has ended or printed something since its last response. No
    /// record must be blamed for that.
    pub(super) fn check_idle(&mut self) -> Result<(), PluginError> {
        if self.guarantee.is_none() {
            return Ok(());
        }
        if let Some(status) = self.group.status() {
            return Err(PluginError::Ended(status));
        }
        match self.stdout.pipe.fill_buf().now_or_never() {
            None => Ok(()),
            Some(Ok([_, ..])) => Err(PluginError::Unrequested),
            Some(Ok([]) | Err(_)) => Err(PluginError::Closed),
        }
    }

    pub(super) const fn is_killed(&self) -> bool {
        self.group.is_killed()
    }

    pub(super) fn was_started_with(&self, environment: &Environment) -> bool {
        self.environment == *environment
    }

    /// Kills the process. Returns whether it has ended.
    pub(super) async fn kill(&mut self) -> bool {
        let has_ended = self.group.kill_and_wait().await;
        self.stderr.drain().await;
        has_ended
    }

    /// Ends the input of the process, and kills it if it has not exited after `grace`.
    pub(super) async fn stop(&mut self, grace: Duration) -> Result<(), PluginError> {
        self.stdin = None;
        let status = timeout(grace, self.group.wait()).await;
        self.kill().await;
        match status {
            Ok(Some(status)) if !status.success() => Err(PluginError::Ended(status)),
            Ok(_) => Ok(()),
            Err(_elapsed) => Err(PluginError::DoesNotExit(grace)),
        }
    }
}

/// Returns whether the pipe has taken everything. If not, the reader finds out why.
async fn send(stdin: Option<&mut ChildStdin>, batch: u64, count: usize, lines: &[u8]) -> bool {
    let Some(stdin) = stdin else {
        return false;
    };
    let header = protocol::header(batch, count);
    let mut request = bytes::Buf::chain(header.as_bytes(), lines);
    stdin.write_all_buf(&mut request).await.is_ok()
}

/// Kills the group if a request is dropped before its response.
struct InFlight<'a> {
    group: &'a mut Group,
    count: usize,
    /// `None` once the request is finished.
    sent_at: Option<Instant>,
}

impl InFlight<'_> {
    fn finish(mut self) {
        self.sent_at = None;
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        let Some(sent_at) = self.sent_at else {
            return;
        };
        self.group.kill();
        if sent_at.elapsed() >= SLOW_RESPONSE_THRESHOLD {
            warn!(
                records = self.count,
                "the plug-in has not responded for {:.1?}, and jetsink has killed it: it hangs, is slow, or does not flush standard output",
                sent_at.elapsed()
            );
        }
    }
}

/// The plug-in's standard output.
struct Lines {
    pipe: BufReader<ChildStdout>,
    /// The beginning of the next line. It survives a caller that gives up.
    partial: Vec<u8>,
}

impl Lines {
    /// The next line, without its line feed.
    async fn next(&mut self, group: &mut Group) -> Result<Vec<u8>, PluginError> {
        let room = (MAX_LINE_BYTES + 1).saturating_sub(self.partial.len());
        let mut limited = (&mut self.pipe).take(room as u64);
        tokio::select! {
            biased;
            _ = limited.read_until(b'\n', &mut self.partial) => {}
            // A process that has left the group can keep the pipe open after the plug-in's end.
            () = group.wait().then(|_| sleep(EXIT_DELAY)) => {}
        }
        let mut line = std::mem::take(&mut self.partial);
        if line.pop_if(|last| *last == b'\n').is_some() {
            return Ok(line);
        }
        if line.len() > MAX_LINE_BYTES {
            return Err(PluginError::LineTooLong(MAX_LINE_BYTES));
        }
        let status = timeout(EXIT_DELAY, group.wait()).await.ok().flatten();
        Err(status.map_or(PluginError::Closed, PluginError::Ended))
    }
}
