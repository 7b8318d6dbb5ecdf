//! Finds the messages that a redrive has replaced. The stream has both such an original and its copy,
//! and a sink without a key or a ledger would store both.
//!
//! A copy replaces only a message that is equal to it, or whose edit the server has recorded. So no
//! header makes a load lose a message.

use std::collections::BTreeMap;

use jetsink_config::Settings;
use jetsink_dead_letter::discards;
use jetsink_delivery::{Effect, Gate as _};
use jetsink_jetstream::api::{ConsumerInfo, StreamInfo};
use jetsink_message::envelope::{ContentDigest, EDITED_HEADER, Origin, SourceNames};
use jetsink_nats::{Connection, NatsError, StreamMessage, StreamScanner, original_for};
use jetsink_sinks_contract::LateWrite;
use jetsink_stages::Gate;
use roaring::RoaringTreemap;
use tracing::debug;

use super::LoadError;

/// More than the metadata of a durable can list, unless their sequences are dense.
const MAX_COPIES: usize = 500_000;

/// An original, or one of its copies.
#[derive(Clone, Copy, Debug)]
struct Version {
    sequence: u64,
    digest: ContentDigest,
    is_edited: bool,
    /// If it is equal to an earlier version, the load takes that one instead.
    yields: bool,
}

impl Version {
    fn of(message: &StreamMessage, yields: bool) -> Self {
        Self {
            yields,
            sequence: message.sequence,
            digest: message.digest(),
            is_edited: message.headers.get(EDITED_HEADER).is_some(),
        }
    }
}

/// Reads the stream from `first` on. Returns the sequences to skip, which leaves one version of each
/// message: usually its last copy.
pub(super) async fn find(
    connection: &Connection,
    settings: &Settings,
    (stream, durable): (&StreamInfo, &ConsumerInfo),
    first: u64,
) -> Result<RoaringTreemap, LoadError> {
    let sink = settings.sink_facts();
    if sink.key.is_some() || sink.has_ledger() {
        return Ok(RoaringTreemap::new());
    }
    let scanner = StreamScanner::open(connection, &stream.config.name, |_| {}).await?;
    let mut histories = read_copies(&scanner, settings, (stream, durable), first).await?;
    let mut originals = scanner.set(
        histories
            .range(first..)
            .map(|(original, _)| *original)
            .collect(),
    );
    while let Some(original) = originals.next().await? {
        if let Some(versions) = histories.get_mut(&original.sequence) {
            versions.insert(0, Version::of(&original, false));
        }
    }
    let mut edited = RoaringTreemap::new();
    if histories
        .values()
        .flatten()
        .any(|version| version.is_edited)
    {
        let recorded = Box::pin(read_edits(connection, stream, &mut edited)).await;
        if let Err(error) = recorded {
            debug!(%error, "the edits cannot be read, so the load also stores their originals");
        }
    }
    let histories = histories.values();
    Ok(histories
        .flat_map(|versions| replaced(versions, &edited))
        .collect())
}

/// The copies that the load will store, by the sequence of their first original.
async fn read_copies(
    scanner: &StreamScanner<'_>,
    settings: &Settings,
    (stream, durable): (&StreamInfo, &ConsumerInfo),
    first: u64,
) -> Result<BTreeMap<u64, Vec<Version>>, LoadError> {
    let gate = settings.gate.transform.can_skip();
    let gate = gate
        .then(|| Gate::open(settings.gate.clone()))
        .transpose()?;
    let source = SourceNames::shared(&stream.config.name, &durable.name);
    let is_stored = |copy: &StreamMessage| {
        let is_kept = |gate: &Gate| {
            gate.judge(&copy.clone().into_envelope(&source, 1)).effect != Effect::Skipped
        };
        durable.config.delivers(&copy.subject) && gate.as_ref().is_none_or(is_kept)
    };
    // Where the last write wins, only the original has the right place. And a destination that has got
    // the original would store its copy too.
    let last_write_wins = settings.sink_facts().late_write != LateWrite::Harmless;
    let skipped_by_load = durable.config.replaced_sequences();
    let yields = |copy: &StreamMessage| {
        let original = original_for(
            (&stream.config.name, durable),
            copy.identity(),
            &copy.headers,
        );
        let has_taken_original = durable.has_settled()
            && original.is_some_and(|original| original.sequence <= durable.delivered.stream_seq);
        last_write_wins || has_taken_original || skipped_by_load.contains(copy.sequence)
    };
    let only_filter = <[String; 1]>::try_from(durable.config.filters()).ok();
    let sequences = first..=scanner.stream().state.last_seq;
    let mut scan = scanner.range(sequences, only_filter.map(|[filter]| filter));
    let mut histories = BTreeMap::<_, Vec<_>>::new();
    let mut count = 0;
    while let Some(message) = scan.next().await? {
        let Some(original) = original_of(&message, stream).filter(|_| is_stored(&message)) else {
            continue;
        };
        let versions = histories.entry(original).or_default();
        versions.push(Version::of(&message, yields(&message)));
        count += 1;
        if count > MAX_COPIES {
            scan.close().await;
            return Err(LoadError::TooManyRedriven);
        }
    }
    Ok(histories)
}

