//! What a destination's own catalog or files prove about the harm that a write would do.

/// A reason not to write, which the review of a start turns into a refusal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hazard {
    /// MySQL cannot turn off the triggers of a replica's table.
    Triggers {
        table: String,
        names: Vec<String>,
        /// The SQL that drops them.
        removal: String,
    },
    /// MySQL would fill these columns in UTC for jetsink, and in `zone` for other clients.
    TwoZones {
        table: String,
        columns: Vec<String>,
        zone: String,
        /// jetsink also writes a column of the type `timestamp`, so its session must stay in UTC.
        needs_utc: bool,
    },
    /// A statement stores a time in UTC in a `timestamp` column, and the session has another zone.
    ShiftedTimes { table: String, column: String },
    /// A crash of PostgreSQL empties these tables.
    Unlogged {
        tables: Vec<String>,
        /// The SQL that mends them.
        repair: String,
    },
    /// The table has no column in which jetsink can mark a deleted row.
    UnmarkedDeletes {
        table: String,
        /// The SQL that adds it. `None` if another column has its name.
        repair: Option<String>,
    },
    /// A Parquet column would get another type than it has in the newest object.
    OtherType {
        column: String,
        configured: String,
        stored: String,
        object: String,
    },
}
