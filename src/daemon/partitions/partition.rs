//! One partition in this daemon: its telemetry, which lasts, and its pipeline, which comes and goes.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::error::chain;
use jetsink_config::Settings;
use jetsink_diagnostics::{Detail, NotReady};
use jetsink_nats::{ConsumerSettings, NatsError, Occupancy, OccupancyReader, OwnPulls};
use jetsink_telemetry::{Assignment, Holder, Role};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::error;

use super::placement::Placement;
use super::roster::Roster;
use crate::exit::Exit;
use crate::launcher::{Launcher, Telemetry};
use crate::member::{Shared, Threads};
use crate::supervisor::STOP_MARGIN;
use crate::systemd;
use crate::workload::Workload as _;

/// Between two reads of a durable while nothing is about to change.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// What all partitions of the daemon use.
pub(super) struct Common {
    pub(super) shared: Arc<Shared>,
    pub(super) reader: OccupancyReader,
    pub(super) roster: Arc<Roster>,
    /// The worker threads of each running pipeline.
    pub(super) workers: usize,
    pub(super) longest_stop: Duration,
    /// Stops all partitions.
    pub(super) stop: CancellationToken,
}

pub(super) struct Partition<'a> {
    pub(super) common: &'a Common,
    pub(super) consumer: &'a ConsumerSettings,
    /// The name of the partition in the log.
    pub(super) name: String,
    /// How many daemons take the partition over before this daemon. `None` if this daemon owns it.
    pub(super) rank: Option<u32>,
    pub(super) telemetry: Telemetry,
    pub(super) own_pulls: OwnPulls,
    number: u32,
    /// The number of the daemon that owns the partition.
    home: u32,
}

/// Why the pipeline of a partition has ended.
pub(super) enum End {
    /// The daemon stops, or has hit a bug.
    Final(Exit),
    /// The pipeline could not go on.
    Failed(Exit),
    /// It was stopped to leave the partition to another daemon.
    Left,
}

impl<'a> Partition<'a> {
    /// Shows the partition as starting.
    pub(super) fn new(
        common: &'a Common,
        placement: Placement,
        number: u32,
        settings: &'a Settings,
        telemetry: Telemetry,
    ) -> Self {
        let partition = Self {
            common,
            consumer: &settings.consumer,
            name: name_of(number),
            rank: placement.rank(number),
            telemetry,
            own_pulls: OwnPulls::default(),
            number,
            home: placement.home_of(number),
        };
        let role = partition.rank.map_or(Role::Home, |_| Role::Standby);
        partition.report_role(role, Holder::Unknown);
        partition
    }

    pub(super) fn report_role(&self, role: Role, holder: Holder) {
        let home = self.home;
        self.telemetry
            .health
            .set_assignment(Assignment { role, home, holder });
    }

    /// `None`: the durable does not exist.
    pub(super) async fn read(&self) -> Result<Option<Occupancy>, NatsError> {
        self.common.reader.read(self.consumer).await
    }

    /// Shows whether the durable can be read, while no pipeline runs.
    pub(super) fn show_error(&self, error: Option<&NatsError>) {
        let health = &self.telemetry.health;
        health.progress();
        let reason_of = |error: &NatsError| {
            if matches!(error, NatsError::Connect(_)) {
                NotReady::Disconnected
            } else {
                NotReady::ConsumerUnbound
            }
        };
        for reason in [NotReady::Disconnected, NotReady::ConsumerUnbound] {
            match error.filter(|error| reason_of(error) == reason) {
                Some(error) => health.not_ready(reason, Detail::new(chain(error), error.cause())),
                None => health.clear(reason),
            }
        }
    }

    /// Whether the pipeline has the pin.
    pub(super) fn is_pinned(&self) -> bool {
        self.telemetry.metrics.pinned.value() > 0
    }

    /// Runs the pipeline until it ends, the daemon stops, or `leave` returns.
    pub(super) async fn run_until(&self, leave: impl Future<Output = ()>) -> End {
        let Common {
            shared,
            roster,
            workers,
            longest_stop,
            stop,
            ..
        } = self.common;
        if stop.is_cancelled() {
            return End::Final(Exit::Success);
        }
        let threads = match Threads::start(&self.name, *workers) {
            Ok(threads) => threads,
            Err(error) => {
                error!(%error, "the partition cannot start its threads; raise the limits on open files (ulimit -n) and on threads");
                return End::Failed(Exit::Configuration);
            }
        };
        let deadline = longest_stop.saturating_add(STOP_MARGIN);
        self.telemetry.health.reset(Some(NotReady::Starting));
        let launcher = Launcher {
            own_pulls: self.own_pulls.clone(),
            ..shared.launcher(&self.telemetry, &threads)
        };
        let own_stop = CancellationToken::new();
        let running = run_pipeline(Arc::clone(roster), self.number, launcher, own_stop.clone());
        let mut end = threads.run(running);
        let failure = tokio::select! {
            biased;
            exit = &mut end => Some(exit),
            () = stop.cancelled() => None,
            () = Box::pin(leave) => None,
        };
        own_stop.cancel();
        let exit = match failure {
            Some(exit) => exit,
            None => timeout(deadline, end).await.unwrap_or_else(|_| {
                error!("the pipeline does not stop, and jetsink abandons it. The server delivers its unfinished messages again");
                // Its threads can still hold the sink, so only a new process is safe.
                stop.cancel();
                Exit::Unfinished
            }),
        };
        self.telemetry.metrics.clear_activity();
        if stop.is_cancelled() || exit == Exit::Software {
            End::Final(exit)
        } else {
            failure.map_or(End::Left, End::Failed)
        }
    }
}

/// Runs the pipeline of a partition once, on the threads of that partition.
async fn run_pipeline(
    roster: Arc<Roster>,
    number: u32,
    launcher: Launcher,
    stop: CancellationToken,
) -> Exit {
    let health = launcher.telemetry.health.clone();
    let pipeline = match roster.launch(number, launcher) {
        Ok(pipeline) => pipeline,
        Err(error) => {
            let error = chain(&error);
            error!(error, "the pipeline cannot start");
            health.note_fatal(error);
            return Exit::Configuration;
        }
    };
    let running = async {
        if pipeline.has_started().await {
            roster.note_start(number);
            systemd::notify_ready();
        }
        pipeline.exit().await
    };
    stop.run_until_cancelled(running).await;
    pipeline.stop();
    pipeline.exit().await
}

/// The name of a partition in the log.
pub(super) fn name_of(number: u32) -> String {
    format!("partition-{number}")
}

/// Who uses a durable from which this daemon does not pull.
pub(super) fn holder_of(occupancy: Option<&Occupancy>) -> Holder {
    match occupancy.map(Occupancy::is_vacant) {
        Some(true) => Holder::Nobody,
        Some(false) => Holder::AnotherDaemon,
        None => Holder::Unknown,
    }
}
