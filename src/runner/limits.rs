//! Fits the limits of the settings to what the bound durable allows.
//!
//! Three groups of messages share the durable's `max_ack_pending`: those in batches, which take one
//! *permit* each; rejected messages, which are *parked* until their dead letters are confirmed; and
//! failed messages in the *waiting room*. A window that grows (`output/window.rs`) uses that room
//! too.

use jetsink_delivery::{BacklogStrategy, Budget};
use tracing::info;

use super::settings::DeliverySettings;
use super::unacked::{MemoryLoad, WaitingLimit};

/// How many messages can wait for a retry without using the permits of the batches.
const WAITING_ROOM: usize = 5_000;
/// While the sink stores one large batch, it encodes a second batch, and a third batch arrives.
const MAX_LARGE_BATCHES: usize = 3;

/// How many messages one batch, and all batches together, may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BatchLimits {
    pub(super) batch_size: usize,
    pub(super) permits: usize,
}

/// Returns the limits for a fast sink, or `None` if the settings allow no large batches.
fn large_batches(settings: &DeliverySettings) -> Option<BatchLimits> {
    let batch_size = settings.batch_size;
    let batches = settings.max_in_flight_batches.min(MAX_LARGE_BATCHES);
    let permits = batch_size.saturating_mul(batches);
    (settings.backlog_strategy == BacklogStrategy::LargeBatches).then_some(BatchLimits {
        batch_size,
        permits: permits.max(settings.ordinary_messages()),
    })
}

/// Returns the `max_ack_pending` that large batches need without taking room from parked or waiting
/// messages. Returns `None` if the settings allow no large batches.
pub fn ack_pending_for_large_batches(settings: &DeliverySettings) -> Option<usize> {
    let permits = large_batches(settings)?.permits;
    let (_, unlimited) = fit_memory(settings, settings.batch_bytes, None);
    let others = unlimited.parked.messages.saturating_add(WAITING_ROOM);
    Some(permits.saturating_add(others))
}

/// Returns the limits of large batches, if the settings and the durable allow them. Their limits in
/// bytes are the ordinary limits.
pub(super) fn fit_large_batches(
    settings: &DeliverySettings,
    max_ack_pending: Option<usize>,
) -> Option<BatchLimits> {
    let needed = ack_pending_for_large_batches(settings)?;
    large_batches(settings).filter(|_| max_ack_pending.is_none_or(|limit| limit >= needed))
}

/// Returns the waiting room of a durable without a limit. The widest window fits into it, so all
/// messages in memory can fail and still leave the reserve for witnesses free.
pub fn wanted_waiting_room(settings: &DeliverySettings) -> usize {
    if settings.backlog_strategy == BacklogStrategy::Window {
        WAITING_ROOM.max(settings.max_messages() - settings.ordinary_messages())
    } else {
        WAITING_ROOM
    }
}

/// Returns how many messages one pull may ask for. Two pulls can be open.
pub fn max_pull_messages(settings: &DeliverySettings) -> usize {
    let messages = if settings.backlog_strategy == BacklogStrategy::Window {
        settings.max_messages()
    } else {
        settings.ordinary_messages()
    };
    (messages / 2).max(1)
}

/// Returns the waiting room that `max_ack_pending` leaves beside the batches and the parked
/// messages. There is no waiting room if a waiting message blocks the other messages, or their
/// acknowledgements, anyway.
pub(super) fn fit_waiting_room(
    settings: &DeliverySettings,
    bounds: MemoryLoad,
    max_ack_pending: Option<usize>,
    waiting_blocks_others: bool,
) -> WaitingLimit {
    if waiting_blocks_others {
        return WaitingLimit::default();
    }
    let used = bounds.batches.messages + bounds.parked.messages;
    let limit = max_ack_pending.filter(|limit| *limit > 0);
    let wanted = wanted_waiting_room(settings);
    let messages = limit.map_or(wanted, |limit| limit.saturating_sub(used).min(wanted));
    WaitingLimit {
        messages,
        needed_ack_pending: (messages < wanted).then_some(used.saturating_add(wanted)),
    }
}

