//! `jetsink check --connect` and `jetsink permissions`: tests create the problem for each finding, on new and old servers.

mod account;
mod consumers;
mod create_subjects;
mod created;
mod dead_letters;
mod defaults;
pub(crate) mod granted;
mod limits;
mod losses;
mod mistakes;
mod odd_numbers;
mod origin;
mod permissions;
mod retention;
mod rules;
mod sample;
mod schedules;
mod siblings;
mod sinks;
mod watched;
