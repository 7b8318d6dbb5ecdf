//! The fields that sampled messages have, to suggest one for a path that matches nothing.

use std::collections::BTreeSet;

use jetsink_base::json::{self, Members};
use jetsink_base::text;
use jetsink_message::envelope::Headers;
use jetsink_message::record::{JsonBody, child_path};

const MAX_FIELDS: usize = 2000;
const MAX_PATH_BYTES: usize = 200;
const EVERY_ITEM: &str = "[*]";

/// The paths of the sampled headers and fields. A JSON key can be private data, so a suggestion
/// shows only the names that resemble a name in the configuration.
#[derive(Debug, Default)]
pub(super) struct SampledPaths(BTreeSet<String>);

impl SampledPaths {
    pub(super) fn add_headers(&mut self, headers: &Headers) {
        for (name, _) in headers.iter() {
            self.insert(child_path("headers", name));
        }
    }

    pub(super) fn add_body(&mut self, body: &[u8]) {
        let body = JsonBody::new(body).skipping_byte_order_mark();
        let mut containers = Vec::from_iter(body.text().map(|json| ("payload".to_owned(), json)));
        while let Some((parent, json)) = containers.pop() {
            if json.starts_with('[') {
                // The first item stands for all.
                let first = Members::of(json).next();
                containers.extend(first.map(|item| (format!("{parent}{EVERY_ITEM}"), item.value)));
            }
            for (name, value) in json::fields(json).unwrap_or_default() {
                let path = child_path(&parent, &name);
                // A key that needs quotes, such as an e-mail address, is likely data.
                if self.insert(path.clone())
                    && value.starts_with(['{', '['])
                    && !path.ends_with(']')
                {
                    containers.push((path, value));
                }
            }
        }
    }

    /// Returns whether the path is in the set now.
    fn insert(&mut self, path: String) -> bool {
        if self.0.len() >= MAX_FIELDS || path.len() > MAX_PATH_BYTES {
            return self.0.contains(&path);
        }
        self.0.insert(path);
        true
    }

    /// Returns the sampled path that is most similar to `wanted`. Each name in it that resembles no
    /// name in `wanted` is replaced by `*`.
    pub(super) fn nearest(&self, wanted: &str) -> Option<String> {
        // Not every setting takes `[*]`.
        let fields = self.0.iter().filter(|field| {
            *field != wanted && (!field.contains(EVERY_ITEM) || wanted.contains(EVERY_ITEM))
        });
        let (_, field) = fields
            .filter_map(|field| Some((distance(wanted, field)?, field)))
            .min()?;
        let wanted = names(wanted);
        let is_suggested = |name: &String| wanted.iter().any(|other| is_similar(other, name));
        let parts = field.split('.').map(|part| {
            let is_shown = names(part)
                .iter()
                .all(|name| name.is_empty() || is_suggested(name));
            if is_shown { part } else { "*" }
        });
        Some(parts.collect::<Vec<_>>().join("."))
    }
}

/// Returns the number of typos between two paths, or `None` if their roots differ or their last
/// names are not similar.
fn distance(wanted: &str, field: &str) -> Option<usize> {
    let wanted = names(wanted);
    let field = names(field);
    let (wanted_name, wanted_parents) = wanted.split_last()?;
    let (name, parents) = field.split_last()?;
    let typos = text::typos(wanted_name, name);
    let moved = text::typos(&wanted_parents.join("."), &parents.join("."));
    (is_similar(wanted_name, name) && wanted.first() == field.first()).then_some(typos + moved)
}

fn is_similar(wanted: &str, name: &str) -> bool {
    const CHARACTERS_PER_TYPO: usize = 3;
    let allowed_typos = (wanted.len() / CHARACTERS_PER_TYPO).max(1);
    text::typos(wanted, name) <= allowed_typos
}

/// The names in a path, without the differences between `userId`, `user_id` and `User-Id`.
fn names(path: &str) -> Vec<String> {
    let letters = |name: &str| {
        name.replace(|sign: char| !sign.is_alphanumeric(), "")
            .to_lowercase()
    };
    path.split(['.', '[']).map(letters).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suggestion_shows_no_key_that_the_path_does_not_resemble() {
        let mut fields = SampledPaths::default();
        fields.add_body(
            br#"{"total":1,"cards":[{"number":1}],"patients":{"CANARY":{"diagnosis":1}}}"#,
        );
        let mut headers = Headers::new();
        headers.append("Trace-Id", "t");
        fields.add_headers(&headers);
        for (wanted, nearest) in [
            ("payload.totl", Some("payload.total")),
            ("payload.cards[*].numbr", Some("payload.cards[*].number")),
            (
                "payload.patients.diagnosis",
                Some("payload.patients.*.diagnosis"),
            ),
            ("headers[\"trace-id\"]", Some("headers[\"Trace-Id\"]")),
            ("payload.zzz", None),
        ] {
            assert_eq!(fields.nearest(wanted).as_deref(), nearest, "{wanted}");
        }
    }
}
