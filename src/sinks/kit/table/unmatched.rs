//! Warns of a field path that matches in none of the first messages. It is probably misspelt, and
//! its column is NULL in every row.

use parking_lot::Mutex;
use tracing::warn;

use super::encoder::has_values;
use super::layout::{Layout, Source};
use crate::base::json;
use crate::message::envelope::Envelope;
use crate::message::record::{FieldPath, JsonBody, Record, child_path};

/// How many messages a path gets to match.
const MESSAGES: usize = 1000;
/// Of so many messages, one is searched for similar fields.
const SEARCH_EVERY: usize = 50;
/// Bounds of that search.
const MAX_FIELDS: usize = 500;
const MAX_PATH_BYTES: usize = 200;

/// The paths that have not matched yet.
pub(super) struct UnmatchedPaths(Mutex<State>);

struct State {
    paths: Vec<Unmatched>,
    messages: usize,
    /// A message that is written again does not count again.
    last_sequence: u64,
}

struct Unmatched {
    column: String,
    path: FieldPath,
    /// The most similar path that a message had, with its distance.
    nearest: Option<(usize, String)>,
}

impl UnmatchedPaths {
    pub(super) fn new(layout: &Layout) -> Self {
        let configured = layout.columns.iter().filter(|_| !layout.is_builtin);
        let paths = configured.filter_map(|column| {
            let Source::Other(path) = &column.source else {
                return None;
            };
            Some(Unmatched {
                column: column.name.clone(),
                path: path.clone(),
                nearest: None,
            })
        });
        Self(Mutex::new(State {
            paths: paths.collect(),
            messages: 0,
            last_sequence: 0,
        }))
    }

    /// Tries the paths on these messages, and logs the warnings once it has seen enough.
    pub(super) fn observe(&self, messages: &[&Record]) {
        let warnings = self.0.lock().observe(messages);
        for warning in warnings {
            warn!("{warning}");
        }
    }
}

impl State {
    fn observe(&mut self, messages: &[&Record]) -> Vec<String> {
        for record in messages {
            if self.paths.is_empty() {
                break;
            }
            if record.stream_sequence <= self.last_sequence || !has_values(record) {
                continue;
            }
            self.last_sequence = record.stream_sequence;
            let body = record.json_body().skipping_byte_order_mark();
            self.paths
                .retain(|unmatched| unmatched.path.find(record, &body).is_none());
            if self.messages.is_multiple_of(SEARCH_EVERY) {
                let fields = paths_in(record, &body);
                self.paths
                    .iter_mut()
                    .for_each(|unmatched| unmatched.compare_with(&fields));
            }
            self.messages += 1;
            if self.messages == MESSAGES {
                return self.paths.drain(..).map(Unmatched::warning).collect();
            }
        }
        Vec::new()
    }
}

impl Unmatched {
    fn compare_with(&mut self, fields: &[String]) {
        let wanted = self.path.to_string();
        let similar = fields
            .iter()
            .filter_map(|field| Some((distance(&wanted, field)?, field.clone())));
        self.nearest = similar.chain(self.nearest.take()).min();
    }

    fn warning(self) -> String {
        let Self {
            column,
            path,
            nearest,
        } = self;
        let remedy = nearest.map_or_else(
            || "jetsink columns lists the fields that the messages have".to_owned(),
            |(_, field)| format!("did you mean {field}?"),
        );
        format!(
            "column {column} has no value in any row: {path} matched none of the first {MESSAGES} messages; {remedy}"
        )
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
        for (name, value) in json::fields(json).unwrap_or_default() {
            let path = child_path(&parent, &name);
            // A key that needs quotes, such as an e-mail address, is likely data.
            let is_named = path.len() <= MAX_PATH_BYTES && paths.len() < MAX_FIELDS;
            if is_named && value.starts_with('{') && !path.ends_with(']') {
                objects.push((path.clone(), value));
            }
            paths.extend(is_named.then_some(path));
        }
    }
    paths
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::builders::envelope;

    #[test]
    fn a_path_that_never_matches_is_named_with_the_nearest_field() {
        let columns = "columns = { a = 'payload.totl', b = 'payload.user_id', c = 'payload.zzz', \
                       d = 'payload.note', e = 'payload.rare', f = 'headers[\"trace-id\"]' }";
        let paths = UnmatchedPaths::new(&Layout::new(&toml::from_str(columns).unwrap()));
        let mut warnings = Vec::new();
        for sequence in (1..=999).chain([999, 1000, 1001]) {
            let rare = if sequence == 1000 { "rare" } else { "CANARY" };
            let body = format!(r#"{{"total":1,"order":{{"userId":2}},"note":null,"{rare}":1}}"#);
            let message = envelope(sequence)
                .header("Trace-Id", "t")
                .payload(body)
                .build();
            warnings.extend(paths.0.lock().observe(&[&Record::new(message)]));
        }
        let remedies: Vec<_> = warnings
            .iter()
            .map(|text| text.split_once("; ").unwrap().1)
            .collect();
        assert_eq!(
            remedies,
            [
                "did you mean payload.total?",
                "did you mean payload.order.userId?",
                "jetsink columns lists the fields that the messages have",
                "did you mean headers[\"Trace-Id\"]?",
            ]
        );
    }
}
