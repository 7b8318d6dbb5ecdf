//! Tells once for each pipeline what `merge_key` cannot guard, and refuses to write with settings
//! that lose something of the durable's record.

use std::collections::BTreeSet;
use std::time::Duration;

use jetsink_base::text::on_one_line;
use jetsink_dead_letter::Summary;
use jetsink_nats::{FactsReader, NatsError};
use jetsink_pipeline::changes::{PipelineRecord, Writer, check_writer};
use jetsink_sinks_contract::{LateMessageRisk, LateWrite};

use crate::audit::find_lost_commits;
use crate::dead_letters::session::DlqSession;
use crate::replay::{describe_late_messages, order_warning};

/// Anybody who may publish a dead letter can make up durables, and each costs a request.
const MAX_READ_RECORDS: usize = 1000;
const RECORD_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct PipelineWarnings {
    /// Whether the redrive itself writes to the sinks.
    is_through_pipeline: bool,
    /// The indices of the configured pipelines that have had a letter.
    checked: BTreeSet<usize>,
    /// The other durables that have had a letter, each with its stream.
    read_records: BTreeSet<(String, String)>,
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
            self.check_record(session, letter).await;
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
        if pipeline.settings().sink_facts().late_write != LateWrite::SetsRowsBack
            && let Some(warning) = order_warning(pipeline.settings(), &command)
        {
            session.reporter.warn(&warning);
        }
        if self.is_through_pipeline {
            Box::pin(check_writer(
                &session.connection,
                pipeline.settings(),
                Writer::Other(find_lost_commits),
            ))
            .await?;
        }
        Ok(())
    }

    /// Without the pipeline's file, its durable tells whether it has `merge_key`.
    async fn check_record(&mut self, session: &DlqSession, letter: &Summary) {
        let Some((stream, durable)) = letter.stream.as_ref().zip(letter.consumer.as_ref()) else {
            return;
        };
        let is_name = |name: &str| !name.is_empty() && !name.contains(['.', '*', '>']);
        if self.is_through_pipeline
            || !(is_name(stream) && is_name(durable))
            || self.read_records.len() == MAX_READ_RECORDS
            || !self.read_records.insert((stream.clone(), durable.clone()))
        {
            return;
        }
        let reader = FactsReader::new(&session.connection, RECORD_TIMEOUT);
        let info = Box::pin(reader.consumer(stream, durable)).await;
        let record = info.found().and_then(PipelineRecord::read);
        if let Some(risk @ LateMessageRisk::BeyondMergeKey) =
            record.and_then(|record| record.late_messages)
        {
            let command = format!("a redrive for durable {}", on_one_line(durable));
            session
                .reporter
                .warn(&describe_late_messages(risk, &command));
        }
    }
}
