//! Finds configured paths that match in none of the first messages. They are probably misspelt.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::Record;
use super::body::JsonBody;
use super::field_path::child_path;
use crate::base::json;
use crate::message::envelope::Envelope;

/// How many messages a path gets to match.
const MESSAGES: usize = 1000;
/// Of so many messages, one is searched for similar fields.
const SEARCH_EVERY: usize = 50;
/// Bounds of that search.
const MAX_FIELDS: usize = 500;
const MAX_PATH_BYTES: usize = 200;
const EVERY_ITEM: &str = "[*]";

/// A path of the configuration.
#[derive(Debug)]
pub(crate) struct WatchedPath {
    pub(crate) path: String,
    /// What follows if it never matches. The warning begins with this.
    pub(crate) consequence: String,
}

/// Watches paths, which the caller names by their index. Once all have matched or were reported,
/// it takes no lock.
#[derive(Debug)]
pub(crate) struct UnmatchedPaths {
    paths: Vec<WatchedPath>,
    /// For each path, whether it has neither matched nor been reported.
    is_watched: Vec<AtomicBool>,
    progress: Mutex<Progress>,
}

#[derive(Debug)]
struct Progress {
    messages: usize,
    /// A message that comes again does not count again.
    last_sequence: u64,
    /// For each path, the most similar one that a message had, with its distance.
    nearest: Vec<Option<(usize, String)>>,
}

impl UnmatchedPaths {
    pub(crate) fn new(paths: impl Iterator<Item = WatchedPath>) -> Self {
        let paths: Vec<_> = paths.collect();
        Self {
            is_watched: paths.iter().map(|_| AtomicBool::new(true)).collect(),
            progress: Mutex::new(Progress {
                messages: 0,
                last_sequence: 0,
                nearest: vec![None; paths.len()],
            }),
            paths,
        }
    }

    pub(crate) fn is_watched(&self, index: usize) -> bool {
        let flag = self.is_watched.get(index);
        flag.is_some_and(|flag| flag.load(Ordering::Relaxed))
    }

    pub(crate) fn is_done(&self) -> bool {
        !(0..self.paths.len()).any(|index| self.is_watched(index))
    }

    /// Notes that a message has a value at this path.
    pub(crate) fn note_match(&self, index: usize) {
        // Reading first keeps the flag in the cache of every core.
        if self.is_watched(index)
            && let Some(flag) = self.is_watched.get(index)
        {
            flag.store(false, Ordering::Relaxed);
        }
    }

    /// Counts a message whose matches are noted. Gives the warnings once it has seen enough.
    pub(crate) fn count(&self, record: &Record) -> Vec<String> {
        if self.is_done() {
            return Vec::new();
        }
        let mut progress = self.progress.lock();
        if record.stream_sequence <= progress.last_sequence {
            return Vec::new();
        }
        progress.last_sequence = record.stream_sequence;
        if progress.messages.is_multiple_of(SEARCH_EVERY) {
            let body = record.json_body().skipping_byte_order_mark();
            let fields = paths_in(record, &body);
            for (watched, nearest) in self.paths.iter().zip(&mut progress.nearest) {
                *nearest = watched
                    .nearest_of(&fields)
                    .into_iter()
                    .chain(nearest.take())
                    .min();
            }
        }
        progress.messages += 1;
        if progress.messages < MESSAGES {
            return Vec::new();
        }
        let paths = self.paths.iter().zip(&mut progress.nearest);
        paths
            .zip(&self.is_watched)
            .filter(|(_, is_watched)| is_watched.swap(false, Ordering::Relaxed))
            .map(|((watched, nearest), _)| watched.warning(nearest.take()))
            .collect()
    }
}

impl WatchedPath {
    fn nearest_of(&self, fields: &[String]) -> Option<(usize, String)> {
        let similar = fields
            .iter()
            // Not every setting takes `[*]`.
            .filter(|field| !field.contains(EVERY_ITEM) || self.path.contains(EVERY_ITEM))
            .filter_map(|field| Some((distance(&self.path, field)?, field.clone())));
        similar.min()
    }

    fn warning(&self, nearest: Option<(usize, String)>) -> String {
        let Self { path, consequence } = self;
        let remedy = nearest.map_or_else(
            || "jetsink columns lists the fields that the messages have".to_owned(),
            |(_, field)| format!("did you mean {field}?"),
        );
        format!("{consequence}: {path} matched none of the first {MESSAGES} messages; {remedy}")
    }
}

/// How far a field is from the configured path; `None` if it is not similar. Keys can be data, so
/// no other field may reach the log.
fn distance(wanted: &str, field: &str) -> Option<usize> {
    let wanted = names(wanted);
    let field = names(field);
    let (wanted_name, wanted_parents) = wanted.split_last()?;
    let (name, parents) = field.split_last()?;
    let typos = strsim::damerau_levenshtein(wanted_name, name);
    let is_similar = typos * 3 <= wanted_name.len().max(3) && wanted.first() == field.first();
    let moved = strsim::damerau_levenshtein(&wanted_parents.join("."), &parents.join("."));
    is_similar.then_some(typos + moved)
}

/// The names in a path, without the differences between `userId`, `user_id` and `User-Id`.
fn names(path: &str) -> Vec<String> {
    let letters = |name: &str| {
        name.replace(|sign: char| !sign.is_alphanumeric(), "")
            .to_lowercase()
    };
    path.split(['.', '[']).map(letters).collect()
}

/// The paths of the headers, and of the fields in the body.
fn paths_in(envelope: &Envelope, body: &JsonBody<'_>) -> Vec<String> {
    let headers = envelope
        .headers
        .iter()
        .map(|(name, _)| child_path("headers", name));
    let mut paths: Vec<_> = headers.take(MAX_FIELDS).collect();
    let mut objects = Vec::from_iter(body.text().map(|json| ("payload".to_owned(), json)));
    while let Some((parent, json)) = objects.pop() {
        if json.starts_with('[') {
            // The first item stands for all.
            let first = json::Members::of(json).next();
            objects.extend(first.map(|item| (format!("{parent}{EVERY_ITEM}"), item.value)));
        }
        for (name, value) in json::fields(json).unwrap_or_default() {
            let path = child_path(&parent, &name);
            // A key that needs quotes, such as an e-mail address, is likely data.
            let is_named = path.len() <= MAX_PATH_BYTES && paths.len() < MAX_FIELDS;
            if is_named && value.starts_with(['{', '[']) && !path.ends_with(']') {
                objects.push((path.clone(), value));
            }
            paths.extend(is_named.then_some(path));
        }
    }
    paths
}
