//! What a person at a terminal sees in place of the log: problems, above a live count.
//!
//! | file | what it does |
//! |---|---|
//! | `notice` | turns an event of the log into a short line, and recognizes repeats |
//! | `conditions` | finds the warnings and the reasons for not being ready that begin or end |
//! | `count` | the line with the totals, the rate and the backlog |
//! | `screen` | writes notices and the count to standard error |

mod conditions;
mod count;
mod notice;
mod screen;

use std::collections::BTreeMap;
use std::io::Stderr;
use std::sync::Arc;

use jetsink_base::clock::{Clock as _, SystemClock};
use jetsink_diagnostics::NotReady;
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use self::conditions::{AnnouncedReasons, ShownConditions};
use self::count::LiveCount;
use self::notice::Notice;
use self::screen::Screen;
use super::log_writer::LogWriter;
use super::{Health, MessageTotals, Metrics};

/// The only pipeline of a process has no name.
type PipelineName = Option<Arc<str>>;

/// Shows the pipelines of a process on standard error. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct TerminalView {
    pipelines: Arc<Mutex<ShownPipelines>>,
    // Any thread that logs takes these two locks, so `Health` must not be read while one is held.
    screen: Arc<Mutex<Screen>>,
    announced: Arc<Mutex<BTreeMap<PipelineName, AnnouncedReasons>>>,
}

#[derive(Debug, Default)]
struct ShownPipelines {
    by_name: BTreeMap<PipelineName, ShownPipeline>,
    /// The totals of pipelines that were started again since.
    replaced: MessageTotals,
    count: LiveCount,
}

#[derive(Debug)]
struct ShownPipeline {
    metrics: Arc<Metrics>,
    health: Health,
    conditions: ShownConditions,
}

impl TerminalView {
    /// A view that adds this line to its first warning or error.
    pub fn with_hint(hint: &'static str) -> Self {
        let view = Self::default();
        view.screen.lock().hint = Some(hint);
        view
    }

    pub(super) fn write_to(&self, writer: LogWriter<Stderr>) {
        self.screen.lock().write_to(writer);
    }

    /// Adds a pipeline, in place of an earlier one of this name.
    pub fn add(&self, name: Option<&str>, metrics: &Arc<Metrics>, health: &Health) {
        let pipeline = ShownPipeline {
            metrics: Arc::clone(metrics),
            health: health.clone(),
            conditions: ShownConditions::default(),
        };
        let mut pipelines = self.pipelines.lock();
        if let Some(earlier) = pipelines.by_name.insert(name.map(Arc::from), pipeline) {
            let totals = [pipelines.replaced, MessageTotals::of(&earlier.metrics)];
            pipelines.replaced = totals.into_iter().sum();
        }
    }

    /// The totals of all pipelines.
    pub fn totals(&self) -> MessageTotals {
        let pipelines = self.pipelines.lock();
        let running = pipelines.by_name.values();
        running
            .map(|pipeline| MessageTotals::of(&pipeline.metrics))
            .chain([pipelines.replaced])
            .sum()
    }

    /// Prints the conditions that have begun or ended since the last call.
    pub fn print_changes(&self) {
        let now = SystemClock.now();
        for (name, pipeline) in &mut self.pipelines.lock().by_name {
            let announced = self.announced.lock().remove(name).unwrap_or_default();
            for change in pipeline.conditions.update(announced, &pipeline.health, now) {
                self.screen.lock().print_change(name.clone(), change);
            }
        }
    }

    /// Draws the count. A backfill passes what is `left` of its range, in place of the backlog.
    pub fn draw_count(&self, left: Option<u64>) {
        let totals = self.totals();
        let mut pipelines = self.pipelines.lock();
        // Until a pipeline starts, `--dlq-init` can print lines of its own.
        if pipelines.by_name.is_empty() {
            return;
        }
        let backlog = left.or_else(|| {
            let backlogs = pipelines
                .by_name
                .values()
                .filter_map(ShownPipeline::backlog);
            backlogs.reduce(u64::saturating_add)
        });
        let line = pipelines.count.line(totals, backlog, Instant::now());
        self.screen.lock().draw_count(&line);
    }

    /// Makes room for the summary.
    pub fn erase_count(&self) {
        self.screen.lock().draw_count("");
    }

    /// Whether a recent line has said this.
    pub fn has_said(&self, pipeline: Option<&str>, text: &str) -> bool {
        self.screen.lock().has_said(pipeline, text)
    }
}

impl ShownPipeline {
    /// `None` while the pipeline does not read the state of its durable, and for a watcher.
    fn backlog(&self) -> Option<u64> {
        let blind = [
            NotReady::Starting,
            NotReady::Disconnected,
            NotReady::Draining,
            NotReady::Stopped,
        ];
        if self.health.is_watcher()
            || blind
                .into_iter()
                .any(|reason| self.health.has_reason(reason))
        {
            return None;
        }
        let pending = self.metrics.consumer_pending.value();
        u64::try_from(pending.saturating_add(self.metrics.in_hand_messages.value())).ok()
    }
}

impl<S: Subscriber> Layer<S> for TerminalView {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let Some(notice) = Notice::of_event(event) else {
            return;
        };
        match notice.announced_reason(event) {
            Some(reason) => {
                let mut announced = self.announced.lock();
                announced
                    .entry(notice.pipeline)
                    .or_default()
                    .insert(reason, notice.details.concat());
            }
            None => self.screen.lock().print_unless_repeated(&notice),
        }
    }
}
