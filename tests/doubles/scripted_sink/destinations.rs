//! Lets the scripted sink respond to single requests, with the subject as their destination.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use jetsink_disposition::Fault;
use jetsink_message::envelope::Envelope;

use super::{ScriptedSink, Warehouse};
use crate::Step;

/// How one destination responds to every request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DestinationFault {
    /// With an unclear error, such as 404.
    Unclear,
    /// With "down", such as 403.
    Down,
    /// With "slow down", such as 503, and perhaps a pause.
    Throttles(Option<Duration>),
    /// Never, even after the destination has recovered.
    Hangs,
}

impl Warehouse {
    /// Changes how the destination of this subject responds; `None` = it stores its messages.
    pub fn set_destination_fault(&self, subject: &str, fault: Option<DestinationFault>) {
        let faults = &mut self.lock().destination_faults;
        match fault {
            Some(fault) => faults.insert(subject.to_owned(), fault),
            None => faults.remove(subject),
        };
    }
}

impl ScriptedSink {
    /// Stores one message, unless its destination, the message or the whole sink fails.
    ///
    /// # Errors
    /// The fault that the script gives it.
    pub async fn respond(self: Arc<Self>, envelope: Envelope) -> Result<(), Fault> {
        let latency = self.warehouse.lock().latency;
        tokio::time::sleep(latency).await;
        self.hang_if_dead().await;
        match self.respond_now(&envelope) {
            Some(result) => result,
            None => std::future::pending().await,
        }
    }

    /// `None`: the request hangs.
    fn respond_now(&self, envelope: &Envelope) -> Option<Result<(), Fault>> {
        let mut contents = self.warehouse.lock();
        contents.writes += 1;
        let sequence = envelope.stream_sequence;
        let of_record = contents.faults.get(&sequence).copied();
        let fault = match contents.destination_faults.get(&envelope.subject).copied() {
            Some(DestinationFault::Hangs) => return None,
            Some(DestinationFault::Unclear) => Some(Fault::transient("scripted: 404")),
            Some(DestinationFault::Down) => Some(Fault::sink_down("scripted: 403")),
            Some(DestinationFault::Throttles(retry_after)) => Some(Fault::Throttled {
                detail: "scripted: 429".into(),
                retry_after,
            }),
            None => contents
                .fault_of_all(&[])
                .or_else(|| contents.fault_of_any_record())
                .or_else(|| contents.own_fault(sequence, of_record?)),
        };
        if fault.is_none() {
            self.keep(&mut contents, envelope, &HashSet::new());
        } else {
            self.warehouse.journal.write(Step::Wrote {
                sequences: vec![sequence],
                committed: 0,
            });
        }
        Some(fault.map_or(Ok(()), Err))
    }
}
