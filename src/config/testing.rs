//! The private parts of the settings, for the tests in `tests/`.

use super::{Loaded, Settings};
use crate::runner::DeliverySettings;
use crate::sinks::SinkTable;

impl Loaded {
    /// The output of `show-config`.
    #[must_use]
    pub fn to_toml(&self) -> String {
        self.effective.to_toml()
    }

    /// The output of `show-config --format json`.
    #[must_use]
    pub fn to_json(&self) -> String {
        self.effective.to_json().to_string()
    }
}

impl Settings {
    /// `[delivery]`.
    #[must_use]
    pub const fn delivery(&self) -> &DeliverySettings {
        &self.delivery
    }

    /// `[sink]`.
    #[must_use]
    pub fn into_sink(self) -> Box<SinkTable> {
        self.sink
    }
}
