//! The check of a letter immediately before `--through-pipeline` writes it, and the size of a batch
//! in which no checked letter has to wait for another.

use std::time::Duration;

use jetsink_config::Settings;
use jetsink_delivery::BoxFuture;
use jetsink_message::envelope::Identity;
use jetsink_runner::WriteCheck;

use super::pass::{PendingLetter, RedrivePass};

/// The most writes in a batch that can replace a value, if the sink must keep their order.
const MAX_ORDERED: usize = 16;
/// The most concurrent writes in a batch.
const MAX_CONCURRENT: usize = 192;
/// Under `delivery.rate_limit`, a batch has only the writes that can begin within this time.
const MAX_PACED_TIME: Duration = Duration::from_secs(1);
/// The same time for writes that can replace a value, whose check must be recent.
const MAX_PACED_OVERWRITING_TIME: Duration = Duration::from_millis(100);

/// Decides about the letters of one batch.
pub(super) struct LastCheck<'a, 'p> {
    pub(super) pass: &'a mut RedrivePass<'p>,
    /// A letter that has become outdated or uncertain is reported, and removed from this list.
    pub(super) batched: &'a mut Vec<(Identity, PendingLetter)>,
}

impl WriteCheck for LastCheck<'_, '_> {
    fn permits(&mut self, message: Identity) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let pass = &mut *self.pass;
            if pass.lock.permit_write().await.is_err() {
                return false;
            }
            let mut batched = self.batched.iter_mut();
            let Some((_, pending)) = batched.find(|(identity, _)| *identity == message) else {
                return false;
            };
            let verdict = &mut pending.verdict;
            let counted = verdict.safety;
            pass.overwrites.check_again(pass.session, verdict).await;
            pass.safety_counts.reclassify(counted, verdict.safety);
            let Some(why) = verdict.kept.take() else {
                return true;
            };
            pass.keep(&pending.letter, &why.0);
            self.batched.retain(|(identity, _)| *identity != message);
            false
        })
    }
}

/// Returns the most letters in a batch. Single requests are limited to those that begin at once,
/// since a kill repeats the whole batch.
pub(super) fn max_batched(settings: &Settings) -> usize {
    if settings.sink_facts().delivery.has_request_per_message {
        sent_within(settings, MAX_PACED_TIME)
    } else {
        usize::MAX
    }
}

/// Returns the most writes in a batch that can replace a value: as many as the sink sends at once.
pub(super) fn max_overwriting(settings: &Settings) -> usize {
    sent_within(settings, MAX_PACED_OVERWRITING_TIME)
}

fn sent_within(settings: &Settings, time: Duration) -> usize {
    let delivery = &settings.delivery;
    sent_at_once(
        settings.sink_facts().delivery.max_requests_in_flight,
        delivery.allows_concurrent_requests(),
        delivery.rate_limit.map(|rate| rate * time.as_secs_f64()),
    )
}

/// `paced` is the number of requests that the rate limit allows, if there is one.
fn sent_at_once(max_requests: Option<usize>, is_concurrent: bool, paced: Option<f64>) -> usize {
    let unpaced = match (max_requests, is_concurrent) {
        (Some(max_requests), true) => max_requests.min(MAX_CONCURRENT),
        (Some(_), false) => 1,
        (None, true) => MAX_CONCURRENT,
        (None, false) => MAX_ORDERED,
    };
    let Some(paced) = paced else {
        return unpaced;
    };
    let fitting = (1_u32..).take_while(|writes| f64::from(*writes) <= paced);
    fitting.take(unpaced).count().max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_has_only_the_writes_that_the_sink_sends_at_once() {
        for (max_requests, is_concurrent, paced, expected) in [
            (Some(64), true, None, 64),
            (Some(1000), true, None, MAX_CONCURRENT),
            (Some(64), false, None, 1),
            (None, true, None, MAX_CONCURRENT),
            (None, false, None, MAX_ORDERED),
            (Some(64), true, Some(0.05), 1),
            (Some(64), true, Some(5.5), 5),
            (Some(64), true, Some(1e9), 64),
        ] {
            assert_eq!(sent_at_once(max_requests, is_concurrent, paced), expected);
        }
    }
}
