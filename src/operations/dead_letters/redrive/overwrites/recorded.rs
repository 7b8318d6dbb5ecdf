//! Checks the pipelines whose files the redrive does not have. Their durables record whether the
//! last write wins, but not what a message's target is.

use super::newer_messages::NewerMessageCheck;
use super::survey::add_letters;
use crate::jetstream::api::ConsumerInfo;
use crate::nats::{FactsReader, advisory_durable, advisory_stream};
use crate::operations::dead_letters::DlqError;
use crate::operations::dead_letters::redrive::Safety;
use crate::operations::dead_letters::redrive::pass::RedrivePass;
use crate::pipeline::changes::PipelineRecord;

/// Adds a check for each of these consumers of `stream` that needs one. Call it before the first
/// copy goes to that stream.
pub(in crate::operations::dead_letters::redrive) async fn add_recorded(
    pass: &mut RedrivePass<'_>,
    stream: &str,
    consumers: &[ConsumerInfo],
) -> Result<(), DlqError> {
    if pass.request.accepted == Safety::Outdated {
        return Ok(());
    }
    let session = &*pass.session;
    let reader = FactsReader::new(&session.connection, session.request_timeout);
    // The indices follow those of the configured pipelines.
    let first = session.pipelines.all().len() + pass.overwrites.recorded.len();
    let mut next = first;
    for consumer in consumers {
        if session
            .pipelines
            .of_durable(stream, &consumer.name)
            .is_some()
        {
            continue;
        }
        let record = Box::pin(record_of(&reader, stream, consumer)).await;
        if record.is_some_and(|record| record.can_be_set_back()) {
            let check = NewerMessageCheck::without_file(session, pass.request, stream, consumer);
            pass.overwrites.checks.insert(next, Box::pin(check).await);
            pass.overwrites.recorded.push(next);
            next += 1;
        }
    }
    if next > first {
        add_letters(pass, first..next, |_| true).await?;
    }
    Ok(())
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
    let advisories = advisory_stream(stream, &consumer.name);
    let name = advisory_durable(stream, &consumer.name);
    PipelineRecord::read(reader.consumer(&advisories, &name).await.found()?)
}
