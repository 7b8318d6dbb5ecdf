//! A pipeline: one durable, its checks and one sink, as a value that can be started and stopped.
//!
//! A pipeline has its own connection, metrics and health, so several can run in one process. It
//! knows nothing of that process: signals, systemd and exit codes belong to the daemon.
//!
//! | file | what it does |
//! |---|---|
//! | `lib.rs`, `state.rs` | `Pipeline`; its states and errors |
//! | `task.rs`, `clearance.rs`, `open_sink.rs` | the task of a running pipeline: waits until nothing refuses or holds it, opens the sink, runs the binding loop, closes the sink; discards the data keys of encryption each minute |
//! | `setup_problem.rs`, `table_advice.rs` | tell a wrong set-up of a database from an outage, and word its repair |
//! | `binding_loop.rs`, `bind_failure.rs` | run the runner on one binding after another, and decide when the pipeline must end |
//! | `binder.rs`, `preflight.rs`, `creation.rs` | connect, check the server, create and bind the durable, and make the runner's ports |
//! | `backfill/` | finds the last message of a range, and reports progress |
//! | `comparison.rs` | compares stream, durable and sink at each bind and afterwards, and turns the sink's notices into warnings |
//! | `changes/` | finds what a start or a reload would lose, repeat or expose, and keeps the pipeline's record |
//! | `loops.rs` | refuses a sink whose messages would return to the source stream |
//! | `expired_keys.rs` | lets the mirror of a bucket delete the keys whose markers it has missed |
//! | `quiet.rs` | the slower pace of a pipeline that has nothing to do |
//! | `watcher.rs` | warns of a watched durable that is absent, and of a filling account |
//! | `lost_interest.rs` | warns of an interest stream whose durable was deleted, and is not replaced |
//! | `memory.rs`, `burst_memory.rs` | how much memory pipelines need; returns the memory of a burst |
//! | `rule_watch.rs` | turns what `stages/watch/` has counted and proved about rules and paths into findings and warnings |
//! | `stream_watch.rs`, `interest_watch.rs`, `observer.rs` | turn the state of the stream, its consumers and the events of the connection into metrics and readiness |

mod backfill;
mod bind_failure;
mod binder;
mod binding_loop;
mod burst_memory;
pub mod changes;
mod clearance;
mod comparison;
mod creation;
mod deletes;
mod expired_keys;
mod interest_watch;
mod loops;
mod lost_interest;
pub mod memory;
mod observer;
mod open_sink;
mod preflight;
mod quiet;
mod rule_watch;
mod setup_problem;
mod state;
mod stream_watch;
mod table_advice;
mod task;
mod watcher;

use std::sync::Arc;
use std::time::Duration;

use jetsink_config::{Loaded, Settings};
use jetsink_nats::{
    Connection, NatsError, OnGone, OwnPulls, PollGroups, SharedPolls, apply_context,
};
use jetsink_runner::Turns;
use jetsink_stages::encryption::EncryptionSettings;
use jetsink_stages::{Gate, GateError};
use jetsink_telemetry::{Health, Metrics, Spans};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};

pub use self::backfill::{Backfill, Outcome, Report, StreamEnds, Until};
use self::binder::{CLOSE_TIMEOUT, LetterStreamCreation};
use self::changes::{LedgerAudit, RecordKeeper, Refusal};
pub use self::creation::create_durable;
use self::deletes::Deletes;
pub use self::loops::review_loops;
pub use self::open_sink::{OpenSinkError, check_sink, open_sink, sink_of};
pub use self::preflight::{adapt_remedies, plan, wanted_ack_pending};
pub use self::rule_watch::{filters_in_effect, reach, review_rules};
pub use self::state::{PipelineError, State};
pub use self::table_advice::proposal_advice;
use self::task::Task;

/// The sections and keys that [`Pipeline::reload`] replaces.
const RELOADABLE: [&str; 8] = [
    "encryption",
    "message_authenticity",
    "message_metadata",
    "pre_sink_policy",
    "security_labels",
    "size_policy",
    "transform",
    "delivery.dead_letter_sequences",
];

