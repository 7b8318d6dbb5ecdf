//! Lets a watcher work while its durable does not exist, since the advisories and the dead letters
//! of an application outlive its durable.
//!
//! Such a binding has a stand-in for the durable's state. The binding ends when a durable of that
//! name appears.

use jetsink_jetstream::api::{ConsumerConfig, ConsumerInfo};

use crate::durable::bind::{BindPlan, BoundConsumer};
use crate::settings::{ConsumerSettings, OnGone};

/// The creation time of the stand-in, which no real durable has.
const NEVER_CREATED: &str = "never";

/// Whether a bind succeeds without the durable. `on_gone = "exit"` applies once it has existed.
pub(super) fn is_tolerated(settings: &ConsumerSettings, plan: &BindPlan) -> bool {
    let has_existed = plan.last.as_ref().is_some_and(|last| !last.is_absent());
    settings.watches() && !(has_existed && settings.on_gone == OnGone::Exit)
}

pub(super) fn stand_in(durable: &str) -> ConsumerInfo {
    let config = ConsumerConfig {
        ack_policy: "explicit".into(),
        ..ConsumerConfig::default()
    };
    ConsumerInfo {
        name: durable.to_owned(),
        created: NEVER_CREATED.into(),
        config: config.with_defaults(),
        ..ConsumerInfo::default()
    }
}

pub(super) fn is_stand_in(info: &ConsumerInfo) -> bool {
    info.created == NEVER_CREATED
}

impl BoundConsumer {
    /// Whether this is the binding of a watcher whose durable does not exist.
    pub fn is_absent(&self) -> bool {
        is_stand_in(&self.info)
    }
}
