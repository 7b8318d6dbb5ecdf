//! Rules that depend on how often the server has delivered a message (adr/0016).
//!
//! The server counts every delivery, and at `delivery.crash_limit` jetsink dead-letters a message
//! unread, because the message may be crashing the process. Naks and expired leases raise the count
//! too, so these rules keep them from pushing a good message to that limit. The counts here are
//! those since the last clean stop (`clean_stops.rs`).

/// The highest delivery count that jetsink causes by its own naks.
const MAX_AFTER_NAKS: u64 = 3;
/// A message with at most this many deliveries left before the crash limit is taken alone. One
/// delivery can be lost with the client before jetsink sees it, and one must be left to read the
/// message.
pub(super) const RESERVED_DELIVERIES: u64 = 3;

/// Returns the delivery count from which a message is a *suspect*: it may crash the process, so it
/// is written alone. jetsink's own naks never raise a count that high.
pub(super) fn suspect_from(crash_limit: u64) -> u64 {
    crash_limit
        .saturating_sub(RESERVED_DELIVERIES)
        .max(MAX_AFTER_NAKS + 1)
}

/// Returns whether a message with this delivery count can share the memory with others after a
/// crash. If one of them crashes the process, all lose a delivery, and good ones must not reach the
/// crash limit. With a low limit this is stricter than [`suspect_from`].
pub(super) const fn can_spare_a_delivery(deliveries: u64, crash_limit: u64) -> bool {
    deliveries <= 1
        || (deliveries == 2 && crash_limit > RESERVED_DELIVERIES)
        || may_let_lease_expire(deliveries, crash_limit)
}

/// Returns whether jetsink can give back a message with this delivery count. Each nak raises the
/// count. Naks alone must neither make a message a suspect nor bring it to the crash limit, however
/// long an outage lasts.
pub(super) const fn count_allows_nak(deliveries: u64, crash_limit: u64) -> bool {
    deliveries < MAX_AFTER_NAKS && stays_below_crash_limit(deliveries, crash_limit)
}

/// Returns whether the next delivery of a message with this count is still below the crash limit.
pub(super) const fn stays_below_crash_limit(deliveries: u64, crash_limit: u64) -> bool {
    deliveries.saturating_add(1) < crash_limit
}

/// Returns whether jetsink can stop extending the lease of a message with this delivery count: not
/// when few deliveries are left.
pub(super) const fn may_let_lease_expire(deliveries: u64, crash_limit: u64) -> bool {
    deliveries.saturating_add(RESERVED_DELIVERIES) < crash_limit
}
