//! Finds out which messages the files sink has stored. The name of a file contains the stream
//! sequence and the timestamp of its message, so no index on disk is needed.

use std::collections::HashSet;
use std::io::BufReader;
use std::ops::RangeInclusive;
use std::sync::Arc;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;
use jetsink_message::record::RecordContent;
use jetsink_sinks_kit::disk::{
    DirectoryHandle, FileFailure, Partition, message_file, stream_prefix,
};
use roaring::RoaringTreemap;
use rustix::io::Errno;
use serde::de::IgnoredAny;

use super::settings::FilesSettings;

/// Names the files of messages, and finds them again.
#[derive(Debug)]
pub(super) struct DedupIndex {
    base_dir: Arc<DirectoryHandle>,
    partition: Partition,
    record: RecordContent,
    /// The escaped stream name, with which each file name begins.
    stream_prefix: String,
    /// The names of files whose directory could not be synced. They may not survive a power cut, so
    /// they count as missing and are written again.
    pub(super) unsynced_names: HashSet<String>,
    /// All sequences that can have a file; `None` until the first full listing. It saves `count` a
    /// listing for messages that were never stored.
    sequences: Option<RoaringTreemap>,
}

impl DedupIndex {
    pub(super) fn new(
        settings: &FilesSettings,
        base_dir: &Arc<DirectoryHandle>,
        stream: &str,
    ) -> Self {
        Self {
            base_dir: Arc::clone(base_dir),
            partition: settings.partition.clone(),
            record: settings.record,
            stream_prefix: stream_prefix(stream),
            unsynced_names: HashSet::new(),
            sequences: None,
        }
    }

    /// The name of a message's file.
    pub(super) fn name(&self, identity: Identity) -> String {
        file_name(&self.stream_prefix, identity, self.record)
    }

    /// Records that a file for this message is about to be written.
    pub(super) fn insert(&mut self, identity: Identity) {
        if let Some(sequences) = &mut self.sequences {
            sequences.insert(identity.sequence);
        }
    }

    /// Whether the message is stored. Only its timestamp is known and not its subject, so this
    /// searches all partitions that match the timestamp.
    pub(super) fn contains(&self, identity: Identity) -> Result<bool, FileFailure> {
        self.base_dir.check_not_moved()?;
        let name = self.name(identity);
        if self.unsynced_names.contains(&name) {
            return Ok(false);
        }
        for (path, is_recursive) in self.partition.directories_at(identity.stored_at) {
            let Some(parent) = if_readable(self.base_dir.partition(&path))? else {
                continue;
            };
            for subpath in self.paths_in(&parent, is_recursive)? {
                if let Some(directory) = if_readable(parent.partition(&subpath))?
                    && directory.contains_file(&name)?
                    && self.looks_complete(&directory, &name)?
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// How many of these sequences have a file whose message has a timestamp within `period`.
    pub(super) fn count(
        &mut self,
        sequences: &RangeInclusive<u64>,
        period: &RangeInclusive<Timestamp>,
    ) -> Result<u64, FileFailure> {
        self.base_dir.check_not_moved()?;
        if self
            .sequences
            .as_ref()
            .is_some_and(|all_sequences| all_sequences.range_cardinality(sequences.clone()) == 0)
        {
            return Ok(0);
        }
        let (mut all_sequences, mut found) = (RoaringTreemap::new(), RoaringTreemap::new());
        for path in self.paths_in(&self.base_dir, !self.partition.is_none())? {
            let Some(directory) = if_readable(self.base_dir.partition(&path))? else {
                continue;
            };
            for name in directory.files()? {
                let Some(Identity {
                    sequence,
                    stored_at,
                }) = identity_in_name(&name, &self.stream_prefix, self.record)
                else {
                    continue;
                };
                all_sequences.insert(sequence);
                if sequences.contains(&sequence)
                    && period.contains(&stored_at)
                    && !self.unsynced_names.contains(&name)
                {
                    found.insert(sequence);
                }
            }
        }
        self.sequences = Some(all_sequences);
        Ok(found.len())
    }

    /// The relative paths to search: all subdirectories of `directory`, or only the empty path for
    /// `directory` itself.
    fn paths_in(
        &self,
        directory: &DirectoryHandle,
        is_recursive: bool,
    ) -> Result<Vec<String>, FileFailure> {
        if is_recursive {
            directory.partitions(self.partition.depth())
        } else {
            Ok(vec![String::new()])
        }
    }

    /// Whether the file shows no sign of truncation: a full record must be valid JSON, and a
    /// payload must not be empty.
    fn looks_complete(&self, directory: &DirectoryHandle, name: &str) -> Result<bool, FileFailure> {
        let file = directory.open_to_read(name)?;
        let failure = |cause| FileFailure::new("read", &directory.path().join(name), cause);
        match self.record {
            RecordContent::Payload | RecordContent::Raw => {
                Ok(file.metadata().map_err(failure)?.len() > 0)
            }
            RecordContent::Full => {
                match serde_json::from_reader::<_, IgnoredAny>(BufReader::new(file)) {
                    Err(error) if error.is_io() => Err(failure(std::io::Error::from(error))),
                    read => Ok(read.is_ok()),
                }
            }
        }
    }
}

fn file_name(stream_prefix: &str, identity: Identity, record: RecordContent) -> String {
    let extension = match record {
        RecordContent::Full => "json",
        RecordContent::Payload | RecordContent::Raw => "payload",
    };
    message_file(stream_prefix, identity, extension)
}

/// The message of a file; `None` for any other name.
pub(super) fn identity_in_name(
    name: &str,
    stream_prefix: &str,
    record: RecordContent,
) -> Option<Identity> {
    let numbers = name
        .strip_prefix(stream_prefix)?
        .strip_prefix('-')?
        .split_once('.')?
        .0;
    let (sequence, stored_at) = numbers.split_once('-')?;
    let identity = Identity {
        sequence: sequence.parse().ok()?,
        stored_at: Timestamp(stored_at.parse().ok()?),
    };
    (file_name(stream_prefix, identity, record) == name).then_some(identity)
}

/// `None` where the operator moved the directory away, or took jetsink's right to read it.
pub(super) fn if_readable(
    directory: Result<Arc<DirectoryHandle>, FileFailure>,
) -> Result<Option<Arc<DirectoryHandle>>, FileFailure> {
    match directory {
        Err(failure) if failure.is_gone() || failure.errno() == Some(Errno::ACCESS) => Ok(None),
        directory => directory.map(Some),
    }
}
