//! Records the result of each step of a transform rule, for `jetsink explain`. The results contain
//! values of the message, so they are never logged.

use std::fmt;

use jetsink_delivery::{Effect, Rejection};
use serde::Serialize;

/// The rule that applied to one message, with the results of its steps.
#[derive(Debug)]
pub struct TransformReport {
    /// The key of the rule in the configuration; `None` if no rule matches.
    pub rule: Option<String>,
    pub subject: Option<String>,
    /// The steps that have ended, in their order.
    pub steps: Vec<StepReport>,
    pub outcome: Result<Effect, Box<Rejection>>,
}

/// One step and its result.
#[derive(Debug, Serialize)]
pub struct StepReport {
    /// The key within the rule, such as `keep`.
    pub step: &'static str,
    /// The step's expression or path, as the configuration has it.
    pub asked: String,
    pub result: String,
}

/// Collects the reports of the steps. A trace that is off, as in the daemon, formats nothing.
pub(super) struct StepTrace {
    steps: Option<Vec<StepReport>>,
    /// Whether the message is counted, for warnings and metrics.
    pub(super) counts: bool,
}

impl StepTrace {
    pub(super) const fn on() -> Self {
        Self {
            steps: Some(Vec::new()),
            counts: true,
        }
    }

    pub(super) const fn off() -> Self {
        Self {
            steps: None,
            counts: true,
        }
    }

    /// For a message that will pass the rules again.
    pub(super) const fn uncounted() -> Self {
        Self {
            steps: None,
            counts: false,
        }
    }

    pub(super) fn note(
        &mut self,
        step: &'static str,
        asked: impl fmt::Display,
        result: impl fmt::Display,
    ) {
        if let Some(steps) = &mut self.steps {
            steps.push(StepReport {
                step,
                asked: asked.to_string(),
                result: result.to_string(),
            });
        }
    }

    pub(super) fn into_steps(self) -> Vec<StepReport> {
        self.steps.unwrap_or_default()
    }
}
