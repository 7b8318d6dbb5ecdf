//! Finds duplicate keys while a MessagePack or CBOR map is converted to JSON. A duplicate is an
//! error, because readers of the JSON would silently drop one of the values.

use std::ops::Range;

use serde::Serialize;

use super::error::{DecodeCause, DecodeFailure};
use super::writer::BoundedJsonWriter;

/// A stack with the keys of the maps that have begun but not ended, the innermost map last.
#[derive(Default)]
pub(super) struct OpenMapKeys(Vec<WrittenMapKey>);

struct WrittenMapKey {
    /// Where the key is in the output. So the integer 1 and the string "1" are the same key.
    written: Range<usize>,
    /// Where it is in the input.
    offset: usize,
}

impl OpenMapKeys {
    /// Begins a map. Returns the stack position of its first key, for [`Self::close_if_unique`].
    pub(super) const fn open(&self) -> usize {
        self.0.len()
    }

    /// Writes a key and its colon to `json`, and remembers the key with its `offset` in the input.
    pub(super) fn write(
        &mut self,
        json: &mut BoundedJsonWriter,
        key: impl Serialize,
        offset: usize,
    ) -> Result<(), DecodeCause> {
        json.item()?;
        let start = json.written().len();
        json.value(key)?;
        self.0.push(WrittenMapKey {
            written: start..json.written().len(),
            offset,
        });
        json.raw(":")
    }

    /// Ends the map whose keys begin at the stack position `first`. Fails if a key occurs twice.
    pub(super) fn close_if_unique(
        &mut self,
        json: &BoundedJsonWriter,
        first: usize,
    ) -> Result<(), DecodeFailure> {
        let text = |key: &WrittenMapKey| json.written().get(key.written.clone());
        let keys = self.0.get_mut(first..).unwrap_or_default();
        keys.sort_unstable_by_key(|key| (text(key), key.offset));
        for (earlier, later) in keys.iter().zip(keys.iter().skip(1)) {
            if text(earlier) == text(later) {
                return Err(DecodeCause::DuplicateKey.at(later.offset));
            }
        }
        self.0.truncate(first);
        Ok(())
    }
}
