//! Begins and ends the work with one binding of the durable.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use jetsink_delivery::{BacklogStrategy, Sink, StopNotes};
use tokio::time::Instant;

use super::Runner;
use crate::binding::{ActiveBinding, Binding};
use crate::dead_letters::PublishQueue;
use crate::limits::{
    BatchLimits, fit_crash_limit, fit_large_batches, fit_memory, fit_waiting_room,
};
use crate::output::Window;

impl Runner {
    /// Continues with this binding of the durable, and lowers limits to what the durable allows.
    /// A pull of its source needs `pull_bytes` of free memory: the memory must grow with the pulls,
    /// or none could be sent. Without `stop_notes`, clean stops count towards the crash limit.
    pub fn bind(
        &mut self,
        binding: Binding,
        pull_bytes: usize,
        stop_notes: Option<Arc<dyn StopNotes>>,
    ) {
        self.context.pull_bytes.store(pull_bytes, Ordering::Relaxed);
        let Binding {
            source,
            publisher,
            acker,
            watch,
            durable,
        } = binding;
        let now = Instant::now();
        let crash_limit = fit_crash_limit(self.context.settings.crash_limit, durable.max_deliver);
        self.context
            .clean_stops
            .bind(stop_notes, &durable, crash_limit);
        let settings = &self.context.settings;
        let (batch_size, bounds) = fit_memory(settings, pull_bytes, durable.max_ack_pending);
        let ordinary = BatchLimits {
            batch_size,
            permits: bounds.batches.messages,
        };
        let large = fit_large_batches(settings, durable.max_ack_pending)
            .filter(|_| self.output.sink_takes_large_batches());
        self.output
            .large_batches()
            .bind(ordinary, large, settings.write_timeout);
        let has_window = settings.backlog_strategy == BacklogStrategy::Window;
        let window = has_window.then(|| Window::new(ordinary.permits, settings.max_messages()));
        self.output.set_window(window);
        self.context
            .unacked
            .set_bounds(bounds, durable.settles_together, durable.max_ack_pending);
        let permits = large.unwrap_or(ordinary).permits;
        self.intake
            .bind(source, &durable, permits, crash_limit, &mut self.output);
        self.output.bind(batch_size, durable.ack_wait, now);
        self.output.handover().has_one_worker =
            durable.is_pinned || durable.needs_standby(&self.context.settings);
        let keeps_order = self.intake.catch_up().keeps_order();
        let waiting_blocks_others =
            (keeps_order && !self.context.settings.orders_only_keys()) || durable.settles_together;
        // The waiting room is extra memory for failed messages, so that newer messages can pass.
        self.context.unacked.set_waiting_room(fit_waiting_room(
            settings,
            bounds,
            durable.max_ack_pending,
            waiting_blocks_others,
        ));
        // A freeze of the process for longer than the ack wait matters only if the order is kept.
        self.settler
            .freeze()
            .watch(keeps_order.then_some(durable.ack_wait), now);
        self.bind_standby(&durable, now);
        self.dead_letters.note_new_binding();
        self.monitor.bind(durable.max_ack_pending, now);
        if let Some(backfill) = &mut self.backfill {
            backfill.bind(&durable);
        }
        let bound = ActiveBinding {
            publisher,
            acker,
            watch,
            durable,
        };
        self.context.binding.set(bound, crash_limit);
        if let Some(unstarted) = self.unstarted.take() {
            let (publish_queue, sink) = *unstarted;
            self.start_background_tasks(publish_queue, sink);
            self.output.begin_routine_probe(now);
            self.output.inherit(durable.unsettled);
        }
        self.start_due_requests();
    }

    /// Switches between ordinary and large batches, as the speed of the sink allows.
    pub(super) fn follow_sink_speed(&mut self) {
        if let Some(limits) = self.output.large_batches().limits(Instant::now()) {
            self.output.set_batch_size(limits.batch_size);
            // A catch-up needs room for all that an earlier process can have had.
            let permits = if self.intake.catch_up().is_waiting() {
                self.intake.permits()
            } else {
                limits.permits
            };
            self.context.unacked.set_permits(permits);
        }
    }

    fn start_background_tasks(&mut self, publish_queue: PublishQueue, sink: Arc<dyn Sink>) {
        self.background
            .spawn(publish_queue.run(Arc::clone(&self.settler)));
        self.background.spawn(self.monitor.forward_ack_floor(sink));
        if self.context.settings.in_progress {
            self.background
                .spawn(Arc::clone(&self.settler).extend_leases());
        }
    }

    pub(super) fn unbind(&mut self) {
        self.context.activity.wake();
        self.context.binding.clear();
        self.monitor.unbind();
        self.settler.freeze().watch(None, Instant::now());
        let remaining = self.intake.unbind();
        self.accept_deliveries(remaining);
    }
}
