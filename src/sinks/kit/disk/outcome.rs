//! The results of a batch.

use crate::disposition::Fault;
use crate::sinks::kit::driver::Call;

/// Results, each with the index of its record in the batch. A record without a result is written again.
#[derive(Debug, Default)]
pub(in crate::sinks) struct Outcome {
    pub(in crate::sinks) committed: Vec<usize>,
    pub(in crate::sinks) failed: Vec<(usize, Fault)>,
}

impl Outcome {
    pub(in crate::sinks) fn commit(&mut self, records: impl IntoIterator<Item = usize>) {
        self.committed.extend(records);
    }

    pub(in crate::sinks) fn fail(
        &mut self,
        records: impl IntoIterator<Item = usize>,
        fault: &Fault,
    ) {
        self.failed
            .extend(records.into_iter().map(|record| (record, fault.clone())));
    }
}

impl Outcome {
    /// If no other folder works either, reports that the whole sink is down and not only one folder.
    pub(in crate::sinks) fn blame_sink_unless(&mut self, works: impl FnOnce() -> bool) {
        let is_of_place = |(_, fault): &(usize, Fault)| matches!(fault, Fault::PlaceDown { .. });
        if !self.failed.iter().any(is_of_place) || works() {
            return;
        }
        for (_, fault) in self.failed.iter_mut().filter(|failed| is_of_place(failed)) {
            *fault = Fault::sink_down(fault.detail());
        }
    }

    /// Hands the results to the driver. Returns the result of the records that have none of their own.
    pub(super) fn report(self, call: &Call<'_>) -> Result<(), Fault> {
        if self.failed.is_empty() && self.committed.len() == call.positions().len() {
            return Ok(());
        }
        let mut shared = None;
        for (record, fault) in self.failed {
            // A disk fails for a whole partition, so only the name of a record can be its own cause.
            if fault.is_unclear() {
                shared.get_or_insert(fault);
            } else {
                call.report(record, Err(fault));
            }
        }
        self.committed
            .into_iter()
            .for_each(|record| call.report(record, Ok(())));
        Err(shared.unwrap_or_else(|| Fault::transient("the sink gave no result for this record")))
    }

    /// Gives copies the result of the first copy. Each pair has the index of a copy and of the first copy.
    pub(in crate::sinks) fn share(&mut self, copies: &[(usize, usize)]) {
        for (copy, first) in copies {
            if self.committed.contains(first) {
                self.committed.push(*copy);
            } else if let Some((_, fault)) = self.failed.iter().find(|(record, _)| record == first)
            {
                self.failed.push((*copy, fault.clone()));
            }
        }
    }
}
