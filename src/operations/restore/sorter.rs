//! An external merge sort for the messages of a restore. It orders entries by identity (sequence,
//! then timestamp) and drops duplicates, in bounded memory.
//!
//! Entries collect in a buffer. A full buffer is sorted and appended to one temporary file as a
//! run, and a reader merges the runs. An archive is mostly in order, so most runs continue the
//! previous one. The file has no name, so it is gone when the process ends.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;

use super::as_u64;

/// The memory that the read buffers of all runs share. Each run gets at least the minimum below.
const MERGE_BYTES: usize = 16 << 20;
const MIN_RUN_BUFFER_BYTES: usize = 4 << 10;
const MAX_RUN_BUFFER_BYTES: usize = 256 << 10;
/// The encoded size of an [`EntryHead`]: sequence, timestamp, length and flags.
const HEAD_BYTES: u64 = 25;

/// The fixed-size header before an entry's content. Of several entries with one identity, the entry
/// with the lowest flags is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EntryHead {
    pub(super) identity: Identity,
    pub(super) flags: u8,
    pub(super) length: usize,
}

/// Collects entries.
pub(super) struct ExternalSorter {
    memory_bytes: usize,
    contents: Vec<u8>,
    /// Each entry of the buffer, with the start of its content.
    entries: Vec<(EntryHead, usize)>,
    file: Option<File>,
    /// The byte range of each sorted run.
    runs: Vec<Range<u64>>,
    last_written: Option<EntryHead>,
}

/// All entries. They can be read any number of times.
pub(super) struct SortedEntries {
    storage: RunStorage,
    runs: Vec<Range<u64>>,
}

enum RunStorage {
    Memory(Vec<u8>),
    File(File),
}

impl ExternalSorter {
    pub(super) const fn new(memory_bytes: usize) -> Self {
        Self {
            memory_bytes,
            contents: Vec::new(),
            entries: Vec::new(),
            file: None,
            runs: Vec::new(),
            last_written: None,
        }
    }

    /// Adds an entry whose content is these parts, joined.
    pub(super) fn push(
        &mut self,
        identity: Identity,
        flags: u8,
        parts: &[&[u8]],
    ) -> io::Result<()> {
        let length: usize = parts.iter().map(|part| part.len()).sum();
        let used = self.contents.len() + size_of_val(self.entries.as_slice());
        if used + length > self.memory_bytes && !self.entries.is_empty() {
            let file = self.spill()?;
            self.file = Some(file);
        }
        let head = EntryHead {
            identity,
            length,
            flags,
        };
        self.entries.push((head, self.contents.len()));
        for part in parts {
            self.contents.extend_from_slice(part);
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> io::Result<SortedEntries> {
        let storage = if self.file.is_some() {
            RunStorage::File(self.spill()?)
        } else {
            let mut bytes = Vec::new();
            self.write_run(&mut bytes)?;
            RunStorage::Memory(bytes)
        };
        Ok(SortedEntries {
            storage,
            runs: self.runs,
        })
    }

    /// Appends the buffer to the file, and returns the file.
    fn spill(&mut self) -> io::Result<File> {
        let file = self.file.take().map_or_else(tempfile::tempfile, Ok)?;
        let mut writer = BufWriter::with_capacity(MAX_RUN_BUFFER_BYTES, file);
        self.write_run(&mut writer)?;
        writer.into_inner().map_err(io::IntoInnerError::into_error)
    }

    /// Sorts the buffer, writes it to `out` and empties it. If its entries all sort after the
    /// previous run, they extend that run.
    fn write_run(&mut self, out: &mut impl Write) -> io::Result<()> {
        self.entries.sort_unstable();
        let start = self.runs.last().map_or(0, |run| run.end);
        let mut end = start;
        for (head, offset) in &self.entries {
            let content = self.contents.get(*offset..offset + head.length);
            head.write(out)?;
            out.write_all(content.unwrap_or_default())?;
            end += HEAD_BYTES + as_u64(head.length);
        }
        let first = self.entries.first().map(|(head, _)| *head);
        match self.runs.last_mut() {
            Some(run) if self.last_written <= first => run.end = end,
            Some(_) | None => self.runs.push(start..end),
        }
        self.last_written = self.entries.last().map(|(head, _)| *head);
        self.entries.clear();
        self.contents.clear();
        Ok(())
    }
}

impl EntryHead {
    fn write(&self, out: &mut impl Write) -> io::Result<()> {
        out.write_all(&self.identity.sequence.to_le_bytes())?;
        out.write_all(&self.identity.stored_at.0.to_le_bytes())?;
        out.write_all(&as_u64(self.length).to_le_bytes())?;
        out.write_all(&[self.flags])
    }

    fn read(from: &mut impl Read) -> io::Result<Self> {
        fn next<const N: usize>(from: &mut impl Read) -> io::Result<[u8; N]> {
            let mut bytes = [0; N];
            from.read_exact(&mut bytes)?;
            Ok(bytes)
        }
        Ok(Self {
            identity: Identity {
                sequence: u64::from_le_bytes(next(from)?),
                stored_at: Timestamp(i64::from_le_bytes(next(from)?)),
            },
            length: usize::try_from(u64::from_le_bytes(next(from)?)).map_err(io::Error::other)?,
            flags: u8::from_le_bytes(next(from)?),
        })
    }
}

impl SortedEntries {
    pub(super) fn reader(&self) -> io::Result<SortedReader<'_>> {
        let buffer_bytes = MERGE_BYTES / self.runs.len().max(1);
        let buffer_bytes = buffer_bytes.clamp(MIN_RUN_BUFFER_BYTES, MAX_RUN_BUFFER_BYTES);
        let runs = self.runs.iter().map(|range| {
            let run = SortedRun {
                storage: &self.storage,
                unread: range.clone(),
            };
            BufReader::with_capacity(buffer_bytes, run)
        });
        let mut reader = SortedReader {
            runs: runs.collect(),
            heads: BinaryHeap::new(),
            current: None,
            previous: None,
            duplicates: 0,
        };
        for run in 0..self.runs.len() {
            reader.advance(run, 0)?;
        }
        Ok(reader)
    }
}

/// Reads the bytes of one run.
struct SortedRun<'a> {
    storage: &'a RunStorage,
    unread: Range<u64>,
}

