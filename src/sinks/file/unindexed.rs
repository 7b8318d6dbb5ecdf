//! Finds a stream's segments in a directory that has no index of them, as after `mv archive/* larger/`,
//! which leaves `.jetsink` behind. A new durable would store their messages again.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::{Identity, SourceNames};
use jetsink_sinks_contract::{ReadBackError, UnrecognizedContents};
use jetsink_sinks_kit::disk::segment_names::EXTENSIONS;
use jetsink_sinks_kit::disk::walk::{each_directory, each_file};
use jetsink_sinks_kit::disk::{first_of_segment, stream_created_at, stream_prefix};
use jetsink_sinks_kit::format::ndjson;
use tokio::time::Instant;

use super::FileSettings;

/// Each partition's newest segment can have the last message. No more than these are read.
const MAX_READ_SEGMENTS: usize = 32;
/// The destination can be the top of a large tree, such as a home directory.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);
const SECOND: i64 = 1_000_000_000;

impl FileSettings {
    /// Looks for messages that the stream has stored `since` that time. Blocks.
    pub(crate) fn unindexed_segments(
        &self,
        source: &SourceNames,
        since: Timestamp,
    ) -> Option<UnrecognizedContents> {
        if stream_created_at(&self.directory).is_some() {
            return None;
        }
        let mut newest = self.newest_segments(source, since);
        newest.sort_unstable_by_key(|(sequence, _)| std::cmp::Reverse(*sequence));
        let &(last_named, _) = newest.first()?;
        let stored: Vec<_> = newest
            .iter()
            .take(MAX_READ_SEGMENTS)
            .filter_map(|(_, path)| last_record(path, &source.stream))
            .collect();
        // A name has only whole seconds, so the records can still prove to be an earlier stream's.
        let current = stored.iter().filter(|record| record.stored_at >= since);
        let last_stored = current.map(|record| record.sequence).max();
        (last_stored.is_some() || stored.is_empty()).then_some(UnrecognizedContents::Segments {
            last_named,
            last_stored,
        })
    }

    /// The newest segment of each directory, with the sequence in its name.
    fn newest_segments(&self, source: &SourceNames, since: Timestamp) -> Vec<(u64, PathBuf)> {
        let prefix = stream_prefix(&source.stream);
        let mut segments = Vec::new();
        let deadline = Instant::now() + SEARCH_TIMEOUT;
        // What was found before a failure is reason enough for the warning.
        each_directory(&self.as_directory(), source, &mut |directory| {
            if Instant::now() > deadline {
                return Err(ReadBackError::Unavailable(
                    "the search takes too long".into(),
                ));
            }
            let mut newest: Option<(u64, String)> = None;
            each_file(directory, &mut |name| {
                if let Some(first) = first_of_segment(&prefix, name)
                    && first.stored_at.0 > since.0.saturating_sub(SECOND)
                    && newest
                        .as_ref()
                        .is_none_or(|(last, _)| *last < first.sequence)
                {
                    newest = Some((first.sequence, name.to_owned()));
                }
                Ok(())
            })?;
            segments.extend(newest.map(|(sequence, name)| (sequence, directory.join(name))));
            Ok(())
        })
        .ok();
        segments
    }
}

/// The newest message of a segment. `None` if its lines are no records, or cannot be read.
fn last_record(path: &Path, stream: &str) -> Option<Identity> {
    let name = path.file_name()?.to_str()?;
    let (_, encoding) = EXTENSIONS
        .into_iter()
        .find(|(extension, _)| name.ends_with(extension))?;
    let mut last: Option<Identity> = None;
    let keep_newest = |record: Identity| {
        let is_newer =
            |last: &Identity| (last.stored_at, last.sequence) > (record.stored_at, record.sequence);
        last = last.filter(is_newer).or(Some(record));
    };
    ndjson::scan(File::open(path).ok()?, encoding, stream, keep_newest).ok()?;
    last
}
