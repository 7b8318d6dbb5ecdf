//! Refuses a restore that could replace a newer value: in a stream that replaces the archived one, in a
//! key-value bucket, or in a sink where the last write wins.

use std::hash::{BuildHasher as _, RandomState};

use jetsink_config::Settings;
use jetsink_jetstream::api::StreamInfo;
use jetsink_jetstream::preflight::DestinationHistory;
use jetsink_message::envelope::{Origin, bucket_of};
use jetsink_message::record::Record;
use jetsink_nats::{ApiError, Connection, NatsError, StreamMessage, StreamScanner};
use jetsink_sinks::stored_sequences;
use jetsink_sinks_nats::RestoreTarget;
use roaring::RoaringTreemap;

use super::contents::SelectedMessages;
use super::{RestoreError, RestoreObstacle};
use crate::late_writes::{LateWrite, LateWrites, NewerValue};
use crate::redrive::Targets;

/// `present` has the sequences of the messages that the `target` has already.
pub(super) async fn refuse_in_stream(
    connection: &Connection,
    (target, rules): (&StreamInfo, &RestoreTarget),
    contents: &SelectedMessages,
    present: &RoaringTreemap,
) -> Result<(), RestoreError> {
    let (name, archived) = (&target.config.name, &contents.summary.stream);
    let is_bucket = bucket_of(name).is_some();
    if target.state.messages == 0 || !(is_bucket || name == archived) {
        return Ok(());
    }
    let hasher = RandomState::new();
    let mut writes = LateWrites::default();
    let mut reader = contents.sorted.reader()?;
    while let Some(head) = reader.next_head()? {
        if present.contains(head.identity.sequence) {
            continue;
        }
        let record = Record::new(contents.message(&mut reader, head)?);
        // The consumers of an ordinary stream can take their keys from anywhere.
        let key = is_bucket.then(|| rules.copy(&record).ok()).flatten();
        // The target gets the archive's own order, so a redriven copy keeps its place.
        let original = head.identity;
        let target = key.map(|copy| hasher.hash_one(&copy.subject));
        writes.add(LateWrite { original, target });
    }
    let scanner = StreamScanner::open(connection, name, |_| {}).await?;
    let sequences = target.state.first_seq..=target.state.last_seq;
    let write_of = |message: StreamMessage| {
        let origin = Origin::of_restored(&message.headers, archived);
        Some(LateWrite {
            original: origin.map_or_else(|| message.identity(), Origin::identity),
            target: Some(hasher.hash_one(&message.subject)),
        })
    };
    refuse(writes.find_newer(&scanner, sequences, write_of).await?)
}

/// `repeats` has the sequences of the messages that the restore leaves out.
pub(super) async fn refuse_in_sink(
    connection: &Connection,
    settings: &Settings,
    (contents, repeats): (&SelectedMessages, &RoaringTreemap),
    is_transformed: bool,
) -> Result<(), RestoreError> {
    let Some(mut targets) = Targets::of(settings)? else {
        return Ok(());
    };
    let (consumer, summary) = (&settings.consumer, &contents.summary);
    // A sink that can tell what it has does not write that again.
    let stored = stored_sequences(
        &settings.sink,
        &contents.names,
        summary.sequences(),
        summary.times(),
    );
    let stored = stored.await.unwrap_or_default();
    let mut writes = LateWrites::default();
    let mut reader = contents.sorted.reader()?;
    while let Some(head) = reader.next_head()? {
        let sequence = head.identity.sequence;
        if repeats.contains(sequence) {
            continue;
        }
        let message = contents.message(&mut reader, head)?;
        let record = if is_transformed {
            Some(Record::new(message))
        } else {
            targets.transformed(message)
        };
        let Some(write) = LateWrite::of(&mut targets, record).await else {
            continue;
        };
        let is_stored = stored.contains(sequence);
        if is_stored && writes.replaces(write) {
            let stream = consumer.stream.clone();
            return refuse(Some(NewerValue::Message { stream, sequence }));
        } else if !is_stored && writes.has_newer_than(write) {
            return refuse(Some(NewerValue::BeforeCopy(sequence)));
        } else if !is_stored {
            writes.add(write);
        }
    }

    let scanner = match StreamScanner::open(connection, &consumer.stream, |_| {}).await {
        Err(NatsError::Missing(_) | NatsError::Api(ApiError::StreamNotFound)) => return Ok(()),
        opened => opened?,
    };
    let destination = settings.sink.chosen().check_destination(&contents.names);
    if destination.await.past == DestinationHistory::New {
        return Ok(());
    }
    // What the durable has yet to deliver comes after the restore.
    let durable = connection.durable_info(&consumer.stream, &consumer.durable);
    let last_stored = durable
        .await
        .map_or(u64::MAX, |info| info.delivered.stream_seq);
    let newer = writes.find_newer_in_source(&scanner, (settings, &targets), last_stored);
    refuse(newer.await?)
}

fn refuse(newer: Option<NewerValue>) -> Result<(), RestoreError> {
    newer.map_or(Ok(()), |newer| {
        Err(RestoreObstacle::WouldOverwrite(newer).into())
    })
}
