//! The states of one delivery, the transitions between them, and the ports that they call. These
//! types make sure that jetsink acknowledges no message before it is stored.
//!
//! ```text
//! Received ─screen(gate)──▶ Admitted ──write(sink)──▶ Committed ───▶ acknowledge
//!     │                        ├─ transient, sink down ─▶ Admitted   (retried in place, released, or held)
//!     ├──▶ Rejected ◀──────────┘ refused by the sink, or attempts used up; or read from the stream
//!     │       └─ dead_letter(publisher) ─▶ DeadLettered ─▶ acknowledge | terminate
//!     │          (publish failed: Rejected comes back)
//!     └──▶ Skipped ───▶ acknowledge   (the `keep` of a transform is false)
//! ```
//!
//! Each state is its own struct. Each transition consumes the old state and calls the port itself.
//! `acknowledge` and `terminate` exist only on `Committed`, `DeadLettered`, `Skipped` and
//! `Marker`. Each of these is built in one function, right after the line that awaited the
//! confirmation or decided that there is nothing to store. Dropping a delivery sends nothing, so
//! the server delivers the message again.
//!
//! This directory stays flat and small. All its files can see the private fields, so all of them
//! must be read to trust it.

mod abilities;
mod admitted;
mod backlog;
mod batch;
mod history;
mod in_flight;
mod key_claim;
mod notices;
mod ports;
mod received;
mod recent_commits;
mod rejected;
mod settlement;
mod skipped;
mod stop_note;
mod turn;

pub use admitted::write;
pub use admitted::{LookupResult, write_paced};
pub use batch::{FaultContext, NewerWrites, Origin};
pub use in_flight::{InFlight, LateResult};
pub use key_claim::{KeyClaim, WeakKeyClaim};
pub use ports::{Effect, Gate, Judgement, Verdict};
pub use recent_commits::RecentCommits;
pub use rejected::Rejection;
pub use skipped::SkipProof;

pub use stop_note::{StopNote, StopNotes};
pub use {
    abilities::{ExpiredMessages, Memory, Rehearsal},
    admitted::{Admitted, CommitProof, Committed, WriteOutcome},
    backlog::BacklogStrategy,
    batch::{BatchOrder, WriteBatch, WriteReport},
    history::{StreamHistory, StreamUnavailable},
    notices::{SinkNotice, SinkNotices},
    ports::{
        Acker, BoxFuture, Budget, Confirm, ConsumerFacts, ConsumerWatch, DeadLetterError,
        DeadLetterPublisher, Guarantee, OlderStream, Presence, PublishReceipt, Settled, Sink,
        SinkLimits, SinkProfile, Source, SourceError, StreamAge, StreamEnd,
    },
    received::{Marker, Recalled, Received, Screened},
    rejected::{DeadLetterProof, DeadLettered, Rejected},
    settlement::{Lease, Settlement, SettlementKind},
    skipped::Skipped,
    turn::{Order, Turn, TurnOver, TurnQueue},
};
