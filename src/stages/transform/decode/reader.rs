//! A cursor over a binary payload or a part of it. The cursor keeps its offset in the whole
//! payload, so that a decoding error can say where it happened.

use std::io;

use super::error::DecodeCause;

#[derive(Clone, Copy, Default)]
pub(super) struct ByteCursor<'body> {
    rest: &'body [u8],
    /// The offset of `rest` in the body.
    offset: usize,
}

impl<'body> ByteCursor<'body> {
    pub(super) const fn new(body: &'body [u8]) -> Self {
        Self {
            rest: body,
            offset: 0,
        }
    }

    pub(super) const fn offset(&self) -> usize {
        self.offset
    }

    pub(super) const fn rest(&self) -> &'body [u8] {
        self.rest
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Returns all remaining bytes as UTF-8, without consuming them.
    pub(super) fn text(&self) -> Result<&'body str, DecodeCause> {
        str::from_utf8(self.rest).map_err(|_| DecodeCause::NotUtf8)
    }

    pub(super) fn peek(&self) -> Result<u8, DecodeCause> {
        self.rest.first().copied().ok_or(DecodeCause::Truncated)
    }

    /// Consumes the next `length` bytes, and returns a cursor over them. Nothing is allocated, so a
    /// forged length costs no memory.
    pub(super) fn split(&mut self, length: impl TryInto<usize>) -> Result<Self, DecodeCause> {
        let length = length.try_into().map_err(|_| DecodeCause::Truncated)?;
        let (head, rest) = self
            .rest
            .split_at_checked(length)
            .ok_or(DecodeCause::Truncated)?;
        let head = Self {
            rest: head,
            offset: self.offset,
        };
        self.rest = rest;
        self.offset += length;
        Ok(head)
    }

    /// Consumes and returns the next `N` bytes.
    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeCause> {
        let (head, rest) = self
            .rest
            .split_first_chunk()
            .ok_or(DecodeCause::Truncated)?;
        self.rest = rest;
        self.offset += N;
        Ok(*head)
    }
}

/// For the library that reads MessagePack.
impl io::Read for ByteCursor<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.rest.read(buffer)?;
        self.offset += length;
        Ok(length)
    }
}
