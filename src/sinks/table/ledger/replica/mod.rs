//! The settings `replica` and `follow_source`: the table is the copy of another, the *source*
//! (docs/guides/replica.md, adr/0039-the-copy-is-the-mapping.md).
//!
//! | module | job |
//! |---|---|
//! | `added_columns` | finds the new columns whose defaults differ from those of the source |
//! | `events` | with `follow_source`, groups the messages of a transaction by their fields |
//! | `guards` | refuses the events that the stored row shows to be incomplete, in any mirror |
//! | `mapping` | finds the column of each field, or the reason why an event must wait |
//! | `values` | restores the values that the decoded row cannot express |
//! | `warnings` | names the ways in which the copy differs from its source without an error |

mod added_columns;
mod events;
mod guards;
mod mapping;
mod values;
mod warnings;

#[cfg(test)]
mod tests;

pub(super) use self::added_columns::with_varying_default;
pub(super) use self::events::{EventRow, SourceEvent, SourceEvents};
pub(super) use self::guards::{BoundGuard, EventGuards};
pub(super) use self::mapping::{FieldMapping, Misfit};
pub(super) use self::values::{may_need_restoring, source_value};
pub(super) use self::warnings::{ReplicaWarnings, warn_of_own_defaults};