/// The sequence of the first original of a redriven copy, unless that was in an earlier stream of this name.
fn original_of(message: &StreamMessage, stream: &StreamInfo) -> Option<u64> {
    let origin = Origin::of_redriven(&message.headers, &stream.config.name)?;
    let is_earlier = origin.sequence < message.sequence;
    (is_earlier && origin.stored_at.0 >= stream.exists_since()).then_some(origin.sequence)
}

/// Adds the sequences of the messages that have a record of an edit, which has the form of a discard's.
async fn read_edits(
    connection: &Connection,
    stream: &StreamInfo,
    edited: &mut RoaringTreemap,
) -> Result<(), NatsError> {
    let scanner = StreamScanner::open(connection, discards::STREAM, |_| {}).await?;
    let state = &scanner.stream().state;
    let mut records = scanner.range(state.first_seq.max(1)..=state.last_seq, None);
    while let Some(record) = records.next().await? {
        let mut messages = discards::parse_record(&record.body).unwrap_or_default();
        messages.retain(|message| {
            message.stream == stream.config.name
                && (message.stored_at()).is_some_and(|time| time.0 >= stream.exists_since())
        });
        edited.extend(messages.iter().map(|message| message.stream_sequence));
    }
    Ok(())
}

/// The sequences of those versions of one message that another one replaces.
fn replaced(versions: &[Version], edited: &RoaringTreemap) -> Vec<u64> {
    let mut current = Vec::<Version>::new();
    let mut replaced = Vec::new();
    for copy in versions {
        if copy.yields && current.iter().any(|earlier| earlier.digest == copy.digest) {
            replaced.push(copy.sequence);
            continue;
        }
        let is_replaced = |earlier: &mut Version| {
            earlier.digest == copy.digest || (copy.is_edited && edited.contains(earlier.sequence))
        };
        replaced.extend(
            current
                .extract_if(.., is_replaced)
                .map(|earlier| earlier.sequence),
        );
        current.push(*copy);
    }
    replaced
}

#[cfg(test)]
mod tests {
    use jetsink_message::envelope::Headers;

    use super::*;

    #[test]
    fn only_an_equal_copy_or_a_recorded_edit_replaces_a_message() {
        // Each letter is the payload of one version, and an edited one is in upper case. A `y` yields.
        for (payloads, recorded, expected) in [
            ("aa", &[][..], &[1][..]),
            ("aaa", &[], &[1, 2]),
            ("ab", &[], &[]),
            ("ab", &[1], &[]),
            ("aB", &[], &[]),
            ("aB", &[1], &[1]),
            ("aaBB", &[2], &[1, 2, 3]),
            ("aba", &[], &[1]),
            ("yyy", &[], &[2, 3]),
            ("ay", &[], &[]),
        ] {
            let versions = (1..)
                .zip(payloads.bytes())
                .map(|(sequence, payload)| Version {
                    sequence,
                    digest: ContentDigest::of("s", &Headers::new(), &[payload]),
                    is_edited: payload.is_ascii_uppercase(),
                    yields: payload == b'y',
                });
            let edited = recorded.iter().copied().collect();
            let found = replaced(&Vec::from_iter(versions), &edited);
            assert_eq!(found, expected, "{payloads} {recorded:?}");
        }
    }
}
