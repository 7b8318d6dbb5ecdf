//! What the listener knows about a pipeline from its configuration.

use super::status::Pipeline;

/// The part that `/status` shows, and the commands that only the page has.
#[derive(Clone, Debug)]
pub struct PipelineDescription {
    pub names: Pipeline,
    /// Opens the console for the pipeline's dead letters.
    pub console_command: String,
    /// Gives new fields their columns.
    pub add_columns_command: String,
}

impl PipelineDescription {
    /// Describes a pipeline without knowing where its configuration is.
    pub fn of(names: Pipeline) -> Self {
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
