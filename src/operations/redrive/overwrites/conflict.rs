//! The reasons for holding back a redriven message that could replace a newer value, each with
//! advice for the operator. A message's *target* is what its write replaces in the sink, such as a
//! row or a key.

use jetsink_base::text::on_one_line;
use jetsink_message::envelope::SourceNames;

use crate::redrive::Safety;
use crate::redrive::recipients::PIPELINE_FILE;

/// Why a message must not be written now. The numbers are sequences of the source stream.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum OverwriteConflict {
    #[error("message {0} is newer and has the same target")]
    Newer(u64),
    #[error("message {0} is newer, and may have the same target")]
    MayBeNewer(u64),
    #[error("the stream has removed newer messages, which may have had the same target")]
    Removed,
    #[error(
        "the newer message {0} has the same target, and may be stored although it has a dead letter"
    )]
    MayBeStored(u64),
    #[error(
        "message {0} has the same target, and the pipeline would not keep the order of the two copies"
    )]
    Unordered(u64),
    #[error("the older message {0} changes a part of the same target, and is still a dead letter")]
    BehindOlder(u64),
    #[error("newer messages cannot be ruled out: {0}")]
    Unknown(String),
}

/// Why a redrive cannot tell the targets of a pipeline's messages apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum UnknownTargets {
    #[error("the targets depend on a secret that cannot be read")]
    Secret,
    #[error("jetsink cannot tell which rows the statements in sql change")]
    Statements,
    #[error("all messages go to one URL")]
    FixedUrl,
    #[error("to compare the targets, the redrive needs {PIPELINE_FILE}")]
    NoFile,
}

/// The action that resolves a conflict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Remedy {
    /// The target has a newer value, so only the operator knows whether the letter still matters.
    Discard,
    /// Redrive all letters of the target through the pipeline. This has no risk.
    SendTogether,
    /// Deal with the older letter first. This has no risk.
    OlderFirst,
    /// Send the message with `--include-uncertain`.
    AcceptUncertainty,
}

impl OverwriteConflict {
    /// Returns the risk of replacing a newer value. `BehindOlder` has no such risk: the message
    /// only has to wait for the older letter.
    pub(crate) const fn safety(&self) -> Safety {
        match self {
            Self::Newer(_) => Safety::Outdated,
            Self::MayBeNewer(_)
            | Self::Removed
            | Self::MayBeStored(_)
            | Self::Unordered(_)
            | Self::Unknown(_) => Safety::Uncertain,
            Self::BehindOlder(_) => Safety::Safe,
        }
    }

    /// Says why a letter is not sent to the sink of this durable.
    pub(super) fn as_cause(&self, source: &SourceNames) -> String {
        format!(
            "the last write wins in the sink of durable {} on {}, and {self}",
            source.consumer, source.stream
        )
    }

    /// Words the warning for a conflict that was found only after the message with this subject had
    /// been sent.
    pub(super) fn as_race(&self, source: &SourceNames, subject: &str) -> String {
        let value = if let Self::Newer(sequence) = self {
            format!(
                "the value of message {sequence} of stream {}",
                source.stream
            )
        } else {
            "the current value".to_owned()
        };
        on_one_line(&format!(
            "sent with subject {subject}, but it may have replaced a newer value in the sink of durable {}: \
             by now, {self}; publish {value} again, unless a newer value has followed",
            source.consumer
        ))
    }

    pub(crate) const fn remedy(&self) -> Remedy {
        match self {
            Self::Newer(_) => Remedy::Discard,
            Self::MayBeStored(_) | Self::Unordered(_) => Remedy::SendTogether,
            Self::BehindOlder(_) => Remedy::OlderFirst,
            Self::MayBeNewer(_) | Self::Removed | Self::Unknown(_) => Remedy::AcceptUncertainty,
        }
    }
}

impl Remedy {
    pub(super) const fn in_words(self) -> &'static str {
        match self {
            Self::Discard => "discard this outdated dead letter, unless you still need its content",
            Self::SendTogether => {
                "redrive the remaining dead letters of the target in one run, with --through-pipeline"
            }
            Self::OlderFirst => "redrive or discard the older dead letter first",
            Self::AcceptUncertainty => Safety::Uncertain.override_advice(),
        }
    }
}
