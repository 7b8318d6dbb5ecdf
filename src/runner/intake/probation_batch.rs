//! After repeated crashes the runner is on probation, and pulls messages one by one. This file
//! gathers them into batches again.

use std::time::Duration;

use jetsink_delivery::{Budget, Received};
use tokio::time::Instant;

use crate::output::Output;
use crate::settings::DeliverySettings;
use crate::turns::GatheredBatch;

/// The gathered messages. Nothing has read them yet, so none can crash the process here.
#[derive(Debug)]
pub(super) struct ProbationBatch {
    /// Messages that are close to the crash limit. Each is written alone.
    suspects: Vec<Received>,
    others: Vec<Received>,
    /// The size of `others`.
    bytes: usize,
    /// When `others` has waited for `delivery.linger`.
    due: Option<Instant>,
    /// The limits of a batch.
    limits: Budget,
    linger: Duration,
}

impl ProbationBatch {
    pub(super) fn new(settings: &DeliverySettings) -> Self {
        Self {
            suspects: Vec::new(),
            others: Vec::new(),
            bytes: 0,
            due: None,
            limits: Budget {
                messages: settings.ordinary_batch_size(),
                bytes: settings.batch_bytes,
            },
            linger: settings.linger,
        }
    }

    pub(super) fn push_suspect(&mut self, received: Received) {
        self.suspects.push(received);
    }

    pub(super) fn push(&mut self, received: Received, now: Instant) {
        self.due.get_or_insert(now + self.linger);
        self.bytes += received.envelope().weight();
        self.others.push(received);
    }

    pub(super) const fn len(&self) -> usize {
        self.suspects.len() + self.others.len()
    }

    /// Returns the state of the batch that [`release_next`](Self::release_next) would pass on.
    pub(super) fn next_batch(&self, now: Instant) -> GatheredBatch {
        let is_full = self.others.len() >= self.limits.messages || self.bytes >= self.limits.bytes;
        match self.due {
            _ if !self.suspects.is_empty() => GatheredBatch::Suspect,
            None => GatheredBatch::Empty,
            Some(_) if is_full => GatheredBatch::Full,
            Some(due) if due <= now => GatheredBatch::Due,
            Some(_) => GatheredBatch::Lingering,
        }
    }

    /// Passes the suspects to `output`, or the others if there is no suspect. The suspects go
    /// first, since one of the others could crash the process while they wait.
    pub(super) fn release_next(&mut self, output: &mut Output, now: Instant) {
        if self.suspects.is_empty() {
            self.release_all(output, now);
        } else {
            output.push_suspects(std::mem::take(&mut self.suspects));
        }
    }

    pub(super) fn release_all(&mut self, output: &mut Output, now: Instant) {
        self.bytes = 0;
        self.due = None;
        for received in std::mem::take(&mut self.others) {
            output.push(received, now);
        }
        output.push_suspects(std::mem::take(&mut self.suspects));
    }
}
