//! Compares a running pipeline with its record, at the start and at each reload, and then replaces
//! the record. The update runs beside the pipeline, which never waits for it.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::{debug, info};

use super::losses::PipelineChange;
use super::record::{Authority, PipelineRecord};
use crate::config::{Location, Settings};
use crate::diagnostics::{EVENT_LIFETIME, Finding, Warning};
use crate::jetstream::api::{ConsumerInfo, RECORD_KEY, StreamInfo};
use crate::nats::{BoundConsumer, MetadataError};
use crate::stages::protection::Protection;
use crate::stages::{Gate, GateSettings};
use crate::telemetry::Health;

/// The record of one pipeline, over all its bindings and reloads.
#[derive(Debug)]
pub(in crate::pipeline) struct RecordKeeper {
    stream: String,
    durable: String,
    location: Location,
    /// An update needs the same permission as a creation.
    may_update: bool,
    is_for_terminal: bool,
    /// The record of the settings in effect.
    current: Mutex<PipelineRecord>,
    /// For each warning of a loss, by its key, the record from before that loss.
    before_losses: Mutex<BTreeMap<String, PipelineRecord>>,
    update_due: Notify,
    gate: Arc<Gate>,
    health: Health,
}

impl RecordKeeper {
    pub(in crate::pipeline) fn new(settings: &Settings, gate: Arc<Gate>, health: Health) -> Self {
        Self {
            stream: settings.consumer.stream.clone(),
            durable: settings.consumer.durable.clone(),
            location: settings.location.clone(),
            may_update: settings.consumer.may_create(),
            is_for_terminal: settings.logging.is_for_terminal(),
            current: Mutex::new(PipelineRecord::of_writer(settings)),
            before_losses: Mutex::default(),
            update_due: Notify::new(),
            gate,
            health,
        }
    }

    /// The record for a durable that is created now.
    pub(in crate::pipeline) fn encoded(&self) -> String {
        self.current.lock().encode()
    }

    /// Compares the pipeline with the durable of its first binding. Returns a warning that the user
    /// has not seen yet.
    pub(in crate::pipeline) fn compare_at_start(&self, durable: &ConsumerInfo) -> Option<Finding> {
        if self.replacement_for(durable).is_some() {
            self.update_due.notify_one();
        }
        let recorded = PipelineRecord::read(durable)?;
        let finding = self.compare(&recorded, &self.current.lock())?;
        let key = finding.seen.clone();
        self.before_losses.lock().insert(key, recorded);
        if !self.location.reviewed.contains(&finding.code) {
            return Some(finding);
        }
        // The command has printed the warning, so only the status lacks it.
        if !self.is_for_terminal {
            self.health
                .warn(Warning::PipelineChanged, finding.text(), EVENT_LIFETIME);
        }
        None
    }

    /// Compares reloaded rules with those in effect, so that a durable without a record gets the
    /// warning too.
    pub(in crate::pipeline) fn note_reload(&self, rules: &GateSettings) {
        let mut current = self.current.lock();
        let earlier = current.clone();
        current.protection = Protection::of(rules);
        self.end_undone_losses(&current);
        if *current != earlier {
            self.update_due.notify_one();
        }
        if let Some(finding) = self.compare(&earlier, &current) {
            self.health
                .raise_finding(Warning::PipelineChanged, &finding.seen, &finding);
            self.before_losses.lock().insert(finding.seen, earlier);
        }
    }

    /// Ends each warning about a loss that the `current` pipeline no longer has.
    fn end_undone_losses(&self, current: &PipelineRecord) {
        self.before_losses.lock().retain(|key, before| {
            let lasts = self.compare(before, current).is_some();
            if !lasts {
                self.health
                    .retain_causes(Warning::PipelineChanged, |cause| cause != key);
                info!("the reload has restored a lost rule; check what was stored without it");
            }
            lasts
        });
    }

    /// Updates the record whenever that is due, until it is dropped.
    pub(in crate::pipeline) async fn keep_current(self: Arc<Self>, bound: BoundConsumer) {
        if !self.may_update || bound.stream.is_none() {
            return;
        }
        loop {
            self.update_due.notified().await;
            let value = |_: &StreamInfo, durable: &ConsumerInfo| self.replacement_for(durable);
            let names = (self.stream.as_str(), self.durable.as_str());
            let update = bound.connection().update_metadata(names, RECORD_KEY, value);
            match Box::pin(update).await {
                Ok(()) => {}
                Err(error @ (MetadataError::OldServer | MetadataError::ForeignConsumer)) => {
                    debug!(%error, "the durable keeps no record of the pipeline");
                }
                Err(error) => info!(%error, "jetsink cannot record the pipeline in its durable"),
            }
        }
    }

    fn compare(&self, recorded: &PipelineRecord, current: &PipelineRecord) -> Option<Finding> {
        let reach = self.gate.reach();
        let change =
            PipelineChange::between(&self.durable, recorded, current, &self.location, &reach)?;
        Some(change.finding(&self.location))
    }

    fn replacement_for(&self, durable: &ConsumerInfo) -> Option<String> {
        let current = self.current.lock().clone();
        current.replacement_for(durable, Authority::of(&self.location), &self.gate.reach())
    }
}
