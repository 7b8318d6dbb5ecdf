//! The purpose and the outcome of a round, which is one attempt to check, write and settle a batch.

use std::collections::HashMap;

use crate::delivery::{Committed, InFlight, KeyClaim, Skipped};
use crate::diagnostics::Detail;
use crate::disposition::RetryHistory;
use crate::message::envelope::Identity;
use crate::runner::queues::FirstTry;
use crate::runner::work::Work;

/// Why a round runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::runner) enum RoundPurpose {
    /// To store an ordinary batch.
    #[default]
    Store,
    /// To try records again that have failed while others were stored.
    Retry,
    /// To find out whether the sink works: each record is written alone, and the round ends at the
    /// first success.
    Trial,
    /// To store records that belong to no durable, so that none is acknowledged. They were rejected
    /// once before, so even many refusals say nothing against the sink.
    Replay,
}

/// A record that blocks its key, and the messages that the round tries if the record fails again.
#[derive(Debug)]
pub(in crate::runner) struct Bypass {
    pub(in crate::runner) blocker: Identity,
    pub(in crate::runner) followers: Vec<Work>,
}

/// A stored message that is acknowledged only when all older messages of its key are settled. After
/// a crash it then comes again with them, and is the last write once more.
#[derive(Debug)]
pub(in crate::runner) struct HeldAck {
    pub(in crate::runner) committed: Committed,
    pub(in crate::runner) claim: KeyClaim,
}

/// The result of a round, and the work that it leaves to the event loop.
#[derive(Debug, Default)]
pub(in crate::runner) struct RoundOutcome {
    pub(in crate::runner) purpose: RoundPurpose,
    /// Records for another round.
    pub(in crate::runner) retries: Vec<Work>,
    /// Records whose requests are still in flight, with their earlier failures.
    pub(in crate::runner) in_flight: Vec<(InFlight, HashMap<Identity, RetryHistory>)>,
    /// Stored messages that the round has not acknowledged: those of a replay, or of a durable
    /// with the ack policy `all`, where an ack must wait for all earlier messages. With early
    /// pulls, the messages of the last write are here too.
    pub(in crate::runner) unacknowledged: Vec<Committed>,
    /// The message that a bypass has stored.
    pub(in crate::runner) bypassed_by: Option<HeldAck>,
    /// Messages that the transform has skipped. No round waits for their acknowledgement.
    pub(in crate::runner) skipped: Vec<Skipped>,
    /// Why the sink cannot be reached, if it cannot.
    pub(in crate::runner) hold: Option<Detail>,
    /// Whether the sink committed anything.
    pub(in crate::runner) committed: bool,
    /// Whether the last write failed in a way that can mean an outage.
    pub(in crate::runner) failed: bool,
    /// Whether the last write had an unclear error.
    pub(in crate::runner) is_unclear: bool,
    /// Whether records were left unsent because jetsink stops.
    pub(in crate::runner) is_cut_short: bool,
    /// A guard that delays the queue's next batch until the loop has put `retries` back. With
    /// `delivery.strict`, no later record may overtake a failed record.
    pub(super) _first_try: Option<FirstTry>,
}
