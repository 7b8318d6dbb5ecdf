//! Finds the messages that a redrive has replaced. The stream has both such an original and its copy,
//! and a sink without a key or a ledger would store both.

use std::collections::BTreeMap;

use jetsink_config::Settings;
use jetsink_delivery::{Effect, Gate as _};
use jetsink_jetstream::api::{ConsumerInfo, StreamInfo};
use jetsink_message::envelope::{Origin, SourceNames};
use jetsink_nats::{Connection, StreamMessage, StreamScanner};
use jetsink_stages::Gate;
use roaring::RoaringTreemap;

use super::LoadError;

/// More than the metadata of a durable can list, unless their sequences are dense.
const MAX_ORIGINALS: usize = 500_000;

/// Reads the stream from `first` on. Returns the sequences of the originals and the earlier copies, which
/// leaves the last copy of each message.
pub(super) async fn find(
    connection: &Connection,
    settings: &Settings,
    (stream, durable): (&StreamInfo, &ConsumerInfo),
    first: u64,
) -> Result<RoaringTreemap, LoadError> {
    let mut replaced = RoaringTreemap::new();
    let sink = settings.sink_facts();
    if sink.key.is_some() || sink.has_ledger() {
        return Ok(replaced);
    }
    let gate = settings.gate.transform.can_skip();
    let gate = gate
        .then(|| Gate::open(settings.gate.clone()))
        .transpose()?;
    let source = SourceNames::shared(&stream.config.name, &durable.name);
    let is_stored = |copy: StreamMessage| {
        let is_kept = |gate: &Gate| {
            gate.judge(&copy.clone().into_envelope(&source, 1)).effect != Effect::Skipped
        };
        durable.config.delivers(&copy.subject) && gate.as_ref().is_none_or(is_kept)
    };
    let only_filter = <[String; 1]>::try_from(durable.config.filters()).ok();
    let scanner = StreamScanner::open(connection, &stream.config.name, |_| {}).await?;
    let sequences = first..=scanner.stream().state.last_seq;
    let mut scan = scanner.range(sequences, only_filter.map(|[filter]| filter));
    let mut last_copies = BTreeMap::new();
    while let Some(message) = scan.next().await? {
        let copy = message.sequence;
        let Some(original) = original_of(&message, stream).filter(|_| is_stored(message)) else {
            continue;
        };
        replaced.insert(last_copies.insert(original, copy).unwrap_or(original));
        if last_copies.len() > MAX_ORIGINALS {
            scan.close().await;
            return Err(LoadError::TooManyRedriven);
        }
    }
    replaced.remove_range(..first);
    Ok(replaced)
}

/// The sequence of the first original of a redriven copy, unless that was in an earlier stream of this name.
fn original_of(message: &StreamMessage, stream: &StreamInfo) -> Option<u64> {
    let origin = Origin::of_redriven(&message.headers, &stream.config.name)?;
    let is_earlier = origin.sequence < message.sequence;
    (is_earlier && origin.stored_at.0 >= stream.exists_since()).then_some(origin.sequence)
}
