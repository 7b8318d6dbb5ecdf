//! The object_store sink: writes each batch as an object into a bucket or a local directory
//! (docs/guides/object-storage.md).
//!
//! The sink deduplicates against the bucket itself (adr/0026). The name of an object has its range
//! of sequences, and its content identifies its messages. So jetsink needs no local state, and any
//! number of daemons can write into one bucket. A local directory has only one writer.

mod columns;
mod dedup;
mod download;
mod error;
mod foreign;
mod format;
mod listing;
mod local;
mod name;
mod parquet;
mod provider;
mod read_back;
mod settings;
mod shorthand;
mod store;
mod stored_types;
#[cfg(test)]
mod tests;
mod text_index;
mod trial;
mod value_column;
mod whole_records;
mod writer;

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Once};

use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_base::text::on_one_line;
use jetsink_delivery::{
    BoxFuture, Guarantee, Memory, OlderStream, Sink, SinkLimits, SinkNotice, SinkNotices,
    SinkProfile, StreamHistory, Turn, WriteBatch, WriteReport,
};
use jetsink_disposition::Fault;
use jetsink_message::envelope::{Identity, SourceNames};
use jetsink_sinks_kit::{disk, driver};
use object_store::path::Path;

use self::dedup::{DedupIndex, Match, MessageRange, SearchScope, WantedMessage};
use self::format::Encoding;
use self::name::{Name, StreamTag};
use self::store::Store;
use self::trial::Access;
use self::writer::BatchWriter;
pub use format::Format;
pub use settings::ObjectStoreSettings;

/// Messages that are reported as lost are mostly younger than this, in nanoseconds.
const RECENT_NANOS: i64 = 24 * 3600 * 1_000_000_000;

/// The open sink.
struct Bucket {
    store: Store,
    encoding: Encoding,
    source: Arc<SourceNames>,
    /// When the stream was created, in nanoseconds since 1970; 0 = not known.
    stream_created: AtomicI64,
    /// Whether an access test has shown that the credentials may read. Until then the sink does not
    /// deduplicate.
    may_read: AtomicBool,
    /// Whether a write has found the sink down since the last probe.
    has_failed: AtomicBool,
    dedup: DedupIndex,
    notices: SinkNotices,
    other_format_notice: Once,
}

impl Bucket {
    fn new(store: Store, source: &Arc<SourceNames>) -> Self {
        Self {
            encoding: Encoding::new(&store.settings),
            store,
            source: Arc::clone(source),
            stream_created: AtomicI64::new(0),
            may_read: AtomicBool::new(false),
            has_failed: AtomicBool::new(false),
            dedup: DedupIndex::default(),
            notices: SinkNotices::default(),
            other_format_notice: Once::new(),
        }
    }

    /// Tests the bucket with an upload. Fails too if the read permission was lost, since a running
    /// daemon must not silently stop deduplicating.
    async fn test_access(&self) -> Result<(), Fault> {
        let may_read = Access::test_access(&self.store).await? == Access::ReadAndWrite;
        let could_read = self.may_read.fetch_or(may_read, Ordering::Relaxed);
        if could_read && !may_read {
            return Err(Fault::sink_down(
                "the credentials may no longer get objects; grant the get and list permissions \
                 again, or restart jetsink to continue without deduplication",
            ));
        }
        Ok(())
    }

    fn access(&self) -> Access {
        if self.may_read.load(Ordering::Relaxed) {
            Access::ReadAndWrite
        } else {
            Access::WriteOnly
        }
    }

    fn stream(&self) -> StreamTag {
        StreamTag::of(
            &self.source.stream,
            self.stream_created.load(Ordering::Relaxed),
        )
    }

