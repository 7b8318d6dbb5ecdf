//! A changed set-up: what is refused, what holds, and what goes on.

mod acceptances;
pub(crate) mod buckets;
mod commands;
mod custom_sink;
mod destinations;
pub(crate) mod expired_keys;
mod gaps;
mod harmless;
mod hazards;
mod hidden_values;
mod holds;
mod loads;
mod misread;
mod plugins;
mod privileges;
mod protection;
mod reloads;
mod remedies;
mod replays;
mod rotations;
mod sink_settings;
pub(crate) mod sinks;
pub(crate) mod support;
mod updates;
mod webhooks;
mod writers;
