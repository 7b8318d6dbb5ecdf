//! What a catalog says about the storage of a table: endpoints, and short-lived credentials.

use std::collections::BTreeMap;

use jetsink_delivery::BoxFuture;
use serde::Deserialize;
use serde_json::Value;

/// Properties with Iceberg's names, such as `s3.endpoint`. They can be secrets. The values should
/// be strings, but some catalogs send numbers.
pub(crate) type Properties = BTreeMap<String, Value>;

/// A catalog that gives out credentials for the storage.
pub(crate) trait Vendor: Send + Sync {
    /// Asks for new credentials. `None`: the catalog does not give any now.
    fn renew(&self) -> BoxFuture<'_, Option<Grant>>;
}

#[derive(Default, PartialEq, Eq)]
pub(crate) struct Grant {
    /// The properties for all locations.
    pub(crate) general: Properties,
    pub(crate) scoped: Vec<ScopedProperties>,
}

/// The properties for the locations that begin with `prefix`.
#[derive(Deserialize, PartialEq, Eq)]
pub(crate) struct ScopedProperties {
    prefix: String,
    config: Properties,
}

impl Grant {
    /// The position of the longest prefix that this location has.
    pub(super) fn scope_of(&self, location: &str) -> Option<usize> {
        let scopes = self.scoped.iter().enumerate();
        scopes
            .filter(|(_, scope)| location.starts_with(&scope.prefix))
            .max_by_key(|(_, scope)| scope.prefix.len())
            .map(|(position, _)| position)
    }

    fn scoped(&self, scope: Option<usize>) -> Option<&Properties> {
        Some(&self.scoped.get(scope?)?.config)
    }

    fn value(&self, scope: Option<usize>, name: &str) -> Option<&Value> {
        let value = self.scoped(scope).and_then(|scoped| scoped.get(name));
        value.or_else(|| self.general.get(name))
    }

    pub(super) fn names(&self, scope: Option<usize>) -> impl Iterator<Item = &str> {
        let properties = self.scoped(scope).into_iter().flatten();
        properties
            .chain(&self.general)
            .map(|(name, _)| name.as_str())
    }

    pub(super) fn flag(&self, scope: Option<usize>, name: &str) -> Option<bool> {
        let value = self.value(scope, name)?;
        let text = || value.as_str()?.to_ascii_lowercase().parse().ok();
        value.as_bool().or_else(text)
    }

    /// The value of a property. The client of the bucket panics on a text that a header cannot
    /// hold, so such a value counts as missing.
    pub(super) fn property(&self, scope: Option<usize>, name: &str) -> Option<&str> {
        let text = self.value(scope, name)?.as_str()?;
        let is_usable = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic());
        is_usable.then_some(text)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn the_longest_prefix_wins_and_general_properties_fill_the_gaps() {
        let grant = Grant {
            general: from_value(json!({ "key": "general", "region": "r", "token": "a\nb" }))
                .unwrap(),
            scoped: from_value(json!([
                { "prefix": "s3://lake/orders", "config": { "key": "table" } },
                { "prefix": "s3", "config": { "key": "any", "expires": 1 } },
            ]))
            .unwrap(),
        };
        let value = |location: &str, name: &str| grant.property(grant.scope_of(location), name);
        assert_eq!(value("s3://lake/orders/1", "key"), Some("table"));
        assert_eq!(value("s3://lake/other/1", "key"), Some("any"));
        assert_eq!(value("gs://lake/orders/1", "key"), Some("general"));
        assert_eq!(value("s3://lake/orders/1", "region"), Some("r"));
        assert_eq!(value("s3://lake/orders/1", "token"), None);
    }
}
