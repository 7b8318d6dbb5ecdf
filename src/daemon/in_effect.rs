//! The configuration in effect, and those to which a failed reload goes back.

use std::sync::Arc;
use std::time::Duration;

use jetsink_config::Loaded;
use jetsink_pipeline::longest_stop;
use parking_lot::Mutex;

/// Clones share the state. The supervisor changes it.
#[derive(Clone, Debug)]
pub(super) struct InEffect(Arc<Mutex<Configurations>>);

#[derive(Debug)]
struct Configurations {
    current: Arc<Loaded>,
    /// Until `current` has started: the last one that has run, and the one right before `current`.
    fallbacks: Vec<Arc<Loaded>>,
}

impl InEffect {
    pub(super) fn new(current: Arc<Loaded>) -> Self {
        let fallbacks = Vec::new();
        Self(Arc::new(Mutex::new(Configurations { current, fallbacks })))
    }

    pub(super) fn current(&self) -> Arc<Loaded> {
        Arc::clone(&self.0.lock().current)
    }

    /// The current configuration and the fallbacks. No other pipeline may take what they use.
    pub(super) fn all(&self) -> Vec<Arc<Loaded>> {
        let Configurations { current, fallbacks } = &*self.0.lock();
        fallbacks.iter().chain([current]).cloned().collect()
    }

    /// The longest stop of what can be running.
    pub(super) fn longest_stop(&self) -> Duration {
        let all = self.all();
        let stops = all.iter().map(|loaded| longest_stop(&loaded.settings));
        stops.max().unwrap_or_default()
    }

    /// Notes a reload without a restart.
    pub(super) fn swap(&self, new: Arc<Loaded>) {
        self.0.lock().current = new;
    }

    /// Notes a reload whose start can still fail.
    pub(super) fn attempt(&self, new: Arc<Loaded>) {
        let Configurations { current, fallbacks } = &mut *self.0.lock();
        fallbacks.truncate(1);
        fallbacks.push(std::mem::replace(current, new));
    }

    /// Notes that the current configuration has started.
    pub(super) fn confirm(&self) {
        self.0.lock().fallbacks.clear();
    }

    /// Goes back to the configuration before. Returns false if there is none.
    pub(super) fn fall_back(&self) -> bool {
        let Configurations { current, fallbacks } = &mut *self.0.lock();
        let Some(earlier) = fallbacks.pop() else {
            return false;
        };
        *current = earlier;
        true
    }
}
