//! A changed set-up: what is refused, what holds, and what goes on.

pub(crate) mod buckets;
mod commands;
mod custom_sink;
mod destinations;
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
mod replays;
mod rotations;
mod sink_settings;
pub(crate) mod sinks;
pub(crate) mod support;
mod tokens;
mod updates;
mod webhooks;
