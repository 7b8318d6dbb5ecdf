//! Records the result of each step of a transform rule, for `jetsink explain`. The results contain
//! values of the message, so they are never logged.

use std::fmt;

use serde::Serialize;

use crate::delivery::{Effect, Rejection};

/// The rule that applied to one message, with the results of its steps.
#[derive(Debug)]
pub(crate) struct TransformReport {
    /// The key of the rule in the configuration; `None` if no rule matches.
    pub(crate) rule: Option<String>,
    pub(crate) subject: Option<String>,
    /// The steps that have ended, in their order.
    pub(crate) steps: Vec<StepReport>,
    pub(crate) outcome: Result<Effect, Box<Rejection>>,
}

/// One step and its result.
#[derive(Debug, Serialize)]
pub(crate) struct StepReport {
    /// The key within the rule, such as `keep`.
    pub(crate) step: &'static str,
    /// The step's expression or path, as the configuration has it.
    pub(crate) asked: String,
    pub(crate) result: String,
}

/// Collects the reports of the steps. A trace that is off, as in the daemon, formats nothing.
pub(super) struct StepTrace(Option<Vec<StepReport>>);

impl StepTrace {
    pub(super) const fn on() -> Self {
        Self(Some(Vec::new()))
    }

    pub(super) const fn off() -> Self {
        Self(None)
    }

    pub(super) fn note(
        &mut self,
        step: &'static str,
        asked: impl fmt::Display,
        result: impl fmt::Display,
    ) {
        if let Some(steps) = &mut self.0 {
            steps.push(StepReport {
                step,
                asked: asked.to_string(),
                result: result.to_string(),
            });
        }
    }

    pub(super) fn into_steps(self) -> Vec<StepReport> {
        self.0.unwrap_or_default()
    }
}
