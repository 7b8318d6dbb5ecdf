//! `jetsink run --to`, `jetsink init` and backfills, as a user types them.

mod backfill;
mod destinations;
mod flags;
mod shell;
