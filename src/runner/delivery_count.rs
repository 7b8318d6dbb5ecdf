//! What the delivery count of a message allows (adr/0016).

/// From this delivery on, the message is the only one in memory.
pub(super) const SUSPECT: u64 = 4;
/// A message with at most this many deliveries left before the crash limit is taken alone. One
/// delivery can be lost with the client before jetsink sees it, and one must be left to read the
/// message.
pub(super) const ARRIVALS_LEFT: u64 = 3;

/// Whether a message with this delivery count must be the only one in memory.
pub(super) const fn is_suspect(deliveries: u64) -> bool {
    deliveries >= SUSPECT
}

/// Whether jetsink can give back a message with this delivery count. Each nak raises the count.
/// Naks alone must neither make a message a suspect nor bring it to the crash limit, however long
/// an outage lasts.
pub(super) const fn may_be_given_back(deliveries: u64, crash_limit: u64) -> bool {
    let next = deliveries.saturating_add(1);
    next < SUSPECT && next < crash_limit
}

/// Whether jetsink can stop extending the lease of a message with this delivery count: not when few
/// deliveries are left.
pub(super) const fn may_lapse(deliveries: u64, crash_limit: u64) -> bool {
    deliveries.saturating_add(ARRIVALS_LEFT) < crash_limit
}