/// The ordinary batch size and limits of memory, lowered to what the durable allows. All messages in
/// memory, with the parked ones, must stay below its `max_ack_pending`. Otherwise the server would
/// deliver nothing new.
pub(super) fn fit_memory(
    settings: &DeliverySettings,
    pull_bytes: usize,
    max_ack_pending: Option<usize>,
) -> (usize, MemoryLoad) {
    let mut batch_size = settings.ordinary_batch_size();
    let wanted = settings.ordinary_messages().max(1);
    let limit = max_ack_pending
        .filter(|limit| *limit > 0)
        .unwrap_or(usize::MAX);
    // Parked messages get a quarter by default, and at most half of the durable's limit.
    let parked = settings
        .max_parked
        .unwrap_or_else(|| (limit / 4).min(wanted / 4))
        .clamp(1, limit.div_ceil(2));
    let permits = wanted.min(limit.saturating_sub(parked)).max(1);
    if permits < wanted {
        // Leave room for two batches.
        batch_size = batch_size.min(permits.div_ceil(2)).max(1);
        info!(
            max_ack_pending = limit,
            batch_size,
            needed = wanted.saturating_add(settings.max_parked.unwrap_or(wanted / 4).max(1)),
            "the durable allows fewer unsettled messages than the batches need, so jetsink uses fewer or smaller batches; for full \
             batches set max_ack_pending of the durable to the number in `needed`"
        );
    }
    let bytes = pull_bytes.saturating_mul(settings.max_in_flight_batches);
    let bounds = MemoryLoad {
        batches: Budget {
            messages: permits,
            bytes,
        },
        parked: Budget {
            messages: parked,
            bytes: settings.parked_bytes,
        },
    };
    (batch_size, bounds)
}

/// The crash limit must be below `max_deliver`, since the server gives up after the last delivery.
/// But if `max_deliver` is 2 or 3, the limit equals it: otherwise a single crash could dead-letter
/// all messages in memory.
pub(super) fn fit_crash_limit(configured: u64, max_deliver: Option<u64>) -> u64 {
    match max_deliver {
        Some(max_deliver) if max_deliver <= configured => {
            let limit = if max_deliver > 3 {
                max_deliver - 1
            } else {
                max_deliver.max(2)
            };
            // The check at the start has warned of this `max_deliver` already.
            info!(
                max_deliver,
                crash_limit = limit,
                "max_deliver of the durable is not above delivery.crash_limit, so jetsink uses a lower crash_limit; to avoid this, set max_deliver = -1"
            );
            limit
        }
        Some(_) | None => configured,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn growing(strategy: BacklogStrategy, ordinary: usize, ceiling: usize) -> DeliverySettings {
        DeliverySettings {
            backlog_strategy: strategy,
            grows_from: Some(ordinary),
            batch_size: ceiling,
            ..DeliverySettings::default()
        }
    }

    #[test]
    fn large_batches_take_no_room_from_other_messages() {
        assert_eq!(fit_large_batches(&DeliverySettings::default(), None), None);
        let settings = growing(BacklogStrategy::LargeBatches, 2000, 10_000);
        for too_small in [1, 1000, 15_667, 36_999] {
            assert_eq!(fit_large_batches(&settings, Some(too_small)), None);
        }
        for limit in [Some(37_000), None] {
            let (_, mut bounds) = fit_memory(&settings, settings.batch_bytes, limit);
            bounds.batches.messages = fit_large_batches(&settings, limit).unwrap().permits;
            assert_eq!(
                fit_waiting_room(&settings, bounds, limit, false).messages,
                WAITING_ROOM
            );
        }
    }

    #[test]
    fn large_batches_stay_within_the_written_limits() {
        for (batch_size, batches, permits) in [
            (10_000, 4, 30_000),
            (10_000, 1, 10_000),
            (10_000, 16, 32_000),
            (2500, 4, 8000),
        ] {
            let mut settings = growing(BacklogStrategy::LargeBatches, 2000, batch_size);
            settings.max_in_flight_batches = batches;
            let expected = BatchLimits {
                batch_size,
                permits,
            };
            assert_eq!(fit_large_batches(&settings, None), Some(expected));
        }
    }

    #[test]
    fn a_window_has_the_room_that_the_durable_leaves_beside_the_parked_messages() {
        let settings = growing(BacklogStrategy::Window, 100, 2500);
        for (limit, widest) in [(None, 10_000), (Some(5534), 5434), (Some(1000), 900)] {
            let (batch_size, bounds) = fit_memory(&settings, settings.batch_bytes, limit);
            assert_eq!((batch_size, bounds.batches.messages), (100, 400));
            let room = fit_waiting_room(&settings, bounds, limit, false);
            assert_eq!(400 + room.messages, widest);
        }
    }
}