/// Why a pipeline cannot be made from its settings.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// `nats.context` cannot be used.
    #[error(transparent)]
    Context(#[from] NatsError),
    /// A key or a schema of the checks cannot be used.
    #[error(transparent)]
    Checks(#[from] GateError),
    /// The settings have `consumer.partitions`, so they describe several pipelines.
    #[error(
        "settings with consumer.partitions describe several pipelines; only the daemon runs them"
    )]
    Partitioned,
}

/// Why new settings must not take the place of those of a pipeline.
#[derive(Debug, thiserror::Error)]
pub enum SuccessorError {
    #[error(transparent)]
    Unusable(#[from] SetupError),
    #[error("{}", .0.on_one_line())]
    Harmful(Refusal),
}

/// Moves the messages of one durable into one sink.
///
/// A pipeline runs once; to try again after it has stopped, make a new one. Dropping it begins a
/// graceful stop.
#[derive(Debug)]
pub struct Pipeline {
    gate: Arc<Gate>,
    record: Arc<RecordKeeper>,
    dead_letter_sequences: watch::Sender<Vec<u64>>,
    reloads: watch::Sender<()>,
    state: watch::Sender<State>,
    stop: CancellationToken,
    pings: mpsc::Sender<oneshot::Sender<()>>,
    /// `None` once [`start`](Self::start) was called.
    task: Option<Box<Task>>,
}

impl Pipeline {
    /// Reads the files that the settings name. Touches neither the server nor the destination.
    ///
    /// `metrics` and `health` must not be shared with another pipeline. `spans` is `None` without a
    /// collector of traces.
    ///
    /// # Errors
    /// See [`SetupError`].
    pub fn new(
        mut settings: Settings,
        metrics: Arc<Metrics>,
        health: Health,
        spans: Option<Spans>,
    ) -> Result<Self, SetupError> {
        if settings.partitioned.is_some() {
            return Err(SetupError::Partitioned);
        }
        metrics.pipeline_info.set(
            &settings.consumer.stream.to_string(),
            &settings.consumer.durable.to_string(),
        );
        metrics.watcher.set(i64::from(settings.consumer.watches()));
        if let Some(context) = &settings.context {
            apply_context(context, &mut settings.connection)?;
        }
        let gate = Arc::new(
            Gate::open(settings.gate.clone())?
                .with_context(&settings.rule_context)
                .with_schemas(&settings.gate.transform),
        );
        rule_watch::log_flaws(&settings);
        log_checks(&gate);
        log_encryption(&settings.gate.encryption);
        let dead_letter_sequences =
            watch::Sender::new(settings.delivery.dead_letter_sequences.clone());
        let reloads = watch::Sender::new(());
        let state = watch::Sender::new(State::Created);
        let stop = CancellationToken::new();
        let (pings, ping_receiver) = mpsc::channel(1);
        let record = Arc::new(RecordKeeper::new(
            &settings,
            Arc::clone(&gate),
            Arc::clone(&metrics),
            health.clone(),
        ));
        let task = Task {
            settings,
            gate: Arc::clone(&gate),
            record: Arc::clone(&record),
            metrics,
            health,
            spans,
            turns: None,
            own_pulls: OwnPulls::default(),
            shared_polls: SharedPolls::default(),
            connection: None,
            start_audit: None,
            letter_stream_creation: None,
            dead_letter_sequences: dead_letter_sequences.subscribe(),
            reloads: reloads.subscribe(),
            state: state.clone(),
            stop: stop.clone(),
            pings: ping_receiver,
            backfill: None,
        };
        Ok(Self {
            gate,
            record,
            dead_letter_sequences,
            reloads,
            state,
            stop,
            pings,
            task: Some(Box::new(task)),
        })
    }

