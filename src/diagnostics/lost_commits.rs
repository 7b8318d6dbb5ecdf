//! The warning for a database with a ledger that has gone back in time.

/// `first` follows the ledger's newest entry, so the commands apply no message from before the
/// ledger.
pub(crate) fn describe_lost_commits(first: u64, last: u64) -> String {
    format!(
        "the ledger lacks acknowledged messages, as after a restore or a failover of the database. \
         List them with: jetsink audit -c FILE --sequence {first}..{last}; \
         apply them with: jetsink audit -c FILE --repair {first}..{last}"
    )
}
