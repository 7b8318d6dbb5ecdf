//! Finds the redriven copies that a durable skips, because it gets their originals too.

use std::collections::HashMap;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::is_changed_copy;
use jetsink_nats::original_for;
use jetsink_sinks::SequenceCollector;
use roaring::RoaringTreemap;

use super::{AuditError, Auditor};

/// The most copies that are compared together. It bounds the memory.
const GROUP_SIZE: usize = 100_000;

/// Returns those of the `copies` that their durable skips.
pub(super) async fn find(
    auditor: &mut Auditor<'_>,
    mut copies: RoaringTreemap,
) -> Result<RoaringTreemap, AuditError> {
    let mut skipped = RoaringTreemap::new();
    while !copies.is_empty() {
        let group: RoaringTreemap = copies.iter().take(GROUP_SIZE).collect();
        copies -= &group;
        skipped |= find_in_group(auditor, &group).await?;
    }
    Ok(skipped)
}

async fn find_in_group(
    auditor: &mut Auditor<'_>,
    copies: &RoaringTreemap,
) -> Result<RoaringTreemap, AuditError> {
    let mut candidates = Vec::new();
    let mut messages = auditor.stream.read("reading redriven messages", copies);
    while let Some(copy) = messages.next().await? {
        let durable = auditor.snapshot.durable_of(&copy.subject);
        let original = durable.and_then(|durable| {
            original_for(
                (&durable.source.stream, &durable.info),
                copy.identity(),
                &copy.headers,
            )
        });
        if let Some(original) = original.filter(|_| !is_changed_copy(&copy.headers)) {
            candidates.push((copy.sequence, copy.digest(), original));
        }
    }
    drop(messages);

    let mut gone =
        RoaringTreemap::from_iter(candidates.iter().map(|(.., original)| original.sequence));
    let originals = gone.clone();
    let mut digests = HashMap::new();
    let mut messages = auditor.stream.read("reading their originals", &originals);
    while let Some(original) = messages.next().await? {
        gone.remove(original.sequence);
        digests.insert(original.identity(), original.digest());
    }
    drop(messages);

    // The stream can have removed an original since the durable compared it. Its record stands in then.
    if let Some((first, last)) = gone.min().zip(gone.max()) {
        let times = auditor.snapshot.earliest_timestamp()..=Timestamp(i64::MAX);
        let mut records = SequenceCollector::new(first..=last, times);
        auditor.read_sink(first..=last, &mut records).await?;
        gone &= records.found;
    }
    let skipped = candidates.into_iter().filter(|(_, digest, original)| {
        digests.get(original) == Some(digest) || gone.contains(original.sequence)
    });
    Ok(skipped.map(|(copy, ..)| copy).collect())
}
