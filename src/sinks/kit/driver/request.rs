//! Groups the messages of a batch into the requests of a sink, and encodes them. This can run while
//! an earlier batch is still being stored.

use std::collections::HashMap;
use std::sync::Arc;

use jetsink_delivery::{BoxFuture, WriteBatch, WriteReport};
use jetsink_disposition::Fault;
use jetsink_message::record::Record;

use super::{Call, Grouping, Writer};

/// After this many bytes the encoder lets other tasks run.
const BYTES_PER_YIELD: usize = 256 << 10;

/// A writer with one of its requests. It hides their types, so that the code that sends requests is
/// compiled once for all sinks.
pub(super) trait StorableRequest: Send {
    fn store<'a>(&'a mut self, call: &'a Call<'a>) -> BoxFuture<'a, Result<(), Fault>>;
}

impl<W: Writer> StorableRequest for (&W, W::Request) {
    fn store<'a>(&'a mut self, call: &'a Call<'a>) -> BoxFuture<'a, Result<(), Fault>> {
        let (writer, request) = self;
        writer.store(request, call)
    }
}

/// Encoded messages, and where they come from.
pub(super) struct EncodedRequest<'a> {
    pub(super) encoded: Box<dyn StorableRequest + 'a>,
    /// The messages, in the order in which they were encoded.
    pub(super) messages: Vec<&'a Record>,
    /// The index in the batch of each of these messages.
    pub(super) indexes: Vec<usize>,
}

/// Messages that will share a request.
#[derive(Default)]
struct RequestMessages<'a> {
    messages: Vec<&'a Record>,
    indexes: Vec<usize>,
}

/// Encodes the batch. Messages that cannot be encoded are refused in the report.
pub(super) async fn encode<'a, W: Writer>(
    writer: &'a W,
    batch: &'a WriteBatch,
    report: &mut WriteReport,
) -> Vec<EncodedRequest<'a>> {
    let mut requests = Vec::new();
    let mut bytes_since_yield = 0;
    for group in groups(writer, batch, report) {
        let mut encoded = writer.begin(&group.messages);
        let mut request = RequestMessages {
            messages: Vec::with_capacity(group.messages.len()),
            indexes: Vec::with_capacity(group.messages.len()),
        };
        for (index, record) in group.indexes.into_iter().zip(group.messages) {
            match writer.encode(&mut encoded, record) {
                Ok(destination) => {
                    report.set_destination(index, destination);
                    request.messages.push(record);
                    request.indexes.push(index);
                }
                Err(refusal) => report.refuse_unsent(index, refusal),
            }
            bytes_since_yield += record.weight();
            if bytes_since_yield >= BYTES_PER_YIELD {
                bytes_since_yield = 0;
                tokio::task::yield_now().await;
            }
        }
        if !request.messages.is_empty() {
            writer.finish(&mut encoded, &request.messages);
            requests.push(EncodedRequest {
                encoded: Box::new((writer, encoded)),
                messages: request.messages,
                indexes: request.indexes,
            });
        }
    }
    requests
}

fn groups<'a>(
    writer: &impl Writer,
    batch: &'a WriteBatch,
    report: &mut WriteReport,
) -> Vec<RequestMessages<'a>> {
    match writer.grouping() {
        Grouping::Message => {
            let single = |(index, record)| RequestMessages {
                messages: vec![record],
                indexes: vec![index],
            };
            batch.records().enumerate().map(single).collect()
        }
        Grouping::Batch | Grouping::Pipeline => {
            vec![RequestMessages {
                messages: batch.records().collect(),
                indexes: (0..batch.len()).collect(),
            }]
        }
        Grouping::Partition => partitions(writer, batch, report),
    }
}

/// Returns one group for each partition, in the order of their first messages.
fn partitions<'a>(
    writer: &impl Writer,
    batch: &'a WriteBatch,
    report: &mut WriteReport,
) -> Vec<RequestMessages<'a>> {
    let mut groups: Vec<RequestMessages<'a>> = Vec::new();
    let mut group_indexes: HashMap<Arc<str>, usize> = HashMap::new();
    let mut previous: Option<(&Record, usize)> = None;
    for (index, record) in batch.records().enumerate() {
        let group_index = match previous {
            Some((previous, group_index)) if writer.have_same_partition(previous, record) => {
                group_index
            }
            Some(_) | None => match writer.partition(record) {
                Ok(partition) => *group_indexes.entry(partition).or_insert(groups.len()),
                Err(refusal) => {
                    report.refuse_unsent(index, refusal);
                    continue;
                }
            },
        };
        previous = Some((record, group_index));
        if group_index == groups.len() {
            groups.push(RequestMessages::default());
        }
        if let Some(group) = groups.get_mut(group_index) {
            group.messages.push(record);
            group.indexes.push(index);
        }
    }
    groups
}
