//! Handles a *late request*: a request to a slow destination that outlasts its write.
//!
//! The round (one attempt to store a batch) ends without the response, so that other destinations
//! are not delayed. The event loop then starts a separate round that only awaits the response.

use std::collections::HashMap;

use jetsink_delivery::InFlight;
use jetsink_disposition::RetryHistory;
use jetsink_message::envelope::Identity;

use super::{Round, RoundExecutor, RoundOutcome, RoundPurpose};

impl Round<'_> {
    /// Passes a late request to the event loop, with the earlier failures of its records. The
    /// records claim their keys, so newer records of their destination wait for the response.
    pub(super) fn leave_in_flight(&mut self, mut request: InFlight) {
        let mut histories = HashMap::new();
        for record in request.records_mut() {
            self.claim_key(record);
            histories.extend(self.histories.remove_entry(&record.identity()));
        }
        self.outcome.in_flight.push((request, histories));
    }
}

impl RoundExecutor {
    /// Waits for the response to a late request, and handles it like the result of any write.
    pub(crate) async fn finish_late_request(
        &self,
        mut request: InFlight,
        histories: HashMap<Identity, RetryHistory>,
    ) -> RoundOutcome {
        let mut round = Round::new(self, RoundPurpose::Store);
        round.is_late = true;
        round.write_began = request.write_began;
        round.histories = histories;
        // The keys stay claimed until the records are acknowledged.
        round.claim_guards.extend(
            request
                .records_mut()
                .filter_map(|record| record.claim_guard()),
        );
        let written = self.writer.finish(request).await;
        let is_single = false;
        round.handle_result(written, is_single).await;
        round.settle().await
    }
}
