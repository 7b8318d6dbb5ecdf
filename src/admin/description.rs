//! What the listener knows about a pipeline from its configuration.

use super::status::Pipeline;

/// The part that `/status` shows, and the commands that only the page has.
#[derive(Clone, Debug)]
pub(crate) struct PipelineDescription {
    pub(crate) names: Pipeline,
    /// Opens the console for the pipeline's dead letters.
    pub(crate) console_command: String,
    /// Gives new fields their columns.
    pub(crate) add_columns_command: String,
}

impl PipelineDescription {
    /// Describes a pipeline without knowing where its configuration is.
    pub(crate) fn of(names: Pipeline) -> Self {
        Self {
            names,
            console_command: "jetsink dlq ui -c FILE".to_owned(),
            add_columns_command: "jetsink columns --add -c FILE".to_owned(),
        }
    }
}

impl Default for PipelineDescription {
    fn default() -> Self {
        Self::of(Pipeline::default())
    }
}
