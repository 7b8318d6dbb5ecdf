//! Remembers which messages this process has settled, so that a late advisory about one of them has
//! no effect.

use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use jetsink_delivery::{Settlement, SettlementKind};

/// The size of the table. A sequence is stored at its remainder, and overwrites an earlier one.
const SLOTS: usize = 1 << 16;

/// The last sequences that were settled. The acker of a durable and the reader of its advisories
/// share it.
#[derive(Default)]
pub(crate) struct RecentSettlements(OnceLock<Box<[AtomicU64]>>);

impl RecentSettlements {
    /// Notes settlements that are sent now: their records or dead letters are stored.
    pub(crate) fn note(&self, settlements: &[Settlement]) {
        let slots = self
            .0
            .get_or_init(|| (0..SLOTS).map(|_| AtomicU64::new(0)).collect());
        for settlement in settlements
            .iter()
            .filter(|settlement| !matches!(settlement.kind(), SettlementKind::Nak { .. }))
        {
            let sequence = settlement.identity().sequence;
            slots
                .get(slot(sequence))
                .into_iter()
                .for_each(|slot| slot.store(sequence, Ordering::Release));
        }
    }

    /// Whether this sequence was settled recently.
    pub(crate) fn has(&self, sequence: u64) -> bool {
        let slot = self.0.get().and_then(|slots| slots.get(slot(sequence)));
        slot.is_some_and(|slot| slot.load(Ordering::Acquire) == sequence)
    }
}

fn slot(sequence: u64) -> usize {
    usize::try_from(sequence).unwrap_or(usize::MAX) % SLOTS
}

impl fmt::Debug for RecentSettlements {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("SettledLately")
    }
}
