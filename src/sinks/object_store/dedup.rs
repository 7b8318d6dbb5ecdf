//! Finds out which messages a bucket contains already.
//!
//! The name of an object has its range of sequences and a tag: a hash of its stream's name and
//! creation time. An object is downloaded only if its range overlaps the wanted messages, which
//! happens after crashes and beside other daemons. Some servers change a stream's creation time, so
//! an object with another tag can still be from the same stream.

use std::collections::{HashMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, TryFutureExt as _, stream};
use jetsink_base::clock::Timestamp;
use jetsink_disposition::Fault;
use jetsink_message::envelope::Identity;
use jetsink_sinks_kit::format::{FileFormat, ObjectEntry};
use jetsink_sinks_web::bucket::is_archived;
use object_store::path::Path;
use object_store::{Error, ObjectMeta, ObjectStore, ObjectStoreExt as _};
use parking_lot::Mutex;
use roaring::RoaringTreemap;
use tokio::task::spawn_blocking;
use tokio::time::Instant;
use tracing::warn;

use super::error::fault;
use super::listing::list_after;
use super::name::{Name, StreamTag};
use super::text_index;

/// The most objects whose messages are remembered.
const MAX_CACHED_OBJECTS: usize = 1000;
/// Objects that are read at the same time.
const MAX_CONCURRENT_READS: usize = 8;
/// The clocks of the store and of NATS differ by less than this.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(24 * 3600);
/// A count stops after this time if it has listed [`LARGE_LISTING`] objects. The reader of
/// advisories waits five seconds and then asks again. Without this limit it would never get a
/// response from a large bucket, and never record a loss.
const COUNT_TIMEOUT: Duration = Duration::from_secs(3);
const LARGE_LISTING: usize = 1000;

/// The messages of one object.
#[derive(Clone, Debug)]
pub(super) struct ObjectSummary {
    sequences: RoaringTreemap,
    /// When the stream stored the first and the last one. A stream that was restored to an earlier
    /// state uses sequences again, at later times.
    times: (Timestamp, Timestamp),
}

impl ObjectSummary {
    pub(super) fn of(messages: &[Identity]) -> Self {
        let times = || messages.iter().map(|message| message.stored_at);
        let zero = Timestamp(0);
        Self {
            sequences: messages.iter().map(|message| message.sequence).collect(),
            times: (times().min().unwrap_or(zero), times().max().unwrap_or(zero)),
        }
    }

    fn contains(&self, message: &Identity) -> bool {
        let (first, last) = self.times;
        (first..=last).contains(&message.stored_at) && self.sequences.contains(message.sequence)
    }
}

/// A cache of the messages in the objects that this daemon has written or read, oldest first.
#[derive(Debug, Default)]
pub(super) struct DedupIndex(Mutex<VecDeque<(Path, Arc<ObjectSummary>)>>);

/// The directory to search, and the stream whose messages are wanted.
#[derive(Clone)]
pub(super) struct SearchScope<'a> {
    pub(super) store: Arc<dyn ObjectStore>,
    pub(super) directory: &'a Path,
    /// The messages can also be in directories below this one.
    pub(super) is_recursive: bool,
    pub(super) stream: StreamTag,
}

/// A message to look for.
#[derive(Clone, Copy, Debug)]
pub(super) struct WantedMessage<'a> {
    pub(super) identity: Identity,
    /// The subject, if the caller knows it.
    pub(super) subject: Option<&'a str>,
}

/// An object that has some of the wanted messages.
pub(super) struct Match {
    pub(super) object: Path,
    /// Their positions among the wanted messages.
    pub(super) positions: Vec<usize>,
}

/// Messages to count, whose exact times are not known.
#[derive(Clone, Debug)]
pub(super) struct MessageRange {
    pub(super) sequences: RangeInclusive<u64>,
    pub(super) stored_at: RangeInclusive<Timestamp>,
    pub(super) stream: StreamTag,
}

impl DedupIndex {
    /// Caches the messages of an object.
    pub(super) fn insert(&self, object: Path, summary: Arc<ObjectSummary>) {
        let mut cached = self.0.lock();
        cached.retain(|(path, _)| *path != object);
        cached.push_back((object, summary));
        if cached.len() > MAX_CACHED_OBJECTS {
            cached.pop_front();
        }
    }

