//! `jetsink dlq ui`: the console, which shows dead letters in a browser and works on them with the
//! code of the other commands.
//!
//! | file | what it does |
//! |---|---|
//! | `access` | decides who gets a response, and what the browser may do with it |
//! | `backend` | the connection and the configuration that all requests share |
//! | `params` | reads queries and forms with the parsers of the command line |
//! | `survey`, `timeline` | count the dead letters of a filter in the background |
//! | `job`, `work` | a redrive or discard: its states from preview to result, and its steps |
//! | `cause` | finds the place in a message that an error names |
//! | `pages` | one file for each page; their HTML is in `templates` |

mod access;
mod backend;
mod cause;
mod job;
mod pages;
mod params;
mod survey;
mod timeline;
mod work;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::middleware::from_fn_with_state;
use clap::Args;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, timeout, timeout_at};

use self::access::Token;
use self::backend::Backend;
use self::job::Jobs;
use self::survey::Surveys;
use super::Failure;
use super::discard::open_audit_file;
use super::session::Target;
use crate::cli::decrypt::Keys;

/// How long a stop waits for a redrive or discard to complete what is in flight.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// Signals within this time of the first count as one.
const SAME_SIGNAL: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
#[command(mut_arg("keys", Keys::with_short_name))]
pub(in crate::cli) struct Arguments {
    /// A loopback address; port 0 takes a free port
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:0", value_parser = loopback)]
    listen: SocketAddr,
    /// Append the audit lines of discards to this file; without it they go to standard error
    #[arg(long, value_name = "FILE")]
    audit_file: Option<PathBuf>,
    #[command(flatten)]
    keys: Keys,
    #[command(flatten)]
    target: Target,
}

/// What all requests share.
struct Console {
    backend: Arc<Backend>,
    surveys: Surveys,
    jobs: Jobs,
}

pub(super) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    if let Some(path) = &arguments.audit_file {
        open_audit_file(path)?;
    }
    let (backend, mut session) = Backend::open(
        &arguments.target,
        &arguments.keys,
        arguments.audit_file.clone(),
    )
    .await?;
    let cannot_listen = |error| {
        let listen = arguments.listen;
        Failure::refused(format!(
            "cannot listen on {listen}: {error}; choose another address with --listen"
        ))
    };
    let listener = TcpListener::bind(arguments.listen)
        .await
        .map_err(cannot_listen)?;
    let address = listener.local_addr().map_err(cannot_listen)?;
    let token = Arc::new(Token::random()?);
    let console = Arc::new(Console {
        backend: Arc::new(backend),
        surveys: Surveys::default(),
        jobs: Jobs::default(),
    });
    let routes = pages::routes()
        .with_state(Arc::clone(&console))
        .layer(from_fn_with_state(Arc::clone(&token), access::guard));
    let listen_for = |kind| {
        signal(kind).map_err(|error| Failure::refused(format!("cannot handle signals: {error}")))
    };
    let mut interrupt = listen_for(SignalKind::interrupt())?;
    let mut terminate = listen_for(SignalKind::terminate())?;

    session.reporter.say(&format!(
        "The console for stream {} runs until you press Ctrl-C. Anyone on this machine who has its \
         address can read, redrive and discard dead letters:\n",
        session.pages.stream()
    ));
    session
        .reporter
        .answer(&format!("http://{address}/{}/\n", token.as_str()))?;
    session.reporter.flush()?;

    tokio::select! {
        served = axum::serve(listener, routes).into_future() => served.map_err(cannot_listen)?,
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    let mut next_signal = async || {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    };
    let second_signal = async {
        // `timeout` sends its signal to the process and then to its group.
        let deadline = Instant::now() + SAME_SIGNAL;
        while timeout_at(deadline, next_signal()).await.is_ok() {}
        next_signal().await;
    };
    let is_complete = tokio::select! {
        stopped = timeout(STOP_TIMEOUT, console.jobs.stop_all()) => stopped.is_ok(),
        () = second_signal => false,
    };
    if !is_complete {
        return Err(Failure::refused(
            "stopped in the middle of a redrive or discard; jetsink dlq ls shows what is left",
        ));
    }
    session.close().await
}

fn loopback(text: &str) -> Result<SocketAddr, String> {
    let address: SocketAddr = text
        .parse()
        .map_err(|_| "write an IP address and a port, such as 127.0.0.1:8400")?;
    if address.ip().is_loopback() {
        Ok(address)
    } else {
        Err(
            "the console has no TLS, so it listens only on loopback; from another machine, \
             forward its port with ssh -L"
                .into(),
        )
    }
}
