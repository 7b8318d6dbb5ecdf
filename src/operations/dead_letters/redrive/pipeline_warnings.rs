//! Tells once for each pipeline what `merge_key` cannot guard, and refuses to write with settings
//! that lose something of the durable's record.

use std::collections::BTreeSet;

use crate::dead_letter::Summary;
use crate::nats::NatsError;
use crate::operations::dead_letters::session::DlqSession;
use crate::operations::replay::order_warning;
use crate::pipeline::changes::check_writer;

#[derive(Debug, Default)]
pub(super) struct PipelineWarnings {
    /// Whether the redrive itself writes to the sinks.
    is_through_pipeline: bool,
    /// The indices of the configured pipelines that have had a letter.
    checked: BTreeSet<usize>,
}

impl PipelineWarnings {
    pub(super) fn new(is_through_pipeline: bool) -> Self {
        Self {
            is_through_pipeline,
            ..Self::default()
        }
    }

    /// Call this before the message of a letter is sent.
    ///
    /// # Errors
    /// The redrive would write with settings that lose something of the pipeline's record.
    pub(super) async fn check(
        &mut self,
        session: &DlqSession,
        letter: &Summary,
    ) -> Result<(), NatsError> {
        let Ok((index, pipeline)) = session.pipelines.of_letter(letter) else {
            return Ok(());
        };
        if !self.checked.insert(index) {
            return Ok(());
        }
        let command = match &pipeline.name {
            Some(name) => format!("a redrive for pipeline {name}"),
            None => "a redrive".to_owned(),
        };
        // Other statements that can set rows back get a check for newer messages.
        if !pipeline.settings().sink.can_set_rows_back()
            && let Some(warning) = order_warning(pipeline.settings(), &command)
        {
            session.reporter.warn(&warning);
        }
        if self.is_through_pipeline {
            Box::pin(check_writer(&session.connection, pipeline.settings())).await?;
        }
        Ok(())
    }
}
