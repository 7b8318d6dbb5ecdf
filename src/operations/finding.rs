//! The result of checking one message, in the form that `jetsink explain`, `verify` and `test`
//! print.

use jetsink_base::error::chain;
use jetsink_base::text::on_one_line;
use jetsink_delivery::{Rejection, Verdict};
use jetsink_stages::explain::Finding;
use serde::Serialize;

use super::preview::PreviewOutcome;

/// The outcome of a check, with the details of the rejection or warning if there is one.
#[derive(Clone, Serialize)]
pub struct FindingReport {
    pub result: FindingOutcome,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stage: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error_type: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
}

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingOutcome {
    Passes,
    Warns,
    Fails,
    Skipped,
    /// An earlier step rejected the message, so this check did not run.
    NotReached,
    CannotJudge,
}

impl FindingOutcome {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Passes => "passes",
            Self::Warns => "passes with a warning",
            Self::Fails => "fails",
            Self::Skipped => "skipped",
            Self::NotReached => "not judged",
            Self::CannotJudge => "cannot be judged here",
        }
    }
}

impl FindingReport {
    fn new(result: FindingOutcome, rejection: Option<&Rejection>) -> Self {
        Self {
            result,
            stage: rejection.map(|rejection| rejection.stage.as_str()),
            reason: rejection.map(|rejection| rejection.reason.as_str()),
            error_type: rejection.map(|rejection| rejection.error_type.as_str()),
            detail: rejection.map(|rejection| rejection.detail.clone()),
        }
    }

    /// Reports that the check could not run, for example because a key or a schema is missing.
    pub fn cannot_judge(error: &dyn std::error::Error) -> Self {
        Self {
            detail: Some(chain(error)),
            ..Self::new(FindingOutcome::CannotJudge, None)
        }
    }

    /// Reports that the transform's filter skips the message.
    pub fn skipped() -> Self {
        Self::new(FindingOutcome::Skipped, None)
    }

    /// Formats the outcome, followed by its reason if there is one.
    pub fn on_one_line(&self) -> String {
        format!("{}{}", self.result.as_str(), self.because())
    }

    /// Formats the reason with a leading colon. Returns an empty string if there is no reason.
    pub fn because(&self) -> String {
        let detail = self.detail.as_deref().map(on_one_line).unwrap_or_default();
        match (self.stage, self.reason, self.error_type) {
            (Some(stage), Some(reason), Some(error_type)) => {
                format!(": {reason} (stage {stage}, {error_type}): {detail}")
            }
            _ if detail.is_empty() => String::new(),
            _ => format!(": {detail}"),
        }
    }
}

impl From<&Finding> for FindingReport {
    fn from(finding: &Finding) -> Self {
        match finding {
            Finding::Passes => Self::new(FindingOutcome::Passes, None),
            Finding::Warns(rejection) => Self::new(FindingOutcome::Warns, Some(rejection)),
            Finding::Fails(rejection) => Self::new(FindingOutcome::Fails, Some(rejection)),
            Finding::NotReached(rejection) => {
                Self::new(FindingOutcome::NotReached, Some(rejection))
            }
            Finding::CannotJudge(error) => Self::cannot_judge(error),
        }
    }
}

impl From<&Verdict> for FindingReport {
    fn from(verdict: &Verdict) -> Self {
        match verdict {
            Verdict::Permitted => Self::new(FindingOutcome::Passes, None),
            Verdict::PermittedWithWarning(rejection) => {
                Self::new(FindingOutcome::Warns, Some(rejection))
            }
            Verdict::Rejected(rejection) => Self::new(FindingOutcome::Fails, Some(rejection)),
        }
    }
}

impl From<&PreviewOutcome> for FindingReport {
    fn from(outcome: &PreviewOutcome) -> Self {
        match outcome {
            PreviewOutcome::Stored(stored) => match &stored.warning {
                Some(warning) => Self::new(FindingOutcome::Warns, Some(warning)),
                None => Self::new(FindingOutcome::Passes, None),
            },
            PreviewOutcome::Skipped => Self::skipped(),
            PreviewOutcome::Rejected(rejection) | PreviewOutcome::Refused(rejection) => {
                Self::new(FindingOutcome::Fails, Some(rejection))
            }
        }
    }
}
