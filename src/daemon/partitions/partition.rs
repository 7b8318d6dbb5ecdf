//! One partition in this daemon: its telemetry, which lasts, and its pipeline, which comes and goes.

use std::convert::Infallible;
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::error;

use super::placement::Placement;
use super::reloads::Reloader;
use crate::base::error::chain;
use crate::config::Settings;
use crate::daemon::describe_pipeline;
use crate::daemon::exit::Exit;
use crate::daemon::member::{Member, STOP_MARGIN, Shared, Telemetry, Threads};
use crate::diagnostics::NotReady;
use crate::nats::{ConsumerSettings, NatsError, Occupancy, OccupancyReader, OwnPulls};
use crate::pipeline::longest_stop;
use crate::telemetry::{Assignment, Health, Holder, Metrics, MetricsError, Role};

/// Between two reads of a durable while nothing is about to change.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// What all partitions of the daemon use.
pub(super) struct Common {
    pub(super) shared: Shared,
    pub(super) reader: OccupancyReader,
    pub(super) reloader: Reloader,
    /// The worker threads of each running pipeline.
    pub(super) workers: usize,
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
    ) -> Result<Self, MetricsError> {
        let metrics = Metrics::of_partition(number)?;
        let status = describe_pipeline(settings);
        let partition = Self {
            common,
            consumer: &settings.consumer,
            name: format!("partition-{number}"),
            rank: placement.rank(number),
            telemetry: common
                .shared
                .show(&number.to_string(), metrics, Health::new(), status),
            own_pulls: OwnPulls::default(),
            number,
            home: placement.home_of(number),
        };
        let role = partition.rank.map_or(Role::Home, |_| Role::Standby);
        partition.report_role(role, Holder::Unknown);
        Ok(partition)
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
                Some(error) => health.not_ready(reason, chain(error)),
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
            reloader,
            workers,
            stop,
            ..
        } = self.common;
        let loaded = reloader.current(self.number);
        let Some(loaded) = loaded.filter(|_| !stop.is_cancelled()) else {
            return End::Final(Exit::Success);
        };
        let threads = match Threads::start(&self.name, *workers) {
            Ok(threads) => threads,
            Err(error) => {
                error!(%error, "the partition cannot start its threads; raise the limits on open files (ulimit -n) and on threads");
                return End::Failed(Exit::Configuration);
            }
        };
        let deadline = longest_stop(&loaded.settings).saturating_add(STOP_MARGIN);
        self.telemetry.health.reset(Some(NotReady::Starting));
        let own_pulls = self.own_pulls.clone();
        let (member, end) =
            Member::start(loaded, threads, &self.telemetry, shared, own_pulls, None);
        let mut end = pin!(end);
        let failure = tokio::select! {
            biased;
            exit = &mut end => Some(exit),
            () = stop.cancelled() => None,
            () = Box::pin(leave) => None,
            never = self.forward_reloads(&member) => match never {},
        };
        member.stop();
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

    async fn forward_reloads(&self, member: &Member) -> Infallible {
        let mut reloads = self.common.reloader.subscribe();
        while reloads.changed().await.is_ok() {
            let loaded = Arc::clone(&reloads.borrow_and_update());
            member.reload(Ok((*loaded).clone()));
        }
        pending().await
    }
}

/// Who uses a durable from which this daemon does not pull.
pub(super) fn holder_of(occupancy: Option<&Occupancy>) -> Holder {
    match occupancy.map(Occupancy::is_vacant) {
        Some(true) => Holder::Nobody,
        Some(false) => Holder::AnotherDaemon,
        None => Holder::Unknown,
    }
}
