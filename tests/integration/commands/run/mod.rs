//! `jetsink run --to`, `jetsink init` and backfills, as a user types them.

mod advice;
mod backfill;
mod destinations;
mod flags;
mod quiet;
mod settings;
mod text;
mod watchers;