    /// Makes the pipeline take turns with the others of its process while it is on probation after
    /// a crash, so that another crash can be attributed. Call it before [`start`](Self::start).
    pub fn take_turns(&mut self, turns: Turns) {
        if let Some(task) = &mut self.task {
            task.turns = Some(turns);
        }
    }

    /// Makes the pipeline count its open pulls there. Call it before [`start`](Self::start).
    pub fn count_pulls_in(&mut self, own_pulls: OwnPulls) {
        if let Some(task) = &mut self.task {
            task.own_pulls = own_pulls;
        }
    }

    /// Makes the pipeline share polls with the others that have its server and credentials. Call it
    /// before [`start`](Self::start).
    pub fn share_polls(&mut self, groups: &PollGroups) {
        if let Some(task) = &mut self.task {
            task.shared_polls = groups.join(&task.settings.connection);
        }
    }

    /// Makes the pipeline begin with this connection, which was opened with its settings and on its
    /// runtime. Call it before [`start`](Self::start).
    pub fn continue_on(&mut self, connection: Option<Connection>) {
        if let Some(task) = &mut self.task {
            task.connection = connection;
        }
    }

    /// Makes the pipeline run this audit before its first pull. Call it before
    /// [`start`](Self::start).
    pub fn audit_at_start(&mut self, audit: LedgerAudit) {
        if let Some(task) = &mut self.task {
            task.start_audit = Some(audit);
        }
    }

    /// Makes the pipeline create the dead-letter stream that it awaits, at its first rejection. Call
    /// it before [`start`](Self::start).
    pub fn create_letter_stream_by(&mut self, creation: LetterStreamCreation) {
        if let Some(task) = &mut self.task {
            task.letter_stream_creation = Some(creation);
        }
    }

    /// Makes the pipeline stop by itself at the end of `backfill`, if there is one.
    pub fn with_backfill(mut self, backfill: Option<Backfill>) -> Self {
        if let (Some(task), Some(backfill)) = (&mut self.task, backfill) {
            // The sequences of the range mean nothing in a stream that is created again.
            task.settings.consumer.on_gone = OnGone::Exit;
            task.backfill = Some(backfill);
        }
        self
    }

    /// Runs the pipeline as a task of `runtime`. Does nothing if it was started or stopped before.
    pub fn start(&mut self, runtime: &Handle) {
        let Some(task) = self.task.take() else {
            return;
        };
        if self.state() == State::Created {
            self.state.send_replace(State::Starting);
            runtime.spawn(task.run());
        }
    }

    /// Begins a graceful stop. [`stopped`](Self::stopped) waits for its end.
    pub fn stop(&self) {
        self.state.send_modify(|state| match state {
            State::Created => *state = State::Stopped(Ok(())),
            State::Starting | State::Running => *state = State::Stopping,
            State::Stopping | State::Stopped(_) => {}
        });
        self.stop.cancel();
    }

    /// Where the pipeline is in its life.
    #[must_use]
    pub fn state(&self) -> State {
        *self.state.borrow()
    }

    /// Waits until the start is over, and returns the state that followed it. Cancel-safe.
    pub async fn started(&self) -> State {
        self.wait_for(|state| (!matches!(state, State::Created | State::Starting)).then_some(state))
            .await
    }

    /// Waits until the pipeline has stopped, on request or by itself. Cancel-safe.
    ///
    /// # Errors
    /// See [`PipelineError`].
    pub async fn stopped(&self) -> Result<(), PipelineError> {
        self.wait_for(|state| match state {
            State::Stopped(result) => Some(result),
            State::Created | State::Starting | State::Running | State::Stopping => None,
        })
        .await
    }

    async fn wait_for<T>(&self, select: impl Fn(State) -> Option<T>) -> T {
        let mut states = self.state.subscribe();
        loop {
            let state = *states.borrow_and_update();
            if let Some(selected) = select(state) {
                return selected;
            }
            // `self` has a sender, so the channel cannot close.
            let _open = states.changed().await;
        }
    }