    fn get(&self, object: &Path) -> Option<Arc<ObjectSummary>> {
        let cached = self.0.lock();
        let (_, summary) = cached.iter().rfind(|(path, _)| path == object)?;
        Some(Arc::clone(summary))
    }

    /// The objects within the scope that have some of `messages`.
    pub(super) async fn find(
        &self,
        scope: SearchScope<'_>,
        messages: &[WantedMessage<'_>],
    ) -> Result<Vec<Match>, Fault> {
        let sequences = || messages.iter().map(|message| message.identity.sequence);
        let (Some(first), Some(last)) = (sequences().min(), sequences().max()) else {
            return Ok(Vec::new());
        };
        let mut listed = if scope.is_recursive {
            scope.store.list(Some(scope.directory))
        } else {
            list_after(
                &*scope.store,
                scope.directory,
                &scope.directory.clone().join(Name::before(first)),
            )
        };
        let mut searches = Vec::new();
        while let Some(object) = listed.next().await {
            let object = object.map_err(|error| fault(&error))?;
            let name = object.location.filename().and_then(Name::parse);
            if let Some(name) = name.filter(|name| name.overlaps(first, last)) {
                let path = object.location.clone();
                let has_same_tag = name.stream() == scope.stream;
                let search = self.search(&*scope.store, object, has_same_tag, messages);
                searches.push(search.map_ok(|positions| Match {
                    object: path,
                    positions,
                }));
            }
        }
        let mut searches = stream::iter(searches).buffer_unordered(MAX_CONCURRENT_READS);
        let mut found = Vec::new();
        while let Some(searched) = searches.next().await {
            found.extend(Some(searched?).filter(|object| !object.positions.is_empty()));
        }
        Ok(found)
    }

    /// How many of these messages are below `root`. It makes one listing for each of `offsets`,
    /// until it has found them all.
    pub(super) async fn count(
        &self,
        store: &dyn ObjectStore,
        root: &Path,
        offsets: &[Path],
        range: &MessageRange,
    ) -> Result<u64, Fault> {
        let (first, last) = range.sequences.clone().into_inner();
        let (started_at, mut listed, mut found) = (Instant::now(), 0, RoaringTreemap::new());
        let mut objects = stream::iter(offsets).flat_map(|offset| list_after(store, root, offset));
        while let Some(object) = objects.next().await {
            let object = object.map_err(|error| fault(&error))?.location;
            let name = object.filename().and_then(Name::parse);
            // Without the exact time, only the tag tells this stream from others that use the same
            // sequences.
            if name.is_some_and(|name| name.stream() == range.stream && name.overlaps(first, last))
            {
                let sequences = self.stored_within(store, object, &range.stored_at).await?;
                found.extend(
                    sequences
                        .iter()
                        .filter(|sequence| range.sequences.contains(sequence)),
                );
                if found.len() > last.saturating_sub(first) {
                    break;
                }
            }
            listed += 1;
            if listed > LARGE_LISTING && started_at.elapsed() > COUNT_TIMEOUT {
                warn!(
                    first,
                    last,
                    "the bucket is too large to search all of it for these sequences, so jetsink may report stored messages as lost"
                );
                break;
            }
        }
        Ok(found.len())
    }

    /// The sequences of those messages in an object that the stream stored in this time.
    async fn stored_within(
        &self,
        store: &dyn ObjectStore,
        object: Path,
        time: &RangeInclusive<Timestamp>,
    ) -> Result<RoaringTreemap, Fault> {
        let cached = self.get(&object);
        if let Some(summary) = cached
            .filter(|summary| time.contains(&summary.times.0) && time.contains(&summary.times.1))
        {
            return Ok(summary.sequences.clone());
        }
        let identities: Vec<_> = download(store, &object)
            .await?
            .iter()
            .map(|entry| entry.identity)
            .collect();
        self.insert(object, Arc::new(ObjectSummary::of(&identities)));
        Ok(identities
            .iter()
            .filter(|identity| time.contains(&identity.stored_at))
            .map(|identity| identity.sequence)
            .collect())
    }

    /// The positions of those messages that one object has.
    async fn search(
        &self,
        store: &dyn ObjectStore,
        object: ObjectMeta,
        has_same_tag: bool,
        messages: &[WantedMessage<'_>],
    ) -> Result<Vec<usize>, Fault> {
        let cached = self.get(&object.location);
        if let Some(summary) = cached {
            let found = positions(messages, |message| summary.contains(&message.identity));
            if has_same_tag || found.is_empty() {
                return Ok(found);
            }
        }
        let entries = match download(store, &object.location).await {
            Ok(entries) => entries,
            // The objects of a deleted stream may be archived by now, and must not stop its
            // successor.
            Err(_) if !has_same_tag && predates(&object, messages) => return Ok(Vec::new()),
            Err(fault) => return Err(fault),
        };
        let identities: Vec<_> = entries.iter().map(|entry| entry.identity).collect();
        self.insert(object.location, Arc::new(ObjectSummary::of(&identities)));
        // Another stream can have the same sequences in the same period, even in the same
        // nanosecond, but not the same subjects.
        let subjects: HashMap<_, _> = entries
            .iter()
            .map(|entry| (entry.identity, &*entry.subject))
            .collect();
        Ok(positions(messages, |message| {
            let stored = subjects.get(&message.identity);
            stored.is_some_and(|stored| {
                has_same_tag || message.subject.is_none_or(|subject| subject == *stored)
            })
        }))
    }
}

fn positions(
    messages: &[WantedMessage<'_>],
    is_stored: impl Fn(&WantedMessage<'_>) -> bool,
) -> Vec<usize> {
    messages
        .iter()
        .enumerate()
        .filter(|(_, message)| is_stored(message))
        .map(|(position, _)| position)
        .collect()
}

/// Whether the object was written before the stream stored any of these messages.
fn predates(object: &ObjectMeta, messages: &[WantedMessage<'_>]) -> bool {
    let written = object
        .last_modified
        .timestamp_nanos_opt()
        .map(|time| Timestamp(time).plus(MAX_CLOCK_SKEW));
    written.is_some_and(|written| {
        messages
            .iter()
            .all(|message| written < message.identity.stored_at)
    })
}

async fn download(store: &dyn ObjectStore, object: &Path) -> Result<Vec<ObjectEntry>, Fault> {
    let unreadable = |cause: &str| {
        Fault::sink_down(format!(
            "object {object} cannot be read, so jetsink does not know which messages it has: \
             {cause}; restore the object if it is archived, or move it away if it is damaged"
        ))
    };
    let failed = |error: Error| {
        if is_archived(&error) {
            unreadable("it is in an archive storage class")
        } else {
            fault(&error)
        }
    };
    let index = text_index::of_object(object);
    let response = match store.get(index.as_ref().unwrap_or(object)).await {
        Err(Error::NotFound { .. }) if index.is_some() => {
            warn!(%object, "the index of a text object is missing, so jetsink may store its messages twice");
            return Ok(Vec::new());
        }
        response => response.map_err(failed)?,
    };
    let bytes = response.bytes().await.map_err(failed)?;
    if index.is_some() {
        return text_index::decode(&bytes).map_err(|_| unreadable("its index is damaged"));
    }
    let format = object.filename().and_then(FileFormat::of_batch).ok_or_else(|| {
    Fault::sink_down(format!(
        "object {object} has an unknown format: it was made by a newer jetsink, or renamed; \
         run that version, or restore the name"
    ))
})?;
    let entries = spawn_blocking(move || format.read_entries(bytes)).await;
    let entries = entries.unwrap_or_else(|error| Err(error.to_string()));
    entries.map_err(|cause| unreadable(&cause))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_cache_evicts_its_oldest_entry() {
        let index = DedupIndex::default();
        let path = |number: usize| Path::from(format!("{number:04}"));
        for number in (0..=MAX_CACHED_OBJECTS).rev() {
            index.insert(path(number), Arc::new(ObjectSummary::of(&[])));
        }
        assert!(index.get(&path(0)).is_some());
        assert!(index.get(&path(MAX_CACHED_OBJECTS)).is_none());
    }
}
