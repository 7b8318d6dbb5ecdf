//! Reading dead letters back never panics, whatever somebody has published to the dead-letter stream.

use std::borrow::Cow;

use bytes::Bytes;
use jetsink_dead_letter::{Part, parse};

pub(crate) fn check(data: &[u8]) {
    let mut pieces = data.split(|byte| *byte == 0xff);
    let lines = String::from_utf8_lossy(pieces.next().unwrap_or_default()).into_owned();
    let headers = lines.lines().filter_map(|line| line.split_once(':'));
    let headers = headers
        .map(|(name, value)| (Cow::Owned(name.to_owned()), value.to_owned()))
        .collect::<Vec<_>>();
    let parts = pieces.take(2).map(|body| Part {
        headers: headers.clone(),
        body: Bytes::copy_from_slice(body),
    });
    let parts = parts.collect::<Vec<_>>();
    drop(parse(&parts));
}
