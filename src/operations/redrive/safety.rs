//! Classifies dead letters by the risk that sending their old message again replaces a newer value,
//! such as a row in a table or a key in a bucket.

use std::fmt;

use serde::Serialize;

/// The risk of redriving a dead letter, from the lowest to the highest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Safety {
    /// The message replaces no newer value.
    #[default]
    Safe,
    /// A newer value cannot be ruled out.
    Uncertain,
    /// A newer value exists, and the message would replace it.
    Outdated,
}

impl Safety {
    /// Returns the advice that names the flag for sending such a letter anyway.
    pub(super) const fn override_advice(self) -> &'static str {
        match self {
            Self::Outdated => "--overwrite sends it anyway, and replaces the newer value",
            Self::Safe | Self::Uncertain => {
                "--include-uncertain sends it, at the risk of replacing a newer value"
            }
        }
    }
}

/// The dead letters of a redrive by their class.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct SafetyCounts {
    pub safe: u64,
    pub(crate) outdated: u64,
    pub(crate) uncertain: u64,
}

impl SafetyCounts {
    pub(super) const fn add(&mut self, safety: Safety) {
        *self.count_of(safety) += 1;
    }

    /// Moves a counted letter to the class that a later check has found.
    pub(super) const fn reclassify(&mut self, counted: Safety, found: Safety) {
        *self.count_of(counted) -= 1;
        self.add(found);
    }

    const fn count_of(&mut self, safety: Safety) -> &mut u64 {
        match safety {
            Safety::Safe => &mut self.safe,
            Safety::Outdated => &mut self.outdated,
            Safety::Uncertain => &mut self.uncertain,
        }
    }
}

impl fmt::Display for SafetyCounts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            safe,
            outdated,
            uncertain,
        } = self;
        write!(
            formatter,
            "{safe} safe, {outdated} outdated, {uncertain} uncertain"
        )
    }
}
