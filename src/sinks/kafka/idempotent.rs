//! Stores records without a transaction. Each one counts when the broker has confirmed it.
//!
//! A *gapless* producer stops for good at its first failed record, which keeps the order.

use std::sync::Arc;
use std::time::Duration;

use jetsink_disposition::Fault;
use rdkafka::error::RDKafkaErrorCode as Code;

use super::context::{Reports, Stored};
use super::error::is_caused_by_gap;
use super::producer::{Producer, Until};
use super::record::Scratch;
use super::request::{Request, shared_fault};

/// How long jetsink waits for further reports after a gapless producer has stopped.
const LAST_REPORTS_TIMEOUT: Duration = Duration::from_secs(1);

/// Stores each record, whatever happens to the others.
pub(super) async fn store(request: &mut Request<'_>, producer: &Producer) -> Result<(), Fault> {
    let reports = Arc::default();
    request.send_all(request.pending(), producer, &reports);
    let stored = |position, _| request.report_stored(position);
    let mut failures = request
        .wait_for(producer, &reports, Until::Complete, stored)
        .await?;
    request.set_pending(failures.iter().map(|(position, _)| *position).collect());
    request.report_culprits(&failures)?;
    failures.retain(|(position, _)| request.pending().binary_search(position).is_ok());
    if failures.is_empty() {
        Ok(())
    } else {
        Err(shared_fault(&failures, producer))
    }
}

/// Stores no record behind a failed one of its partition. `producer` must be gapless, and must not
/// be used again after an error.
pub(super) async fn store_in_order(
    request: &mut Request<'_>,
    producer: &Producer,
) -> Result<(), Fault> {
    while !request.pending().is_empty() {
        // A broker enforces the order only after it has stored a producer's first record in a
        // partition. So nothing is sent behind such a record until it is confirmed.
        let unconfirmed = producer.first_unconfirmed(request.pending_routes());
        let count = unconfirmed.map_or(usize::MAX, |index| index + 1);
        let first_of_partition =
            unconfirmed.and_then(|index| request.pending().get(index).copied());
        let reports = Arc::<Reports>::default();
        let mut scratch = Scratch::default();
        let mut sent = 0;
        for &position in request.pending().iter().take(count) {
            sent += 1;
            // A record that librdkafka does not queue leaves no gap that would stop the later ones.
            if !request.send(position, producer, &reports, &mut scratch) {
                break;
            }
        }
        let stored = |position, stored: Stored| {
            request.report_stored(position);
            if first_of_partition == Some(position)
                && let Some(route) = request.route(position)
            {
                producer.confirm(route, stored.partition);
            }
        };
        let mut failures = request
            .wait_for(producer, &reports, Until::FirstFailure, stored)
            .await?;
        if !failures.is_empty() {
            // Who is to blame shows only in all reports of a Kafka batch together.
            let rest = producer.wait_for(&reports, Until::Silence, LAST_REPORTS_TIMEOUT, stored);
            failures.extend(rest.await?);
            failures.sort_unstable_by_key(|(position, _)| *position);
            request.remove_first_pending(sent);
            let mut unstored = reports.outstanding();
            unstored.extend(failures.iter().map(|(position, _)| *position));
            unstored.extend(request.pending());
            unstored.sort_unstable();
            request.set_pending(unstored);
            return Err(fault_of_rest(request, &failures, producer));
        }
        request.remove_first_pending(sent);
    }
    Ok(())
}

/// Gives the culprits their faults. Records that were only stopped with them have not failed.
fn fault_of_rest(
    request: &mut Request<'_>,
    failures: &[(usize, Code)],
    producer: &Producer,
) -> Fault {
    let unstored = request.pending().len();
    if let Err(fault) = request.report_culprits(failures) {
        return fault;
    }
    let has_culprit = request.pending().len() < unstored;
    let is_stopped_by_other_write =
        producer.has_stopped_at_gap() && failures.iter().all(|(_, code)| is_caused_by_gap(*code));
    if has_culprit || is_stopped_by_other_write {
        Fault::Deferred
    } else {
        shared_fault(failures, producer)
    }
}
