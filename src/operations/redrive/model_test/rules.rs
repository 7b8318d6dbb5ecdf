//! The rules of the guide, stated directly on the model and without the code under test.

use super::world::{ModelLetter, ModelMessage, ModelWorld, SubjectLayout};
use crate::redrive::overwrites::versions::WritePath;

/// What the rules can know about one redrive.
pub(super) struct GuideRules {
    pub(super) path: WritePath,
    /// The letters at the start, each with whether it is selected.
    pub(super) letters: Vec<(ModelLetter, bool)>,
    /// The versions that the redrive has delivered.
    pub(super) redriven: Vec<u64>,
    pub(super) copies: Vec<u64>,
}

impl GuideRules {
    pub(super) fn must_send(&self, world: &ModelWorld, original: ModelMessage) -> bool {
        let is_outdated = self.has_newer(world.stream.values(), original);
        let waits = self.is_behind_patch(world, original, &world.stream.values());
        !is_outdated && !waits && !self.has_gap(world, original) && !self.has_rival(original)
    }

    /// Whether the target has an older unsent patch that none of these messages outdates.
    pub(super) fn is_behind_patch<'a>(
        &self,
        world: &ModelWorld,
        original: ModelMessage,
        messages: &(impl Iterator<Item = &'a ModelMessage> + Clone),
    ) -> bool {
        world.is_patch
            && self.letters.iter().any(|(ModelLetter { message, .. }, _)| {
                message.target == original.target
                    && message.version < original.version
                    && !self.redriven.contains(&message.version)
                    && !self.has_newer(messages.clone(), *message)
            })
    }

    fn has_newer<'a>(
        &self,
        mut messages: impl Iterator<Item = &'a ModelMessage>,
        original: ModelMessage,
    ) -> bool {
        messages.any(|message| {
            message.target == original.target
                && message.version > original.version
                && !self.has_letter(message.sequence)
        })
    }

    fn has_letter(&self, sequence: u64) -> bool {
        self.letters.iter().any(|(letter, _)| {
            [letter.message.sequence, letter.message.version].contains(&sequence)
        })
    }

    fn has_gap(&self, world: &ModelWorld, original: ModelMessage) -> bool {
        let is_exempt = world.config.retention == "limits"
            && world.config.max_msgs_per_subject > 0
            && world.layout == SubjectLayout::OnePerTarget
            && world.stream.contains_key(&original.version);
        !is_exempt
            && (original.version + 1..=world.last_sequence()).any(|sequence| {
                !world.stream.contains_key(&sequence)
                    && !self.has_letter(sequence)
                    && !self.copies.contains(&sequence)
            })
    }

    /// Whether a newer letter of the target makes this one uncertain.
    fn has_rival(&self, original: ModelMessage) -> bool {
        self.letters.iter().any(|(letter, is_selected)| {
            let message = letter.message;
            let may_be_stored = letter.has_timed_out || message.sequence != message.version;
            let is_rival = match self.path {
                WritePath::Direct => may_be_stored && !is_selected,
                WritePath::OrderedCopies => may_be_stored,
                WritePath::UnorderedCopies => may_be_stored || *is_selected,
            };
            is_rival && message.target == original.target && message.version > original.version
        })
    }
}
