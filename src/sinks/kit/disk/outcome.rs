//! Collects the result of each record that a sink writes to disk, and reports them to the write
//! loop.

use jetsink_disposition::Fault;

use crate::driver::Call;

/// The results of writing one batch. Records are identified by their indexes in the batch. A record
/// that is in neither list is written again.
#[derive(Debug, Default)]
pub struct CommitResults {
    pub committed: Vec<usize>,
    pub failed: Vec<(usize, Fault)>,
}

impl CommitResults {
    pub fn commit(&mut self, records: impl IntoIterator<Item = usize>) {
        self.committed.extend(records);
    }

    pub fn fail(&mut self, records: impl IntoIterator<Item = usize>, fault: &Fault) {
        self.failed
            .extend(records.into_iter().map(|record| (record, fault.clone())));
    }
}

impl CommitResults {
    /// Turns the outages of single partitions into an outage of the whole sink, unless `works`
    /// shows that the sink can still write elsewhere.
    pub fn escalate_to_sink_down_unless(&mut self, works: impl FnOnce() -> bool) {
        let is_partition_down =
            |(_, fault): &(usize, Fault)| matches!(fault, Fault::PlaceDown { .. });
        if !self.failed.iter().any(is_partition_down) || works() {
            return;
        }
        for (_, fault) in self
            .failed
            .iter_mut()
            .filter(|failed| is_partition_down(failed))
        {
            *fault = Fault::sink_down(&*fault);
        }
    }

    /// Reports the results of single records to `call`, the write loop's handle for this write. The
    /// return value applies to all records that were not reported that way.
    pub(super) fn report(self, call: &Call<'_>) -> Result<(), Fault> {
        if self.failed.is_empty() && self.committed.len() == call.positions().len() {
            return Ok(());
        }
        let mut shared_fault = None;
        for (record, fault) in self.failed {
            // A fault is unclear if it does not show whether the record or the sink is to blame.
            // Reported for a single record, it would count against that record, although a disk
            // fails for a whole partition.
            if fault.is_unclear() {
                shared_fault.get_or_insert(fault);
            } else {
                call.report(record, Err(fault));
            }
        }
        self.committed
            .into_iter()
            .for_each(|record| call.report(record, Ok(())));
        Err(shared_fault
            .unwrap_or_else(|| Fault::transient("the sink gave no result for this record")))
    }

    /// Gives each duplicate in the batch the result of the message's first occurrence, which alone
    /// was written. Each pair has the index of a duplicate and that of the first occurrence.
    pub(crate) fn apply_to_copies(&mut self, copies: &[(usize, usize)]) {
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
