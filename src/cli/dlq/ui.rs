//! `jetsink dlq ui`: runs the console until a signal ends it.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use futures_util::future::try_join_all;
use jetsink_console::{Options, Server};
use jetsink_operations::dead_letters::discard::open_audit_file;
use jetsink_operations::redrive::longest_write_timeout;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, timeout, timeout_at};

use super::target::Target;
use super::{Failure, Terminal, close};
use crate::decrypt::Keys;
use crate::interrupt::SAME_SIGNAL_WINDOW;
use crate::output::try_to_stderr;

/// How long a stop waits for a redrive or discard, beyond the timeout of the writes in flight.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Args)]
#[command(mut_arg("keys", Keys::with_short_name))]
pub(crate) struct Arguments {
    /// A loopback address; port 0 takes a free port
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:0", value_parser = loopback)]
    listen: SocketAddr,
    /// Append the audit lines of discards to this file; by default they go to standard error
    #[arg(long, value_name = "FILE")]
    audit_file: Option<PathBuf>,
    #[command(flatten)]
    keys: Keys,
    #[command(flatten)]
    target: Target,
}

/// Why the console cannot listen on an address.
#[derive(Debug, thiserror::Error)]
enum AddressError {
    #[error("write an IP address and a port, such as 127.0.0.1:8400")]
    Malformed,
    #[error(
        "the console has no TLS, so it listens only on loopback; from another machine, forward its port with ssh -L"
    )]
    NotLoopback,
}

pub(super) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    // Each stream has its own console, which needs its own port.
    if arguments.listen.port() != 0 {
        return Box::pin(run_on(arguments, arguments.target.clone())).await;
    }
    let targets = arguments.target.per_stream().await?;
    let runs = targets.into_iter().map(|target| run_on(arguments, target));
    try_join_all(runs).await.map(drop)
}

async fn run_on(arguments: &Arguments, target: Target) -> Result<(), Failure> {
    if let Some(path) = &arguments.audit_file {
        open_audit_file(path)?;
    }
    let terminal = Terminal::shared();
    let session = target.open_with_keys(&terminal, &arguments.keys).await?;
    let options = Options {
        listen: arguments.listen,
        audit_file: arguments.audit_file.clone(),
        log: try_to_stderr,
    };
    let server = Server::bind(&session, options).await?;
    let listen_for = |kind| {
        signal(kind).map_err(|error| Failure::refused(format!("cannot handle signals: {error}")))
    };
    let mut interrupt = listen_for(SignalKind::interrupt())?;
    let mut terminate = listen_for(SignalKind::terminate())?;

    session.reporter.say(&format!(
        "The console for stream {} runs until you press Ctrl-C. Anyone on this machine who has its \
         address can read, redrive and discard dead letters:",
        session.pages.stream()
    ));
    terminal.print(&format!("{}\n", server.url()))?;
    terminal.flush()?;

    let mut next_signal = async || {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    };
    let jobs = server.serve_until(next_signal()).await?;
    let second_signal = async {
        // `timeout` sends its signal to the process and then to its group.
        let deadline = Instant::now() + SAME_SIGNAL_WINDOW;
        while timeout_at(deadline, next_signal()).await.is_ok() {}
        next_signal().await;
    };
    let stop_timeout = longest_write_timeout(&session.pipelines) + STOP_TIMEOUT;
    let is_complete = tokio::select! {
        stopped = timeout(stop_timeout, jobs.stop()) => stopped.is_ok(),
        () = second_signal => false,
    };
    if !is_complete {
        return Err(Failure::refused(
            "stopped in the middle of a redrive or discard; jetsink dlq ls shows what is left",
        ));
    }
    close(session).await;
    Ok(())
}

fn loopback(text: &str) -> Result<SocketAddr, AddressError> {
    let address: SocketAddr = text.parse().map_err(|_| AddressError::Malformed)?;
    if !address.ip().is_loopback() {
        return Err(AddressError::NotLoopback);
    }
    Ok(address)
}
