//! Pipelines that differ from what the flags say literally.

use super::PipelineFlags;

impl PipelineFlags {
    /// If the flags name a stream and no destination: the same flags with standard output, which
    /// needs no settings.
    pub(in crate::cli) fn with_placeholder_destination(&self) -> Option<Self> {
        (self.stream.is_some() && self.to.is_none()).then(|| Self {
            to: Some("-".to_owned().into()),
            table: None,
            ..self.clone()
        })
    }
}
