//! A redrive or discard from its preview to its result. It runs in the background, so it does not
//! depend on the browser, and it leaves [`State::Ready`] only once, so it cannot be repeated.

use std::collections::VecDeque;
use std::sync::Arc;

use jetsink_base::text::on_one_line;
use jetsink_operations::dead_letters::DlqError;
use jetsink_operations::dead_letters::session::DlqSession;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::backend::Backend;
use super::transcript::Recorder;
use super::work::{Figures, Preview, Work};

/// Jobs whose pages stay available.
const MAX_JOBS: usize = 8;

#[derive(Clone)]
pub(super) enum State {
    Previewing,
    /// The preview has failed with this error.
    Refused(String),
    Ready(Arc<Preview>),
    /// Before the confirmation, so nothing was changed.
    Cancelled,
    Running,
    Ended {
        figures: Arc<Figures>,
        error: Option<String>,
    },
}

pub(super) struct Job {
    pub(super) id: u64,
    pub(super) work: Work,
    pub(super) recorder: Arc<Recorder>,
    state: Mutex<State>,
    stop: CancellationToken,
}

impl Job {
    pub(super) fn state(&self) -> State {
        self.state.lock().clone()
    }

    fn is_running(&self) -> bool {
        matches!(*self.state.lock(), State::Running)
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stop.is_cancelled()
    }

    /// Cancels a preview, or stops a run before its next dead letter.
    pub(super) fn stop(&self) {
        let mut state = self.state.lock();
        self.stop.cancel();
        if matches!(*state, State::Previewing | State::Ready(_)) {
            *state = State::Cancelled;
        }
    }

    async fn session(&self, backend: &Backend) -> Result<DlqSession, DlqError> {
        Ok(DlqSession {
            stop: self.stop.clone(),
            ..backend.session(Arc::clone(&self.recorder)).await?
        })
    }

    async fn preview(self: Arc<Self>, backend: Arc<Backend>) {
        let previewed = async {
            let mut session = self.session(&backend).await?;
            if self.work.needs_settings() {
                session.pipelines = backend.pipelines()?;
                session.say_all(&session.pipelines.warnings);
            }
            Box::pin(self.work.preview(session)).await
        };
        let next = match previewed.await {
            Ok(preview) => State::Ready(Arc::new(preview)),
            Err(failure) => State::Refused(backend.explain(&failure)),
        };
        let mut state = self.state.lock();
        if matches!(*state, State::Previewing) {
            *state = next;
        }
    }

    async fn run(self: Arc<Self>, preview: Arc<Preview>, backend: Arc<Backend>) {
        let mut figures = Figures::default();
        let ended = async {
            let session = self.session(&backend).await?;
            let audit_file = backend.audit_file.as_deref();
            Box::pin(self.work.run(&preview, session, audit_file, &mut figures)).await
        };
        let error = ended.await.err().map(|failure| backend.explain(&failure));
        // The terminal keeps the result when the page is closed.
        let counts = figures.0.iter();
        let counts = counts.map(|figure| format!("{} {}", figure.label, figure.count));
        let result = counts.chain(error.clone()).collect::<Vec<_>>().join(", ");
        let _page_shows_it_too = (backend.log)(&format!("{}\n", on_one_line(&result)));
        let figures = Arc::new(figures);
        *self.state.lock() = State::Ended { figures, error };
    }
}

/// Two runs at once could both send the message of one dead letter.
#[derive(Debug, thiserror::Error)]
#[error("another redrive or discard is running; confirm this one when it has ended")]
pub(super) struct Busy;

/// The latest jobs, the oldest first.
#[derive(Default)]
pub(super) struct Jobs {
    latest: Mutex<VecDeque<Arc<Job>>>,
    steps: TaskTracker,
    stop: CancellationToken,
}

impl Jobs {
    /// Starts the preview of a new job.
    pub(super) fn start(&self, work: Work, backend: &Arc<Backend>) -> Arc<Job> {
        let mut latest = self.latest.lock();
        let job = Arc::new(Job {
            id: latest.back().map_or(1, |newest| newest.id + 1),
            work,
            recorder: backend.recorder(),
            state: Mutex::new(State::Previewing),
            stop: self.stop.child_token(),
        });
        if latest.len() >= MAX_JOBS
            && let Some(index) = latest.iter().position(|job| !job.is_running())
            && let Some(oldest) = latest.remove(index)
        {
            oldest.stop();
        }
        latest.push_back(Arc::clone(&job));
        let started = Arc::clone(&job);
        let backend = Arc::clone(backend);
        self.spawn(move || started.preview(backend));
        job
    }

    pub(super) fn get(&self, id: u64) -> Option<Arc<Job>> {
        self.latest.lock().iter().find(|job| job.id == id).cloned()
    }

    /// The id of the job that is running.
    pub(super) fn running(&self) -> Option<u64> {
        let latest = self.latest.lock();
        latest.iter().find(|job| job.is_running()).map(|job| job.id)
    }

    /// Runs a job that is ready. Does nothing in any other state.
    pub(super) fn confirm(&self, job: &Arc<Job>, backend: &Arc<Backend>) -> Result<(), Busy> {
        // Held to the end, so that two confirmations cannot both see that nothing runs.
        let latest = self.latest.lock();
        let is_busy = latest.iter().any(|job| job.is_running());
        let mut state = job.state.lock();
        let State::Ready(preview) = state.clone() else {
            return Ok(());
        };
        if is_busy {
            return Err(Busy);
        }
        *state = State::Running;
        job.recorder.clear();
        let job = Arc::clone(job);
        let backend = Arc::clone(backend);
        self.spawn(move || job.run(preview, backend));
        Ok(())
    }

    /// Gives a step its own thread, as a command has: it syncs files and checks messages, which
    /// must not delay the pages.
    fn spawn<F: Future<Output = ()>>(&self, step: impl FnOnce() -> F + Send + 'static) {
        self.steps
            .spawn_blocking(move || Handle::current().block_on(step()));
    }

    /// Stops every job, and waits until the running one has completed what is in flight.
    pub(super) async fn stop_all(&self) {
        self.stop.cancel();
        self.steps.close();
        self.steps.wait().await;
    }
}