    /// The objects in the directory at `path` that have some of `messages`. Empty without the read
    /// permission.
    async fn find(
        &self,
        path: &str,
        is_recursive: bool,
        messages: &[WantedMessage<'_>],
    ) -> Result<Vec<Match>, Fault> {
        if self.access() == Access::WriteOnly {
            return Ok(Vec::new());
        }
        let directory = &self.store.directory(path);
        let scope = SearchScope {
            store: self.store.client(),
            directory,
            is_recursive,
            stream: self.stream(),
        };
        self.dedup.find(scope, messages).await
    }

    /// Notes that a write leaves messages out because `object` has them. In another format, that
    /// object is probably another pipeline's.
    fn note_skip(&self, object: &Path) {
        let extension = object.filename().and_then(|name| name.split_once('.'));
        if extension.is_none_or(|(_, found)| found == self.store.settings.extension()) {
            return;
        }
        self.other_format_notice.call_once(|| {
            let detail = format!(
                "jetsink skips messages because an object of another format has them, such as {}. That is right if you \
                 have changed the format of this pipeline. A second pipeline needs its own sink.object_store.url, and then a \
                 new durable",
                on_one_line(object.as_ref())
            );
            self.notices.add(SinkNotice::NeedsAttention { detail });
        });
    }

    /// Where the listings for a count begin. Names are listed in order, which for most partitions
    /// is that of time. So the recent directories come first, and then everything.
    fn listing_offsets(&self, range: &MessageRange) -> Vec<Path> {
        let (root, partition) = (&self.store.root, &self.store.settings.partition);
        if partition.is_none() {
            return vec![root.clone().join(Name::before(*range.sequences.start()))];
        }
        let latest = SystemClock.now().min(*range.stored_at.end());
        let recent = partition
            .directories_at(Timestamp(latest.0.saturating_sub(RECENT_NANOS)))
            .into_iter()
            .next();
        let recent = recent
            .filter(|(path, _)| !path.is_empty())
            .map(|(path, _)| self.store.directory(&path));
        recent.into_iter().chain([root.clone()]).collect()
    }
}

impl Sink for Bucket {
    fn profile(&self) -> SinkProfile {
        SinkProfile {
            limits: SinkLimits {
                max_records: 1_000_000,
                max_bytes: 256 << 20,
            },
            ..SinkProfile::new("object_store", Guarantee::OnceWithOneWriter)
        }
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        Box::pin(async move { driver::write(&BatchWriter::new(self, batch), batch, turn).await })
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            if self.store.local.is_some() {
                return self.test_access().await;
            }
            let has_failed = self.has_failed.swap(false, Ordering::Relaxed);
            if !has_failed && self.access().probe(&self.store).await.is_ok() {
                return Ok(());
            }
            // New keys and certificates need no restart.
            self.store.reopen();
            self.access().probe(&self.store).await
        })
    }

    fn take_notices(&self) -> Vec<SinkNotice> {
        self.notices.take()
    }

    fn memory(&self) -> &dyn Memory {
        self
    }
}

impl Memory for Bucket {
    fn remembers(&self, identity: Identity) -> BoxFuture<'_, Option<bool>> {
        Box::pin(async move {
            // The subject is not known, so the message can be in any directory below those that its
            // time names.
            let message = [WantedMessage {
                identity,
                subject: None,
            }];
            for (path, is_recursive) in self
                .store
                .settings
                .partition
                .directories_at(identity.stored_at)
            {
                if !self
                    .find(&path, is_recursive, &message)
                    .await
                    .ok()?
                    .is_empty()
                {
                    return Some(true);
                }
            }
            Some(false)
        })
    }

    fn count_remembered(
        &self,
        sequences: RangeInclusive<u64>,
        stored_at: RangeInclusive<Timestamp>,
    ) -> BoxFuture<'_, Option<u64>> {
        Box::pin(async move {
            if self.access() == Access::WriteOnly {
                return Some(0);
            }
            let range = MessageRange {
                sequences,
                stored_at,
                stream: self.stream(),
            };
            self.dedup
                .count(
                    &*self.store.client(),
                    &self.store.root,
                    &self.listing_offsets(&range),
                    &range,
                )
                .await
                .ok()
        })
    }

    fn note_stream(
        &self,
        stream_created: i64,
        _older: Option<OlderStream>,
        _history: Option<Arc<dyn StreamHistory>>,
    ) -> BoxFuture<'_, ()> {
        self.stream_created.store(stream_created, Ordering::Relaxed);
        Box::pin(async move {
            if let Some(local) = &self.store.local {
                disk::save_stream(local.base_dir().path().to_owned(), stream_created).await;
            }
        })
    }
}
