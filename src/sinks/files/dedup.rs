//! Which messages the directory has. The names of the files tell, so there is no index.

use std::collections::HashSet;
use std::io::BufReader;
use std::ops::RangeInclusive;
use std::sync::Arc;

use roaring::RoaringTreemap;
use rustix::io::Errno;
use serde::de::IgnoredAny;

use super::settings::FilesSettings;
use crate::base::clock::Timestamp;
use crate::message::envelope::Identity;
use crate::message::record::RecordContent;
use crate::sinks::kit::disk::{FileFailure, Folder, Partition, message_file, stream_part};

/// Names the files of messages, and finds them again.
#[derive(Debug)]
pub(super) struct DedupIndex {
    base: Arc<Folder>,
    partition: Partition,
    record: RecordContent,
    stream_part: String,
    /// Files whose names are perhaps not on the disk, since jetsink could not sync the folder. It writes them again.
    pub(super) unproven: HashSet<String>,
    /// All sequences that can have a file, once the whole directory was listed. It spares a listing for each lost message.
    sequences: Option<RoaringTreemap>,
}

impl DedupIndex {
    pub(super) fn new(settings: &FilesSettings, base: &Arc<Folder>, stream: &str) -> Self {
        Self {
            base: Arc::clone(base),
            partition: settings.partition.clone(),
            record: settings.record,
            stream_part: stream_part(stream),
            unproven: HashSet::new(),
            sequences: None,
        }
    }

    /// The name of a message's file.
    pub(super) fn name(&self, identity: Identity) -> String {
        file_name(&self.stream_part, identity, self.record)
    }

    /// Notes a message that gets a file.
    pub(super) fn note(&mut self, identity: Identity) {
        if let Some(sequences) = &mut self.sequences {
            sequences.insert(identity.sequence);
        }
    }

    /// Whether the message is stored. Its subject is not known, so it can be in any folder below those that its time names.
    pub(super) fn has(&self, identity: Identity) -> Result<bool, FileFailure> {
        self.base.check_is_in_place()?;
        let name = self.name(identity);
        if self.unproven.contains(&name) {
            return Ok(false);
        }
        for (path, and_below) in self.partition.folders_at(identity.stored_at) {
            let Some(top) = readable(self.base.partition(&path))? else {
                continue;
            };
            for below in self.paths_in(&top, and_below)? {
                if let Some(folder) = readable(top.partition(&below))?
                    && folder.holds_file(&name)?
                    && self.looks_complete(&folder, &name)?
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// How many of these sequences have a file whose message the stream stored in this time.
    pub(super) fn count(
        &mut self,
        sequences: &RangeInclusive<u64>,
        at: &RangeInclusive<Timestamp>,
    ) -> Result<u64, FileFailure> {
        self.base.check_is_in_place()?;
        if self
            .sequences
            .as_ref()
            .is_some_and(|all| all.range_cardinality(sequences.clone()) == 0)
        {
            return Ok(0);
        }
        let (mut all, mut found) = (RoaringTreemap::new(), RoaringTreemap::new());
        for path in self.paths_in(&self.base, !self.partition.is_none())? {
            let Some(folder) = readable(self.base.partition(&path))? else {
                continue;
            };
            for name in folder.files()? {
                let Some(Identity {
                    sequence,
                    stored_at,
                }) = identity_in_name(&name, &self.stream_part, self.record)
                else {
                    continue;
                };
                all.insert(sequence);
                if sequences.contains(&sequence)
                    && at.contains(&stored_at)
                    && !self.unproven.contains(&name)
                {
                    found.insert(sequence);
                }
            }
        }
        self.sequences = Some(all);
        Ok(found.len())
    }

    /// The empty path of the folder itself, or the paths of the folders below it.
    fn paths_in(&self, folder: &Folder, below: bool) -> Result<Vec<String>, FileFailure> {
        if below {
            folder.partitions(self.partition.depth())
        } else {
            Ok(vec![String::new()])
        }
    }

    /// Whether the file is more than the beginning of its record, as far as that shows without the message.
    fn looks_complete(&self, folder: &Folder, name: &str) -> Result<bool, FileFailure> {
        let file = folder.open_to_read(name)?;
        let failure = |cause| FileFailure::new("read", &folder.path().join(name), cause);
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

fn file_name(stream_part: &str, identity: Identity, record: RecordContent) -> String {
    let ending = match record {
        RecordContent::Full => "json",
        RecordContent::Payload | RecordContent::Raw => "payload",
    };
    message_file(stream_part, identity, ending)
}

/// The message of a file; `None` for any other name.
pub(super) fn identity_in_name(
    name: &str,
    stream_part: &str,
    record: RecordContent,
) -> Option<Identity> {
    let numbers = name
        .strip_prefix(stream_part)?
        .strip_prefix('-')?
        .split_once('.')?
        .0;
    let (sequence, stored_at) = numbers.split_once('-')?;
    let identity = Identity {
        sequence: sequence.parse().ok()?,
        stored_at: Timestamp(stored_at.parse().ok()?),
    };
    (file_name(stream_part, identity, record) == name).then_some(identity)
}

/// `None` where the operator moved the folder away, or took jetsink's right to read it.
pub(super) fn readable(
    folder: Result<Arc<Folder>, FileFailure>,
) -> Result<Option<Arc<Folder>>, FileFailure> {
    match folder {
        Err(failure) if failure.is_gone() || failure.errno() == Some(Errno::ACCESS) => Ok(None),
        folder => folder.map(Some),
    }
}