    /// Waits for a response from the task of the pipeline, so it hangs as long as that task does.
    /// Returns false if the task has ended.
    pub async fn ping(&self) -> bool {
        let (ping, response) = oneshot::channel();
        self.pings.send(ping).await.is_ok() && response.await.is_ok()
    }

    /// Whether a reload may put `new` in the place of this pipeline's settings, by a swap or by a
    /// restart. It changes nothing. It reads files, so it blocks.
    ///
    /// # Errors
    /// See [`SuccessorError`].
    pub fn check_successor(&self, new: &Settings) -> Result<(), SuccessorError> {
        check_offline(new)?;
        self.record
            .check_reload(new)
            .map_err(SuccessorError::Harmful)
    }

    /// Replaces the stages, with their keys and JSON Schemas, and
    /// `delivery.dead_letter_sequences`. That applies all of `settings` if there are no
    /// [`keys_needing_restart`]. It reads files, so it blocks.
    ///
    /// # Errors
    /// The new checks cannot be used. Nothing has changed.
    pub fn reload(&self, settings: &Settings) -> Result<(), GateError> {
        self.gate.replace(settings.gate.clone())?;
        self.record.note_reload(settings);
        rule_watch::log_flaws(settings);
        log_encryption(&settings.gate.encryption);
        self.dead_letter_sequences
            .send_replace(settings.delivery.dead_letter_sequences.clone());
        self.reloads.send_replace(());
        Ok(())
    }

    /// The ids of the keys that the authenticity rules use now.
    pub fn key_ids(&self) -> Vec<String> {
        self.gate.key_ids()
    }
}

impl Drop for Pipeline {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

/// The changed keys that [`Pipeline::reload`] cannot apply.
pub fn keys_needing_restart(old: &Loaded, new: &Loaded) -> Vec<String> {
    let mut keys = old.effective.changed_with_secrets(&new.effective);
    keys.retain(|key| !is_in(&RELOADABLE, key) && !is_of_process(key));
    // A sink learns whether it gets deletes when it is opened.
    let has_other_deletes = Deletes::of(&old.settings) != Deletes::of(&new.settings);
    // The publisher of dead letters learns at its start which headers the rules hide.
    let records = |loaded: &Loaded| {
        loaded
            .settings
            .dead_letter
            .clone()
            .map(|letters| letters.record)
    };
    if keys.is_empty() && (has_other_deletes || records(old) != records(new)) {
        keys.push("transform.rules".to_owned());
    }
    keys
}

/// Whether this key belongs to the process, and not to a pipeline.
pub fn is_of_process(key: &str) -> bool {
    is_in(&["admin", "logging"], key)
}

fn is_in(sections: &[&str], key: &str) -> bool {
    sections.iter().any(|section| key.starts_with(section))
}

/// Reads the files that [`Pipeline::new`] would read, so it blocks.
pub fn check_offline(settings: &Settings) -> Result<(), SetupError> {
    if let Some(context) = &settings.context {
        apply_context(context, &mut settings.connection.clone())?;
    }
    Gate::open(settings.gate.clone())?;
    Ok(())
}

/// The longest time that a stop takes: for the messages, then the connection, then the sink.
pub fn longest_stop(settings: &Settings) -> Duration {
    let closing = 2 * CLOSE_TIMEOUT;
    settings.delivery.shutdown_timeout.saturating_add(closing)
}

/// Logs which keys are in use and which checks are off.
fn log_checks(gate: &Gate) {
    let absent = gate.absent_checks();
    if !absent.is_empty() {
        debug!(
            checks = absent.join(", "),
            "these checks are off: messages pass without them"
        );
    }
    let key_ids = gate.key_ids();
    if !key_ids.is_empty() {
        info!(
            ?key_ids,
            "jetsink has read the keys of the authenticity rules"
        );
    }
}

fn log_encryption(encryption: &EncryptionSettings) {
    let key_ids = encryption.key_ids();
    if !key_ids.is_empty() {
        info!(?key_ids, "jetsink encrypts payloads for these keys");
    }
}
