//! `jetsink run --to`, `jetsink init`, `jetsink export` and backfills, as a user types them.

mod advice;
mod backfill;
mod destinations;
mod export;
mod flags;
mod restore;
mod settings;
mod shell;
mod text;
mod watchers;
