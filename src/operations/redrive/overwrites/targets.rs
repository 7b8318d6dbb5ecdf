//! Computes the *target* of a message: a hash of what its write replaces, such as a row or a key.
//! Where the targets are not known, all messages count as having the same one.

use jetsink_config::Settings;
use jetsink_message::envelope::Envelope;
use jetsink_message::record::Record;
use jetsink_pipeline::sink_of;
use jetsink_sinks_contract::{LastWriteWins, LateWrite};
use jetsink_stages::GateError;

use super::conflict::UnknownTargets;
use crate::preview::{PreviewKeys, PreviewOutcome, PreviewStages, Previewer, SinkCheck};

/// How the target of a message is computed.
pub(crate) struct Targets {
    /// Applies the pipeline's transform, on whose result the target depends.
    previewer: Option<Previewer>,
    pub(crate) sink: Box<dyn LastWriteWins>,
    /// Set if different targets can look equal.
    pub(super) unknown: Option<UnknownTargets>,
}

impl Targets {
    /// `None` if the last write does not win in the pipeline's sink.
    pub(crate) fn of(settings: &Settings) -> Result<Option<Self>, GateError> {
        let table = sink_of(settings);
        let overwriting = table.abilities().overwriting;
        let late_write = settings.sink_facts().late_write;
        let mut targets = match overwriting.and_then(|sink| sink.last_write_wins()) {
            Some(sink) => Self {
                previewer: None,
                unknown: (!sink.is_exact()).then_some(UnknownTargets::Secret),
                sink,
            },
            None if late_write == LateWrite::SetsRowsBack => {
                Self::all_equal(UnknownTargets::Statements)
            }
            None if late_write == LateWrite::ReplacesFixedUrl => {
                Self::all_equal(UnknownTargets::FixedUrl)
            }
            None => return Ok(None),
        };
        let open = |keys| Previewer::open(settings, PreviewStages::TransformOnly, keys);
        let previewer = open(PreviewKeys::ExceptEncryption).or_else(|_| {
            // Without the key of the transform `hash`, all hashed targets look equal.
            targets.unknown.get_or_insert(UnknownTargets::Secret);
            open(PreviewKeys::SignaturesOnly)
        });
        targets.previewer = Some(previewer?);
        Ok(Some(targets))
    }

    pub(super) fn all_equal(cause: UnknownTargets) -> Self {
        Self {
            previewer: None,
            sink: Box::new(|_: &Record| Some(0)),
            unknown: Some(cause),
        }
    }

    pub(crate) const fn are_exact(&self) -> bool {
        self.unknown.is_none()
    }

    /// Whether nothing at all is known about the targets.
    pub(super) fn are_all_equal(&self) -> bool {
        self.unknown
            .is_some_and(|cause| cause != UnknownTargets::Secret)
    }

    /// Returns the target of a message, and whether the message reaches the sink. If it does not,
    /// the target comes from the message as it arrived.
    pub(super) fn target_of(&self, message: Envelope) -> (Option<u64>, bool) {
        match self.transformed(message.clone()) {
            Some(record) => (self.sink.target(&record), true),
            None => (self.sink.target(&Record::new(message)), false),
        }
    }

    /// Returns the message as the sink would get it, or `None` if the transform skips or rejects
    /// it.
    pub(crate) fn transformed(&self, message: Envelope) -> Option<Record> {
        let Some(previewer) = &self.previewer else {
            return Some(Record::new(message));
        };
        match previewer.preview(message, SinkCheck::Nothing).outcome {
            PreviewOutcome::Stored(stored) => Some(stored.record),
            PreviewOutcome::Skipped | PreviewOutcome::Rejected(_) | PreviewOutcome::Refused(_) => {
                None
            }
        }
    }
}
