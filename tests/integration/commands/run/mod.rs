//! `jetsink run --to`, `jetsink init` and backfills, as a user types them.

mod advice;
mod archives;
mod backfill;
mod changed_lines;
pub(crate) mod changes;
mod closed_sink;
mod destinations;
mod directory;
mod edited_proposals;
mod few_warnings;
mod first_try;
mod flags;
mod losses;
mod missing_dead_letters;
mod near_misses;
mod pipes;
mod proposal_trials;
mod proposals;
mod quiet;
mod settings;
mod terminal;
mod text;
mod unset_secrets;
mod watchers;
