//! Finds the redriven copies that a restore into a sink leaves out, because the sink gets or has their
//! originals (docs/reference/redrives.md#later-readers).

use std::collections::HashMap;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::{ContentDigest, is_changed_copy};
use jetsink_sinks::{SinkTable, stored_sequences};
use roaring::RoaringTreemap;

use super::RestoreError;
use super::contents::SelectedMessages;

/// Returns the sequences of those copies.
pub(super) async fn find(
    sink: &SinkTable,
    contents: &SelectedMessages,
) -> Result<RoaringTreemap, RestoreError> {
    let mut repeats = RoaringTreemap::new();
    let pairs = contents.redriven.iter();
    let involved = RoaringTreemap::from_iter(pairs.flat_map(|pair| <[u64; 2]>::from(*pair)));
    if involved.is_empty() {
        return Ok(repeats);
    }
    let mut versions = HashMap::<_, Vec<_>>::new();
    let mut without_original = Vec::new();
    let mut reader = contents.sorted.reader()?;
    while let Some(head) = reader.next_head()? {
        let sequence = head.identity.sequence;
        if !involved.contains(sequence) {
            continue;
        }
        let message = contents.message(&mut reader, head)?;
        let original = (head.identity).before_redrives(&message.headers, &contents.names.stream);
        let digest = ContentDigest::of(&message.subject, &message.headers, &message.payload);
        let earlier = versions.entry(original).or_default();
        if earlier.contains(&digest) {
            repeats.insert(sequence);
            continue;
        }
        earlier.push(digest);
        let is_selected = contents.summary.selected.contains(original.sequence);
        if !is_selected && !is_changed_copy(&message.headers) {
            without_original.push((sequence, original));
        }
    }

    // Such a copy cannot be compared, so the record of its original stands in, as in an audit.
    let originals = || without_original.iter().map(|(_, original)| *original);
    if let Some((first, last)) = originals().min().zip(originals().max()) {
        let earliest = originals().map(|original| original.stored_at).min();
        let times = earliest.unwrap_or(Timestamp(0))..=contents.summary.last.stored_at;
        let stored = stored_sequences(sink, &contents.names, first.sequence..=last.sequence, times);
        // In doubt, the copy is stored.
        let stored = stored.await.unwrap_or_default();
        without_original.retain(|(_, original)| stored.contains(original.sequence));
        repeats.extend(without_original.into_iter().map(|(copy, _)| copy));
    }
    Ok(repeats)
}
