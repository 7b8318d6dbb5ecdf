//! The JSON output of the payload decoders. A write fails as soon as the output would exceed the
//! limit of size or of nesting, so that a small payload cannot take much memory.

use std::io;

use base64::display::Base64Display;
use base64::prelude::BASE64_STANDARD;
use jetsink_base::json::MAX_DEPTH;
use serde::Serialize;

use super::error::DecodeCause;

/// Saves the first reallocations of a usual body.
const INITIAL_CAPACITY: usize = 1024;

pub(super) struct BoundedJsonWriter {
    json: Vec<u8>,
    limit: usize,
    depth: usize,
}

impl BoundedJsonWriter {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            json: Vec::with_capacity(INITIAL_CAPACITY),
            limit,
            depth: 0,
        }
    }

    pub(super) fn written(&self) -> &[u8] {
        &self.json
    }

    pub(super) fn finish(self) -> Vec<u8> {
        self.json
    }

    /// Writes text that is JSON already.
    pub(super) fn raw(&mut self, json: &str) -> Result<(), DecodeCause> {
        self.append(json.as_bytes())
    }

    /// Writes a string, an integer or a boolean.
    pub(super) fn value(&mut self, value: impl Serialize) -> Result<(), DecodeCause> {
        serde_json::to_writer(self, &value).map_err(|_| DecodeCause::TooLarge)
    }

    pub(super) fn float(&mut self, number: f64) -> Result<(), DecodeCause> {
        // serde_json would write `null`.
        if !number.is_finite() {
            return Err(DecodeCause::NotFinite);
        }
        self.value(number)
    }

    /// Writes a float. NaN and infinity become strings, so that they do not make the whole payload
    /// fail.
    pub(super) fn float_or_name(&mut self, number: f64) -> Result<(), DecodeCause> {
        if number.is_finite() {
            self.value(number)
        } else {
            self.value(name_of_non_finite(number))
        }
    }

    pub(super) fn base64(&mut self, bytes: &[u8]) -> Result<(), DecodeCause> {
        let text = Base64Display::new(bytes, &BASE64_STANDARD);
        self.value(format_args!("{text}"))
    }

    /// Begins an object or an array.
    pub(super) fn open(&mut self, bracket: &str) -> Result<(), DecodeCause> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(DecodeCause::TooDeep);
        }
        self.raw(bracket)
    }

    pub(super) fn close(&mut self, bracket: &str) -> Result<(), DecodeCause> {
        self.depth -= 1;
        self.raw(bracket)
    }

    /// Begins an item of an array: writes a comma unless it is the first.
    pub(super) fn item(&mut self) -> Result<(), DecodeCause> {
        match self.json.last() {
            Some(b'[' | b'{') => Ok(()),
            _ => self.raw(","),
        }
    }

    /// Begins a member of an object. The key must serialize as a string.
    pub(super) fn key(&mut self, key: impl Serialize) -> Result<(), DecodeCause> {
        self.item()?;
        self.value(key)?;
        self.raw(":")
    }

    fn append(&mut self, bytes: &[u8]) -> Result<(), DecodeCause> {
        if bytes.len() > self.limit - self.json.len() {
            return Err(DecodeCause::TooLarge);
        }
        self.json.extend_from_slice(bytes);
        Ok(())
    }
}

/// Returns the string that Protobuf's JSON mapping uses for NaN or an infinity.
pub(super) fn name_of_non_finite(number: f64) -> &'static str {
    if number.is_nan() {
        "NaN"
    } else if number > 0.0 {
        "Infinity"
    } else {
        "-Infinity"
    }
}

impl io::Write for BoundedJsonWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.append(bytes)
            .map_err(|_| io::ErrorKind::FileTooLarge)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
