//! Fits the limits of the settings to what the bound durable allows.
//!
//! Three groups of messages share the durable's `max_ack_pending`: those in batches, which take one
//! *permit* each; rejected messages, which are *parked* until their dead letters are confirmed; and
//! failed messages in the *waiting room*.

use tracing::info;

use super::settings::DeliverySettings;
use super::unacked::{MemoryLoad, WaitingLimit};
use crate::delivery::{BacklogStrategy, Budget};

/// How many messages can wait for a retry without using the permits of the batches.
pub(crate) const WAITING_ROOM: usize = 5_000;

/// How many messages one batch, and all batches together, may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BatchLimits {
    pub(super) batch_size: usize,
    pub(super) permits: usize,
}

impl BatchLimits {
    /// The limits for a fast sink under [`BacklogStrategy::LargeBatches`]. While the sink stores
    /// one batch, it encodes a second batch, and a third batch arrives.
    pub(super) const LARGE: Self = Self {
        batch_size: 10_000,
        permits: 30_000,
    };
}

/// Returns the `max_ack_pending` that large batches need without taking room from parked or waiting
/// messages. Returns `None` if the settings allow no large batches.
pub(crate) fn ack_pending_for_large_batches(settings: &DeliverySettings) -> Option<usize> {
    if settings.backlog_strategy != BacklogStrategy::LargeBatches {
        return None;
    }
    let (_, unlimited) = fit_memory(settings, settings.batch_bytes, None);
    Some((BatchLimits::LARGE.permits + WAITING_ROOM).saturating_add(unlimited.parked.messages))
}

/// Returns whether the settings and the durable allow large batches. Their limits in bytes are the
/// ordinary limits.
pub(super) fn allows_large_batches(
    settings: &DeliverySettings,
    max_ack_pending: Option<usize>,
) -> bool {
    ack_pending_for_large_batches(settings)
        .is_some_and(|needed| max_ack_pending.is_none_or(|limit| limit >= needed))
}

/// Returns the waiting room that `max_ack_pending` leaves beside the batches and the parked
/// messages. There is no waiting room if a waiting message blocks the other messages, or their
/// acknowledgements, anyway.
pub(super) fn fit_waiting_room(
    bounds: MemoryLoad,
    max_ack_pending: Option<usize>,
    waiting_blocks_others: bool,
) -> WaitingLimit {
    if waiting_blocks_others {
        return WaitingLimit::default();
    }
    let used = bounds.batches.messages + bounds.parked.messages;
    let limit = max_ack_pending.filter(|limit| *limit > 0);
    let messages = limit.map_or(WAITING_ROOM, |limit| {
        limit.saturating_sub(used).min(WAITING_ROOM)
    });
    WaitingLimit {
        messages,
        needed_ack_pending: (messages < WAITING_ROOM).then_some(used + WAITING_ROOM),
    }
}

/// The batch size and the limits of memory, lowered to what the durable allows. All messages in
/// memory, with the parked ones, must stay below its `max_ack_pending`. Otherwise the server would
/// deliver nothing new.
pub(super) fn fit_memory(
    settings: &DeliverySettings,
    pull_bytes: usize,
    max_ack_pending: Option<usize>,
) -> (usize, MemoryLoad) {
    let mut batch_size = settings.batch_size;
    let wanted = settings
        .batch_size
        .saturating_mul(settings.max_in_flight_batches)
        .max(1);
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

    #[test]
    fn large_batches_take_no_room_from_other_messages() {
        let mut settings = DeliverySettings {
            batch_size: 2000,
            ..DeliverySettings::default()
        };
        assert!(!allows_large_batches(&settings, None));
        settings.backlog_strategy = BacklogStrategy::LargeBatches;
        for too_small in [1, 1000, 15_667, 36_999] {
            assert!(!allows_large_batches(&settings, Some(too_small)));
        }
        for limit in [Some(37_000), None] {
            assert!(allows_large_batches(&settings, limit));
            let (_, mut bounds) = fit_memory(&settings, settings.batch_bytes, limit);
            bounds.batches.messages = BatchLimits::LARGE.permits;
            assert_eq!(
                fit_waiting_room(bounds, limit, false).messages,
                WAITING_ROOM
            );
        }
    }
}
