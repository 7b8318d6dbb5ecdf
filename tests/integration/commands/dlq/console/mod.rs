//! `jetsink dlq ui`, in a real browser and over plain HTTP.

mod access;
mod browsing;
mod causes;
mod confirming;
mod editing;
mod encrypted;
pub(super) mod fixture;
mod folder;
mod results;
mod selecting;
