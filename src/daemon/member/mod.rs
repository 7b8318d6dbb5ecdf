//! One of several pipelines in a process, of a directory or of a partition: what they share.
//! `threads` is where each runs.

mod threads;

use std::convert::Infallible;
use std::sync::Arc;

use jetsink_admin::{PipelineDescription, Pipelines};
use jetsink_nats::{OwnPulls, PollGroups};
use jetsink_runner::Turns;
use jetsink_telemetry::{Health, Metrics, Spans, TerminalView};
use tokio::sync::watch;

pub(super) use self::threads::Threads;
use super::launcher::{Launcher, Neighbourhood, Pings, Telemetry};
use super::systemd;

/// What all pipelines of the process use.
#[derive(Debug)]
pub(super) struct Shared {
    /// The pipelines that the admin listener reports.
    pub(super) shown: Pipelines,
    view: Option<TerminalView>,
    pings: Pings,
    spans: Option<Spans>,
    neighbourhood: Neighbourhood,
}

impl Shared {
    pub(super) fn new(shown: Pipelines, spans: Option<Spans>, view: Option<TerminalView>) -> Self {
        Self {
            shown,
            view,
            pings: Pings::default(),
            spans,
            neighbourhood: Neighbourhood {
                turns: Turns::new(),
                polls: PollGroups::default(),
            },
        }
    }

    /// Shows a pipeline with these metrics and this health, in place of an earlier one.
    pub(super) fn show(
        &self,
        name: &str,
        metrics: Metrics,
        health: Health,
        description: PipelineDescription,
    ) -> Telemetry {
        let metrics = Arc::new(metrics);
        if let Some(view) = &self.view {
            view.add(Some(name), &metrics, &health);
        }
        let (description, described) = watch::channel(description);
        self.shown
            .insert(name, Arc::clone(&metrics), health.clone(), described);
        Telemetry {
            metrics,
            health,
            description,
        }
    }

    /// Starts pipelines on `threads`.
    pub(super) fn launcher(&self, telemetry: &Telemetry, threads: &Threads) -> Launcher {
        Launcher {
            telemetry: telemetry.clone(),
            workers: threads.handle().clone(),
            spans: self.spans.clone(),
            pings: self.pings.clone(),
            neighbourhood: Some(self.neighbourhood.clone()),
            own_pulls: OwnPulls::default(),
            backfill: None,
            connection: None,
        }
    }

    /// Feeds systemd's watchdog while all pipelines make progress, and tells it which are not ready,
    /// each as `label` and its name. The future keeps no sender of spans alive.
    pub(super) fn inform_systemd(
        &self,
        label: &'static str,
    ) -> impl Future<Output = Infallible> + use<> {
        let (pings, shown) = (self.pings.clone(), self.shown.clone());
        async move {
            let is_alive = || async {
                pings.ping_all().await;
                shown.standing_still().is_empty()
            };
            let status = || {
                let all = shown.not_ready().into_iter();
                let texts = all.map(|(name, why)| format!("{label} {name}: {why}"));
                texts.collect::<Vec<_>>().join(" | ")
            };
            tokio::select! {
                never = systemd::feed_watchdog(is_alive) => never,
                never = systemd::show_status(status) => never,
            }
        }
    }
}
