//! Encodes a batch for the sinks that write files, into one buffer for each partition
//! (subdirectory). Nothing here touches the disk, so it can run while an earlier batch is written.

use std::collections::HashMap;
use std::sync::Arc;

use jetsink_disposition::{Destination, Refusal};
use jetsink_message::envelope::Identity;
use jetsink_message::record::{BYTES_PER_RECORD, Record, RecordEncoder};

use super::{Layout, OutputDirectory};

/// The records of one partition.
#[derive(Debug)]
pub struct EncodedPartition {
    /// The path of its directory below the base directory; empty for the base directory itself.
    pub partition: Arc<str>,
    /// The encoded records, shared with the threads that write them.
    pub data: Arc<Vec<u8>>,
    pub lines: Vec<EncodedRecord>,
}

/// One record in the data of an [`EncodedPartition`]. It begins where the previous record ends.
#[derive(Clone, Copy, Debug)]
pub struct EncodedRecord {
    /// The index of the record in the batch.
    pub record: usize,
    pub identity: Identity,
    /// The offset in the data at which the record ends.
    pub end: usize,
}

/// A batch ready to be written.
#[derive(Debug, Default)]
pub struct EncodedBatch {
    /// The records, grouped into one *part* for each partition.
    pub parts: Vec<EncodedPartition>,
    /// Messages that are in the batch more than once: the index of each further copy, and of the
    /// first copy. Both get the same result.
    pub(crate) copies: Vec<(usize, usize)>,
}

impl EncodedPartition {
    /// Removes the records that are stored already. Returns their indexes in the batch.
    pub fn remove_committed(&mut self, is_committed: impl Fn(Identity) -> bool) -> Vec<usize> {
        if !self.lines.iter().any(|line| is_committed(line.identity)) {
            return Vec::new();
        }
        let mut removed = Vec::new();
        let (mut data, mut lines) = (Vec::new(), Vec::new());
        let mut start = 0;
        for line in &self.lines {
            if is_committed(line.identity) {
                removed.push(line.record);
            } else {
                data.extend_from_slice(self.data.get(start..line.end).unwrap_or_default());
                lines.push(EncodedRecord {
                    end: data.len(),
                    ..*line
                });
            }
            start = line.end;
        }
        (self.data, self.lines) = (Arc::new(data), lines);
        removed
    }
}

/// Builds an [`EncodedBatch`] record by record.
#[derive(Debug)]
pub struct BatchEncoder<'a> {
    directory: &'a OutputDirectory,
    encoder: RecordEncoder,
    batch: EncodedBatch,
    /// The index of each part by its partition.
    part_indexes: HashMap<Arc<str>, usize>,
    /// Initial capacity for the data of a part.
    part_capacity: usize,
    /// How many records there are.
    record_count: usize,
    /// The record index and the part index of the first copy of each message. `None` if the
    /// sequences ascend, so that no message can occur twice.
    first_copies: Option<HashMap<Identity, (usize, usize)>>,
    /// The destination of each part: the unit by which the runner tracks failures.
    destinations: Vec<Destination>,
}

impl<'a> BatchEncoder<'a> {
    /// Creates an empty encoder. `messages` are the records that will be added; they only determine
    /// the size of the buffer, and whether duplicates are possible.
    pub(crate) fn new(directory: &'a OutputDirectory, messages: &[&Record]) -> Self {
        let is_ascending =
            messages.is_sorted_by(|previous, next| previous.stream_sequence < next.stream_sequence);
        let sizes = messages
            .iter()
            .map(|message| message.weight() + BYTES_PER_RECORD);
        Self {
            directory,
            encoder: RecordEncoder::for_archive(directory.record, directory.payload_mode)
                .with_header_filter(directory.header_filter.clone()),
            batch: EncodedBatch::default(),
            part_indexes: HashMap::new(),
            part_capacity: if directory.partition.is_none() {
                sizes.sum()
            } else {
                0
            },
            record_count: 0,
            first_copies: (!is_ascending).then(HashMap::new),
            destinations: Vec::new(),
        }
    }

    /// Appends a record. Returns its partition as a destination.
    pub(super) fn add(&mut self, message: &Record) -> Result<Destination, Refusal> {
        let (record, identity) = (self.record_count, message.identity());
        let part = match self
            .first_copies
            .as_ref()
            .and_then(|first_copies| first_copies.get(&identity))
        {
            Some(&(first, part)) => {
                self.batch.copies.push((record, first));
                part
            }
            None => self.encode(record, message)?,
        };
        if let Some(first_copies) = &mut self.first_copies {
            first_copies.entry(identity).or_insert((record, part));
        }
        self.record_count += 1;
        Ok(self.destinations.get(part).copied().unwrap_or_default())
    }

    /// Returns the encoded batch, without its empty parts.
    pub(super) fn finish(&mut self) -> EncodedBatch {
        self.batch.parts.retain(|part| !part.lines.is_empty());
        std::mem::take(&mut self.batch)
    }

    /// Appends a message to the part of its partition, and returns the index of that part. `record`
    /// is the message's index in the batch.
    fn encode(&mut self, record: usize, message: &Record) -> Result<usize, Refusal> {
        let index = self.part_index(message)?;
        let Some(part) = self.batch.parts.get_mut(index) else {
            return Ok(index);
        };
        let data = Arc::make_mut(&mut part.data);
        match self.directory.layout {
            Layout::Segments => self.encoder.write_record(message, data)?,
            Layout::OneFilePerMessage => self.encoder.write_alone(message, data)?,
        }
        part.lines.push(EncodedRecord {
            record,
            identity: message.identity(),
            end: data.len(),
        });
        Ok(index)
    }

    /// Returns the index of the part for the message's partition, and adds that part if it is new.
    fn part_index(&mut self, message: &Record) -> Result<usize, Refusal> {
        if self.directory.partition.is_none() && !self.batch.parts.is_empty() {
            return Ok(0);
        }
        let partition = self.directory.partition.directory_of(message)?;
        if let Some(index) = self.part_indexes.get(&*partition) {
            return Ok(*index);
        }
        let (index, partition) = (self.batch.parts.len(), Arc::<str>::from(partition));
        let data = Arc::new(Vec::with_capacity(self.part_capacity));
        self.batch.parts.push(EncodedPartition {
            partition: Arc::clone(&partition),
            data,
            lines: Vec::new(),
        });
        let is_separate = self.directory.partition.separates_messages();
        self.destinations.push(if is_separate {
            Destination::named(&partition)
        } else {
            Destination::default()
        });
        self.part_indexes.insert(partition, index);
        Ok(index)
    }
}
