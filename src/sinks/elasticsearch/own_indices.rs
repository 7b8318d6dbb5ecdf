//! Tells the indices of a template from others that begin with the same text.

use std::collections::HashMap;

use jetsink_message::record::Template;
use serde::Deserialize;

use super::cluster::Cluster;
use super::error::RequestError;
use super::index_name;

/// The indices whose documents an audit counts.
pub(super) struct OwnIndices<'a> {
    template: &'a Template,
    /// Whether each index seen so far is one of them.
    known: HashMap<String, bool>,
    /// Otherwise an index with another name may be behind an alias or a data stream of the template.
    pub(super) knows_aliases: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Resolved {
    aliases: Vec<Group>,
    data_streams: Vec<Group>,
}

/// A name that stands for indices with other names.
#[derive(Deserialize)]
struct Group {
    name: String,
    #[serde(default, alias = "backing_indices")]
    indices: Vec<String>,
}

impl<'a> OwnIndices<'a> {
    pub(super) async fn read(
        cluster: &Cluster,
        template: &'a Template,
    ) -> Result<Self, RequestError> {
        if template.is_fixed() {
            return Ok(Self::new(template, Some(Resolved::default())));
        }
        let pattern = index_name::pattern(template);
        let query = [("filter_path", "error,aliases,data_streams")];
        let path = ["_resolve", "index", &pattern];
        match cluster.get(&path, &query).await {
            Err(error) if error.is_forbidden() => Ok(Self::new(template, None)),
            resolved => Ok(Self::new(template, Some(resolved?))),
        }
    }

    fn new(template: &'a Template, resolved: Option<Resolved>) -> Self {
        let knows_aliases = resolved.is_some();
        let resolved = resolved.unwrap_or_default();
        let groups = resolved.aliases.into_iter().chain(resolved.data_streams);
        let groups = groups.filter(|group| template.can_give(&group.name));
        let members = groups.flat_map(|group| group.indices);
        Self {
            template,
            known: members.map(|index| (index, true)).collect(),
            knows_aliases,
        }
    }

    /// For an index that the search of the template's pattern has found.
    pub(super) fn contains(&mut self, index: &str) -> bool {
        if let Some(is_own) = self.known.get(index) {
            return *is_own;
        }
        let is_own = self.template.is_fixed() || self.template.can_give(index);
        self.known.insert(index.to_owned(), is_own);
        is_own
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_names_that_the_template_can_give_are_its_indices() {
        for (template, index, is_own) in [
            ("orders-{timestamp:%Y.%m}", "orders-2026.12", true),
            ("orders-{timestamp:%Y.%m}", "orders-review-2026.12", false),
            ("orders-{timestamp:%Y.%m}", "orders-2026.12-copy", false),
            ("orders-{timestamp:%Y}", "orders-2026.12", false),
            ("orders-{timestamp:%b-%Y}", "orders-dec-2026", true),
            ("orders-{timestamp:%G-W%V}", "orders-2026-w52", true),
            (
                "orders-{tokens[1]}-{timestamp:%Y}",
                "orders-eu-west-2026",
                true,
            ),
            ("orders-{tokens[1]}-{timestamp:%Y}", "orders-2026", false),
            ("orders", "behind-the-alias-000001", true),
        ] {
            let template = Template::parse(template).unwrap();
            let mut indices = OwnIndices::new(&template, None);
            assert_eq!(indices.contains(index), is_own, "{template}: {index}");
        }
    }

    #[test]
    fn indices_behind_its_aliases_and_data_streams_are_too() {
        let template = Template::parse("orders-{timestamp:%Y}").unwrap();
        let resolved = json!({
            "aliases": [
                { "name": "orders-2025", "indices": ["old"] },
                { "name": "orders-review", "indices": ["review"] },
            ],
            "data_streams": [{ "name": "orders-2026", "backing_indices": [".ds-orders-2026-000001"] }],
        });
        let mut indices = OwnIndices::new(&template, serde_json::from_value(resolved).ok());
        assert!(indices.contains("old") && indices.contains(".ds-orders-2026-000001"));
        assert!(!indices.contains("review"));
    }
}