impl Read for SortedRun<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let unread = usize::try_from(self.unread.end - self.unread.start).unwrap_or(usize::MAX);
        let wanted = unread.min(buffer.len());
        let (buffer, _) = buffer.split_at_mut(wanted);
        let read = match self.storage {
            RunStorage::File(file) => file.read_at(buffer, self.unread.start)?,
            RunStorage::Memory(bytes) => {
                let start = usize::try_from(self.unread.start).unwrap_or(usize::MAX);
                let mut rest: &[u8] = bytes.get(start..).unwrap_or_default();
                rest.read(buffer)?
            }
        };
        self.unread.start += as_u64(read);
        Ok(read)
    }
}

/// Gives each identity once, in ascending order.
pub(super) struct SortedReader<'a> {
    runs: Vec<BufReader<SortedRun<'a>>>,
    /// The next entry of each run, with the number of the run.
    heads: BinaryHeap<Reverse<(EntryHead, usize)>>,
    /// The run of the entry that was returned last, and the unread bytes of its content.
    current: Option<(usize, usize)>,
    previous: Option<Identity>,
    /// How many entries were dropped so far.
    pub(super) duplicates: u64,
}

impl SortedReader<'_> {
    /// Moves to the next entry that is not a duplicate, and returns its head; `None` at the end.
    pub(super) fn next_head(&mut self) -> io::Result<Option<EntryHead>> {
        loop {
            if let Some((run, unread)) = self.current.take() {
                self.advance(run, unread)?;
            }
            let Some(Reverse((head, run))) = self.heads.pop() else {
                return Ok(None);
            };
            self.current = Some((run, head.length));
            if self.previous != Some(head.identity) {
                self.previous = Some(head.identity);
                return Ok(Some(head));
            }
            self.duplicates += 1;
        }
    }

    /// The content of the entry that [`next_head`](Self::next_head) has just returned.
    pub(super) fn content(&mut self) -> io::Result<Vec<u8>> {
        let mut content = Vec::new();
        if let Some((run, unread)) = &mut self.current
            && let Some(run) = self.runs.get_mut(*run)
        {
            content.reserve_exact(*unread);
            content.resize(std::mem::take(unread), 0);
            run.read_exact(&mut content)?;
        }
        Ok(content)
    }

    /// Skips bytes of a run, and reads its next head.
    fn advance(&mut self, number: usize, mut unread: usize) -> io::Result<()> {
        let Some(run) = self.runs.get_mut(number) else {
            return Ok(());
        };
        while unread > 0 {
            let skipped = run.fill_buf()?.len().min(unread);
            if skipped == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            run.consume(skipped);
            unread -= skipped;
        }
        if !run.fill_buf()?.is_empty() {
            self.heads.push(Reverse((EntryHead::read(run)?, number)));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::{prop, prop_assert_eq, proptest};

    use super::*;

    fn identity((sequence, time): (u64, i64)) -> Identity {
        Identity {
            sequence,
            stored_at: Timestamp(time),
        }
    }

    fn content_of(identity: Identity) -> Vec<u8> {
        let repeats = usize::try_from(identity.sequence % 5).unwrap();
        identity.to_string().repeat(repeats).into_bytes()
    }

    proptest! {
        #[test]
        fn each_identity_comes_once_and_in_order(
            entries in prop::collection::vec((0_u64..40, 0_i64..2), 0..120),
            memory_bytes in prop::sample::select(vec![1_usize, 300, 1 << 20]),
        ) {
            let mut sorter = ExternalSorter::new(memory_bytes);
            for identity in entries.iter().copied().map(identity) {
                sorter.push(identity, 3, &[content_of(identity).as_slice()]).unwrap();
            }
            let sorted = sorter.finish().unwrap();
            let expected: BTreeSet<_> = entries.iter().copied().map(identity).collect();
            let mut reader = sorted.reader().unwrap();
            for identity in &expected {
                let head = reader.next_head().unwrap().unwrap();
                prop_assert_eq!((head.identity, head.flags), (*identity, 3));
                if identity.sequence % 3 > 0 {
                    prop_assert_eq!(reader.content().unwrap(), content_of(*identity));
                }
            }
            prop_assert_eq!(reader.next_head().unwrap(), None);
            prop_assert_eq!(reader.duplicates, as_u64(entries.len() - expected.len()));
        }
    }

    #[test]
    fn the_duplicate_with_the_lowest_flags_is_kept() {
        for memory_bytes in [1, 1 << 20] {
            let mut sorter = ExternalSorter::new(memory_bytes);
            for flags in [2, 0, 1] {
                sorter.push(identity((7, 0)), flags, &[]).unwrap();
            }
            let sorted = sorter.finish().unwrap();
            let head = sorted.reader().unwrap().next_head().unwrap();
            assert_eq!(head.map(|head| head.flags), Some(0));
        }
    }

    #[test]
    fn entries_that_arrive_in_order_make_one_run() {
        let mut sorter = ExternalSorter::new(200);
        for sequence in 0..100 {
            sorter
                .push(identity((sequence, 0)), 0, &[b"content".as_slice()])
                .unwrap();
        }
        assert!(sorter.file.is_some());
        assert_eq!(sorter.finish().unwrap().runs.len(), 1);
    }
}
