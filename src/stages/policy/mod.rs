//! The third check: the pre-sink policy of the operator (docs/guides/policy.md).
//!
//! Every rule that matches the subject applies, in the order of the file. The first violation is
//! reported. Its text quotes nothing of the message, only words of the operator: a label, a limit,
//! or a name in a schema.

mod branching;
pub(super) mod encrypted;
mod error;
mod rules;
mod schema;
mod settings;

use jetsink_delivery::Rejection;
use jetsink_message::record::JsonBody;

use self::rules::CompiledPolicy;
use super::size::SizeChecked;
pub(crate) use error::PolicyError;
pub use settings::{Policy, PolicyRule, PolicySettings, PolicyTable};

/// The rules, and what happens to a message that violates one.
#[derive(Debug)]
pub(super) struct PolicyCheck {
    only_warns: bool,
    rules: CompiledPolicy,
}

/// The proof that a message passed every check. Only [`PolicyCheck::check`] makes one.
#[derive(Debug)]
pub(super) struct Permitted {
    /// The violation that a policy in mode `warn` reports.
    pub(super) warning: Option<Box<Rejection>>,
}

impl PolicyCheck {
    /// Opens the policy and reads the schemas.
    pub(super) fn open(policy: Policy) -> Result<Self, PolicyError> {
        let settings = match policy {
            Policy::Required(settings) => settings,
            Policy::NotRequired => PolicySettings {
                only_warns: false,
                allow_unmatched: true,
                rules: Vec::new(),
            },
        };
        Ok(Self {
            only_warns: settings.only_warns,
            rules: CompiledPolicy::open(&settings)?,
        })
    }

    /// Whether every message passes.
    pub(super) fn is_off(&self) -> bool {
        self.rules.is_off()
    }

    /// Whether a check can take seconds.
    pub(super) fn is_heavy(&self) -> bool {
        self.rules.is_heavy()
    }

    /// Checks a message that has passed the size check. A violation rejects the message, or becomes
    /// a warning if the policy has `mode = "warn"`.
    pub(super) fn check(
        &self,
        bounded: &SizeChecked<'_>,
        body: &JsonBody<'_>,
    ) -> Result<Permitted, Box<Rejection>> {
        let authentic = bounded.authentic();
        match self
            .rules
            .check(authentic.envelope(), body, &authentic.reading().metadata)
        {
            Ok(()) => Ok(Permitted { warning: None }),
            Err(violation) if self.only_warns => Ok(Permitted {
                warning: Some(violation),
            }),
            Err(violation) => Err(violation),
        }
    }
}

#[cfg(test)]
mod tests;
