//! The private parts of the settings, for the tests in `tests/`.

use crate::config::{Loaded, Settings};
use crate::runner::DeliverySettings;
use crate::sinks::SinkTable;
use crate::stages::GateSettings;
use crate::stages::authenticity::Authenticity;
use crate::stages::metadata::MetadataSettings;
use crate::stages::policy::Policy;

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

impl GateSettings {
    /// Replaces `[message_authenticity]`.
    #[must_use]
    pub fn with_authenticity(self, authenticity: Authenticity) -> Self {
        Self {
            authenticity,
            ..self
        }
    }

    /// Replaces `[message_metadata]`.
    #[must_use]
    pub fn with_metadata(self, metadata: MetadataSettings) -> Self {
        Self { metadata, ..self }
    }

    /// Replaces `[pre_sink_policy]`.
    #[must_use]
    pub fn with_policy(self, policy: Policy) -> Self {
        Self { policy, ..self }
    }
}
