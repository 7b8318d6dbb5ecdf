//! The console of `jetsink dlq ui`, which shows dead letters in a browser and works on them with
//! `operations::dead_letters`.
//!
//! | file | what it does |
//! |---|---|
//! | `access` | decides who gets a response, and what the browser may do with it |
//! | `backend` | the connection and the configuration that all requests share |
//! | `params` | reads queries and forms |
//! | `survey`, `timeline` | count the dead letters of a filter in the background |
//! | `job`, `work` | a redrive or discard: its states from preview to result, and its steps |
//! | `transcript` | keeps the progress and the notes of an operation for its page |
//! | `mark` | finds the bytes of a message that its error is about |
//! | `pages` | one file for each page; their HTML is in `templates` |

mod access;
mod backend;
mod job;
mod mark;
mod pages;
mod params;
mod survey;
mod timeline;
mod transcript;
mod work;

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use axum::middleware::from_fn_with_state;
use jetsink_operations::dead_letters::DlqError;
use jetsink_operations::dead_letters::session::DlqSession;
use tokio::net::TcpListener;

use self::access::Token;
use self::backend::Backend;
use self::job::Jobs;
use self::survey::Surveys;

/// Writes whole lines.
type Log = fn(&str) -> std::io::Result<()>;

/// How the console runs.
pub struct Options {
    /// A loopback address.
    pub listen: SocketAddr,
    pub audit_file: Option<PathBuf>,

    /// Takes the lines that must outlast a page: results, and audit lines without a file.
    pub log: Log,
}

/// What all requests share.
struct Console {
    backend: Arc<Backend>,
    surveys: Surveys,
    jobs: Jobs,
}

/// A console that has its port, and does not respond yet.
pub struct Server {
    listener: TcpListener,
    address: SocketAddr,
    token: Arc<Token>,
    console: Arc<Console>,
}

/// The work that goes on after the console has stopped responding.
pub struct RemainingJobs(Arc<Console>);

impl Server {
    /// The console uses the connection, the stream, the pipelines and the keys of the session.
    pub async fn bind(session: &DlqSession, options: Options) -> Result<Self, DlqError> {
        let listen = options.listen;
        let failed = |error| cannot_listen(listen, &error);
        let listener = TcpListener::bind(listen).await.map_err(failed)?;
        Ok(Self {
            address: listener.local_addr().map_err(failed)?,
            listener,
            token: Arc::new(Token::random()?),
            console: Arc::new(Console {
                backend: Arc::new(Backend::new(session, options)),
                surveys: Surveys::default(),
                jobs: Jobs::default(),
            }),
        })
    }

    /// The address to open. It contains the token.
    pub fn url(&self) -> String {
        format!("http://{}/{}/", self.address, self.token.as_str())
    }

    pub async fn serve_until(
        self,
        stop: impl Future<Output = ()> + Send,
    ) -> Result<RemainingJobs, DlqError> {
        let routes = pages::routes()
            .with_state(Arc::clone(&self.console))
            .layer(from_fn_with_state(self.token, access::guard));
        tokio::select! {
            served = axum::serve(self.listener, routes).into_future() => {
                served.map_err(|error| cannot_listen(self.address, &error))?;
            }
            () = stop => {}
        }
        Ok(RemainingJobs(self.console))
    }
}

impl RemainingJobs {
    /// Stops every job, and waits until the running one has completed what is in flight.
    pub async fn stop(self) {
        self.0.jobs.stop_all().await;
    }
}

fn cannot_listen(address: SocketAddr, error: &io::Error) -> DlqError {
    DlqError::refused(format!(
        "cannot listen on {address}: {error}; choose another address with --listen"
    ))
}
