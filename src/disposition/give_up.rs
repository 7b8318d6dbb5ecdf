//! The settings from which `verdict.rs` derives how long a failed message waits:
//! `delivery.give_up_after`, and the properties of the sink.

use std::borrow::Cow;
use std::time::Duration;

use jetsink_base::value::{Form, duration};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Deserializer};

/// The limit for the kinds of failure that have a limit even if `delivery.give_up_after` is not
/// set.
pub const DEFAULT_LIMIT: Duration = Duration::from_secs(600);

/// The value of `delivery.give_up_after`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GiveUpAfter {
    /// Messages wait without limit.
    Never,
    /// Messages wait for this time.
    Limit(Duration),
}

/// The properties of a sink that decide how jetsink treats the failure of only some messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartialOutages {
    /// A template gives messages different destinations: URLs, topics, tables or directories.
    pub has_template: bool,
    /// Programs behind the destination can be down for some kinds of messages, so a message that
    /// keeps failing while others are stored can still be good.
    pub looks_like_bad_messages: bool,
    /// Readers rely on every message of a key, in order, which a dead letter and its redrive would
    /// break. So a failing destination has no default limit.
    pub needs_whole_history: bool,
    /// The sink's keys are only subjects, so messages with different keys can concern the same value.
    pub has_subjects_as_keys: bool,
    /// A SQL statement has `must_match`, so a message fails while the row to change is missing.
    /// With `delivery.strict`, the message blocks a later message that may create the row, so the
    /// wait needs a limit.
    pub requires_matches: bool,
    /// Each request is a batch for one of several destinations.
    pub batches_by_destination: bool,
}

/// Why jetsink does not give up on a destination, or on a sink that refuses nearly everything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exemption {
    /// `delivery.strict` is set.
    Strict,
    /// There is no dead-letter stream, or that stream can lack the only copy of the
    /// payload.
    WouldLosePayload,
}

impl GiveUpAfter {
    /// Returns the limit of this `setting`, or `default` if it is not set. `None`: there is no limit.
    pub const fn limit_or(setting: Option<Self>, default: Option<Duration>) -> Option<Duration> {
        match setting {
            None => default,
            Some(Self::Never) => None,
            Some(Self::Limit(limit)) => Some(limit),
        }
    }
}

impl PartialOutages {
    /// Describes a sink with `has_template` as given, and none of the other properties.
    #[must_use]
    pub fn of_template(has_template: bool) -> Self {
        Self {
            has_template,
            ..Self::default()
        }
    }
}

impl<'de> Deserialize<'de> for GiveUpAfter {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        if text == duration::NEVER {
            return Ok(Self::Never);
        }
        duration::parse(&text)
            .map(Self::Limit)
            .map_err(serde::de::Error::custom)
    }
}

impl JsonSchema for GiveUpAfter {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "GiveUpAfter".into()
    }

    fn json_schema(_generator: &mut SchemaGenerator) -> Schema {
        Form::DurationOrNever.schema()
    }
}
