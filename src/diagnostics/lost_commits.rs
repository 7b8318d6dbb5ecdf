//! The texts for a database with a ledger that has gone back in time, and for its repair.

/// Follows "a repair" or "a restore", for a sink whose `sql` can overwrite or delete rows.
pub const ROWS_SET_BACK: &str = "applies messages out of order, so the statements in sql can set rows back to \
    older values. If a NULL parameter changes nothing, the setting merge_key protects the values that are written from \
    then on (docs/guides/own-tables.md#late-messages)";

/// A redrive commits an old message late, so a backup can lack it although it has newer messages.
const EARLIER_LOSSES: &str =
    "An earlier message that you have redriven can be missing too, so also audit without a range.";

pub const LEDGER_BEHIND: &str =
    "the ledger lacks acknowledged messages, as after a restore or a failover of the database";

/// `first` follows the ledger's newest entry, so the commands apply no message from before the
/// ledger.
pub fn advise_on_lost_commits(
    file: &str,
    first: u64,
    last: u64,
    can_set_rows_back: bool,
) -> String {
    let caution = if can_set_rows_back {
        format!(" A repair {ROWS_SET_BACK}.")
    } else {
        String::new()
    };
    format!(
        "repair the gap.{caution} {EARLIER_LOSSES} \
         List them with: jetsink audit -c {file} --sequence {first}..{last}; \
         apply them with:\n  jetsink audit -c {file} --repair {first}..{last}"
    )
}

/// For a ledger that may have begun after these messages were stored. A
/// repair would then apply them again, so none is advised.
pub fn advise_on_unexplained_gap(file: &str, first: u64, last: u64) -> String {
    format!(
        "they can also have been stored before the ledger was added, so look for them in your tables, \
         because a repair would apply a stored message again. {EARLIER_LOSSES} \
         List them with:\n  jetsink audit -c {file} --sequence {first}..{last}"
    )
}
