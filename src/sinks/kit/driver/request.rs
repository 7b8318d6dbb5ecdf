//! Forms the requests of a batch. This happens before the turn of the batch, while an earlier one is stored.

use std::collections::HashMap;
use std::sync::Arc;

use super::{Grouping, Writer};
use crate::delivery::{WriteBatch, WriteReport};
use crate::message::envelope::Envelope;

/// After this many bytes the encoder lets other tasks run.
const BYTES_PER_YIELD: usize = 256 << 10;

/// Encoded messages, and where they come from.
pub(super) struct Request<'a, Encoded> {
    pub(super) encoded: Encoded,
    /// The message at each position.
    pub(super) messages: Vec<&'a Envelope>,
    /// The index in the batch for each position.
    pub(super) indexes: Vec<usize>,
}

/// Messages that will share a request.
#[derive(Default)]
struct Group<'a> {
    messages: Vec<&'a Envelope>,
    indexes: Vec<usize>,
}

/// Encodes the batch. Messages that cannot be encoded are refused in the report.
pub(super) async fn encode<'a, W: Writer>(
    writer: &W,
    batch: &'a WriteBatch,
    report: &mut WriteReport,
) -> Vec<Request<'a, W::Request>> {
    let mut requests = Vec::new();
    let mut bytes = 0;
    for group in groups(writer, batch, report) {
        let mut request = Request {
            encoded: writer.begin(&group.messages),
            messages: Vec::with_capacity(group.messages.len()),
            indexes: Vec::with_capacity(group.messages.len()),
        };
        for (index, envelope) in group.indexes.into_iter().zip(group.messages) {
            match writer.encode(&mut request.encoded, envelope) {
                Ok(destination) => {
                    report.set_destination(index, destination);
                    request.messages.push(envelope);
                    request.indexes.push(index);
                }
                Err(refusal) => report.refuse(index, refusal),
            }
            bytes += envelope.weight();
            if bytes >= BYTES_PER_YIELD {
                bytes = 0;
                tokio::task::yield_now().await;
            }
        }
        if !request.messages.is_empty() {
            requests.push(request);
        }
    }
    requests
}

fn groups<'a>(
    writer: &impl Writer,
    batch: &'a WriteBatch,
    report: &mut WriteReport,
) -> Vec<Group<'a>> {
    match writer.grouping() {
        Grouping::Message => {
            let alone = |(index, envelope)| Group {
                messages: vec![envelope],
                indexes: vec![index],
            };
            batch.envelopes().enumerate().map(alone).collect()
        }
        Grouping::Batch | Grouping::Pipeline => {
            vec![Group {
                messages: batch.envelopes().collect(),
                indexes: (0..batch.len()).collect(),
            }]
        }
        Grouping::Partition => partitions(writer, batch, report),
    }
}

/// One group for each partition, in the order of their first messages.
fn partitions<'a>(
    writer: &impl Writer,
    batch: &'a WriteBatch,
    report: &mut WriteReport,
) -> Vec<Group<'a>> {
    let mut groups: Vec<Group<'a>> = Vec::new();
    let mut numbers: HashMap<Arc<str>, usize> = HashMap::new();
    let mut previous: Option<(&Envelope, usize)> = None;
    for (index, envelope) in batch.envelopes().enumerate() {
        let number = match previous {
            Some((previous, number)) if writer.share_partition(previous, envelope) => number,
            Some(_) | None => match writer.partition(envelope) {
                Ok(partition) => *numbers.entry(partition).or_insert(groups.len()),
                Err(refusal) => {
                    report.refuse(index, refusal);
                    continue;
                }
            },
        };
        previous = Some((envelope, number));
        if number == groups.len() {
            groups.push(Group::default());
        }
        if let Some(group) = groups.get_mut(number) {
            group.messages.push(envelope);
            group.indexes.push(index);
        }
    }
    groups
}
