//! The advice for a new field where `jetsink columns --add` does not work.

/// Follows the lines of the fields, or the command that lists them.
pub const LEDGER_STEPS: &str = "add the column if the table lacks it, add the line to columns and its parameter to \
    any statements in sql, and restart jetsink; earlier rows get no values";
