//! Checks the pipelines whose files the redrive does not have. Their durables and their dead letters
//! record whether the last write wins, but not what a message's target is.

use jetsink_dead_letter::Summary;
use jetsink_jetstream::api::ConsumerInfo;
use jetsink_nats::FactsReader;
use jetsink_pipeline::changes::PipelineRecord;

use super::newer_messages::NewerMessageCheck;
use super::survey::add_letters;
use crate::dead_letters::DlqError;
use crate::redrive::Safety;
use crate::redrive::pass::RedrivePass;

impl RedrivePass<'_> {
    /// Adds a check for each of these consumers of `stream` whose record asks for one. Call it before
    /// the first copy goes to that stream.
    pub(in crate::redrive) async fn check_recorded(
        &mut self,
        stream: &str,
        consumers: &[ConsumerInfo],
    ) -> Result<(), DlqError> {
        let session = &*self.session;
        let reader = FactsReader::new(&session.connection, session.request_timeout);
        let mut durables = Vec::new();
        for consumer in consumers {
            if session
                .pipelines
                .of_durable(stream, &consumer.name)
                .is_none()
                && let Some(record) = Box::pin(record_of(&reader, stream, consumer)).await
                && record.can_be_set_back()
            {
                durables.push(consumer);
            }
        }
        self.check_without_file(stream, &durables).await
    }

    /// Whether the letter asks for a check that neither a file nor a record has given it.
    pub(in crate::redrive) fn lacks_check(&self, letter: &Summary) -> bool {
        letter.last_write_wins
            && self.session.pipelines.of_letter(letter).is_err()
            && self.overwrites.check_of(self.session, letter).is_none()
    }

    pub(in crate::redrive) async fn check_without_file(
        &mut self,
        stream: &str,
        durables: &[&ConsumerInfo],
    ) -> Result<(), DlqError> {
        if durables.is_empty() || self.request.accepted == Safety::Outdated {
            return Ok(());
        }
        // The indices follow those of the configured pipelines.
        let first = self.session.pipelines.all().len() + self.overwrites.recorded.len();
        let indices = first..first + durables.len();
        for (index, durable) in indices.clone().zip(durables) {
            let check =
                NewerMessageCheck::without_file(self.session, self.request, stream, durable);
            self.overwrites.checks.insert(index, Box::pin(check).await);
            self.overwrites.recorded.push(index);
        }
        add_letters(self, indices, |_| true).await
    }
}

/// The record of another tool's durable is on the reader of its advisories.
async fn record_of(
    reader: &FactsReader,
    stream: &str,
    consumer: &ConsumerInfo,
) -> Option<PipelineRecord> {
    if consumer.config.is_of_pipeline() || consumer.config.durable_name.is_empty() {
        return PipelineRecord::read(consumer);
    }
    let (_, advisory_reader) = reader
        .advisory_reader(None, (stream, &consumer.name))
        .await?;
    PipelineRecord::read(&advisory_reader)
}
