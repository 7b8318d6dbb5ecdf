//! Notices a changed set-up before it changes data (docs/guides/changes.md).
//!
//! A durable's metadata has a *record* of the pipeline that last ran on it. Every command that
//! writes compares its settings with that record, and reports only what they would lose.
//!
//! | file | what it does |
//! |---|---|
//! | `record` | the record, and who may replace it |
//! | `losses` | compares two records, and words the result |
//! | `keeper` | warns and keeps the record current while a pipeline runs |
//! | `new_durable` | warns before a new durable repeats what an earlier one has done, or exposes what that one hid |
//! | `stored_again` | warns before a new durable doubles the files of a directory or a bucket |

mod keeper;
mod losses;
mod new_durable;
mod record;
mod stored_again;
#[cfg(test)]
mod tests;

use futures_util::future::join;

pub(super) use self::keeper::RecordKeeper;
pub(crate) use self::losses::{Losses, PipelineChange, describe_hidden, describe_subjects};
pub(crate) use self::new_durable::review_new_durable;
pub(crate) use self::record::{Authority, PipelineRecord};
use crate::config::Settings;
use crate::diagnostics::Finding;
use crate::jetstream::api::{ConsumerInfo, RECORD_KEY, StreamInfo};
use crate::jetstream::preflight::FetchResult;
use crate::nats::{Connection, ConsumerSettings, FactsReader, MetadataError};

/// The warnings that a start with these settings would give. Of partitions, the first with a
/// warning stands for all.
pub(crate) async fn review_start(reader: &FactsReader, settings: &Settings) -> Vec<Finding> {
    for pipeline in settings.pipelines() {
        let (stream, durable) = read_state(reader, &pipeline).await;
        let findings = review(reader, &pipeline, stream.found(), &durable).await;
        if !findings.is_empty() {
            return findings;
        }
    }
    Vec::new()
}

/// As [`review_start`], for one durable whose state has been read.
pub(crate) async fn review(
    reader: &FactsReader,
    settings: &Settings,
    stream: Option<&StreamInfo>,
    durable: &FetchResult<ConsumerInfo>,
) -> Vec<Finding> {
    match durable {
        FetchResult::Found(durable) => PipelineChange::of(settings, stream, durable)
            .map(|change| change.finding(&settings.location))
            .into_iter()
            .collect(),
        FetchResult::Missing => Box::pin(review_new_durable(reader, settings, stream)).await,
        FetchResult::Unseen(_) | FetchResult::NotAsked => Vec::new(),
    }
}

/// What a command that writes with these settings would lose. `None` also if the server does not
/// tell.
pub(crate) async fn find_change(
    connection: &Connection,
    settings: &Settings,
) -> Option<PipelineChange> {
    let reader = FactsReader::new(connection, settings.connection.request_timeout);
    for pipeline in settings.pipelines() {
        let ConsumerSettings {
            stream, durable, ..
        } = &pipeline.consumer;
        let current = PipelineRecord::of_writer(&pipeline);
        // The stream can only rule a loss out, so most commands need not read it.
        if let FetchResult::Found(durable) = reader.consumer(stream, durable).await
            && PipelineChange::of_record(&current, &pipeline, None, &durable).is_some()
        {
            let stream = reader.stream(stream).await;
            return PipelineChange::of_record(&current, &pipeline, stream.found(), &durable);
        }
    }
    None
}

/// Records these settings in their existing durable.
pub(crate) async fn record(
    connection: &Connection,
    settings: &Settings,
    authority: Authority,
) -> Result<(), MetadataError> {
    let ConsumerSettings {
        stream, durable, ..
    } = &settings.consumer;
    let value = |stream: &StreamInfo, durable: &ConsumerInfo| {
        let reach = super::reach(settings, Some(stream), Some(durable));
        PipelineRecord::of(settings).replacement_for(durable, authority, &reach)
    };
    connection
        .update_metadata((stream, durable), RECORD_KEY, value)
        .await
}

/// The settings of the durable, with the record that it gets if it is created.
pub(crate) fn with_record(settings: &Settings) -> ConsumerSettings {
    ConsumerSettings {
        record: Some(PipelineRecord::of(settings).encode()),
        ..settings.consumer.clone()
    }
}

async fn read_state(
    reader: &FactsReader,
    settings: &Settings,
) -> (FetchResult<StreamInfo>, FetchResult<ConsumerInfo>) {
    let ConsumerSettings {
        stream, durable, ..
    } = &settings.consumer;
    join(reader.stream(stream), reader.consumer(stream, durable)).await
}
