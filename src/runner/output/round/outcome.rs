//! The purpose and the outcome of a round, which is one attempt to check, write and settle a batch.

use std::collections::HashMap;

use jetsink_delivery::{Committed, InFlight, KeyClaim, Skipped};
use jetsink_diagnostics::Detail;
use jetsink_disposition::{RetryHistory, Verdict};
use jetsink_message::envelope::Identity;
use tokio::time::Instant;

use crate::queues::FirstTry;
use crate::work::Work;

/// Why a round runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum RoundPurpose {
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
pub(crate) struct Bypass {
    pub(crate) blocker: Identity,
    pub(crate) followers: Vec<Work>,
    /// When the wait of the record began.
    pub(crate) since: Instant,
    /// Applies if one of the followers is stored.
    pub(crate) verdict: Verdict,
}

/// A stored message that is acknowledged only when all older messages of its key are settled. After
/// a crash it then comes again with them, and is the last write once more.
#[derive(Debug)]
pub(crate) struct HeldAck {
    pub(crate) committed: Committed,
    pub(crate) claim: KeyClaim,
}

/// The result of a round, and the work that it leaves to the event loop.
#[derive(Debug, Default)]
pub(crate) struct RoundOutcome {
    pub(crate) purpose: RoundPurpose,
    /// Records for another round.
    pub(crate) retries: Vec<Work>,
    /// Records whose requests are still in flight, with their earlier failures.
    pub(crate) in_flight: Vec<(InFlight, HashMap<Identity, RetryHistory>)>,
    /// Stored messages that the round has not acknowledged: those of a replay, or of a durable
    /// with the ack policy `all`, where an ack must wait for all earlier messages. With early
    /// pulls, the messages of the last write are here too.
    pub(crate) unacknowledged: Vec<Committed>,
    /// The message that a bypass has stored.
    pub(crate) bypassed_by: Option<HeldAck>,
    /// Messages that the transform has skipped. No round waits for their acknowledgement.
    pub(crate) skipped: Vec<Skipped>,
    /// Why the sink cannot be reached, if it cannot.
    pub(crate) hold: Option<Detail>,
    /// Whether the sink committed anything.
    pub(crate) committed: bool,
    /// Whether the last write failed in a way that can mean an outage.
    pub(crate) failed: bool,
    /// Whether the last write had an unclear error.
    pub(crate) is_unclear: bool,
    /// Whether records were left unsent because jetsink stops.
    pub(crate) is_cut_short: bool,
    /// A guard that delays the queue's next batch until the loop has put `retries` back. With
    /// `delivery.strict`, no later record may overtake a failed record.
    pub(super) _first_try: Option<FirstTry>,
}
