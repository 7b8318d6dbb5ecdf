//! Warns of a field path that matches in none of the first messages. It is probably misspelt, and
//! its column is NULL in every row.

use tracing::warn;

use super::encoder::has_values;
use super::encoder::items::array_of;
use super::layout::{Layout, Source};
use crate::base::json::Members;
use crate::message::expression::{Item, ItemPath, RowExpression};
use crate::message::record::{self, FieldPath, JsonBody, Record, WatchedPath};

/// Watches the paths of the configured columns.
pub(super) struct UnmatchedPaths {
    paths: Vec<Path>,
    watch: record::UnmatchedPaths,
}

enum Path {
    OfMessage(FieldPath),
    OfItem { rows: RowExpression, path: ItemPath },
}

impl Path {
    /// The bare path of a column, and how a warning writes it. An expression fails by itself.
    fn of(source: &Source, layout: &Layout) -> Option<(Self, String)> {
        if let Source::Other(path) = source {
            return Some((Self::OfMessage(path.clone()), path.to_string()));
        }
        let Source::Computed(value) = source else {
            return None;
        };
        let (rows, path) = (layout.rows.clone()?, value.as_item_path()?.clone());
        let text = format!("{rows}[*]{}", path.steps_text()?);
        Some((Self::OfItem { rows, path }, text))
    }

    fn matches<'a>(&self, record: &'a Record, body: &JsonBody<'a>) -> bool {
        match self {
            Self::OfMessage(path) => path.find(record, body).is_some(),
            Self::OfItem { rows, path } => array_of(rows, record, body).is_ok_and(|array| {
                let mut items = Members::of(&array).map(|member| member.value).enumerate();
                items.any(|(index, json)| path.find(Item { index, json }).is_some())
            }),
        }
    }
}

impl UnmatchedPaths {
    pub(super) fn new(layout: &Layout) -> Self {
        let configured = layout.columns.iter().filter(|_| !layout.is_builtin);
        let columns = configured.filter_map(|column| {
            let (path, text) = Path::of(&column.source, layout)?;
            let watched = WatchedPath {
                path: text,
                consequence: format!("column {} has no value in any row", column.name),
            };
            Some((path, watched))
        });
        let (paths, watched): (Vec<_>, Vec<_>) = columns.unzip();
        Self {
            paths,
            watch: record::UnmatchedPaths::new(watched.into_iter()),
        }
    }

    /// Tries the paths on these messages, and logs the warnings once it has seen enough.
    pub(super) fn observe(&self, messages: &[&Record]) {
        for warning in self.warnings(messages) {
            warn!("{warning}");
        }
    }

    fn warnings(&self, messages: &[&Record]) -> Vec<String> {
        let mut warnings = Vec::new();
        let messages = messages.iter().take_while(|_| !self.watch.is_done());
        for record in messages.filter(|record| has_values(record)) {
            let body = record.json_body().skipping_byte_order_mark();
            for (index, path) in self.paths.iter().enumerate() {
                if self.watch.is_watched(index) && path.matches(record, &body) {
                    self.watch.note_match(index);
                }
            }
            warnings.extend(self.watch.count(record));
        }
        warnings
    }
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
            warnings.extend(paths.warnings(&[&Record::new(message)]));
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
