//! The paths of a table below `/v1/`, as the catalog's configuration determines them.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::Value;

use crate::catalog::TableName;
use crate::storage::Properties;

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
/// Stands between the levels of a namespace, unless the catalog names another separator.
const UNIT_SEPARATOR: &str = "%1F";

/// The response to `GET /v1/config`.
#[derive(Deserialize)]
pub(super) struct Configuration {
    defaults: Option<Properties>,
    overrides: Option<Properties>,
}

pub(super) struct Routes {
    pub(super) namespaces: String,
    pub(super) namespace: String,
    pub(super) tables: String,
    pub(super) table: String,
    /// The catalog's properties for all tables.
    pub(super) properties: Properties,
}

impl Routes {
    pub(super) fn configuration(warehouse: Option<&str>) -> String {
        match warehouse {
            Some(warehouse) => format!("config?warehouse={}", escape(warehouse)),
            None => "config".to_owned(),
        }
    }

    /// The property `uri` is ignored: credentials go only to the configured catalog.
    pub(super) fn new(configuration: Configuration, table: &TableName) -> Self {
        let mut properties = configuration.defaults.unwrap_or_default();
        properties.extend(configuration.overrides.unwrap_or_default());
        // Catalogs send both properties escaped already.
        let text = |name: &str| properties.get(name).and_then(Value::as_str);
        let separator = text("namespace-separator").unwrap_or(UNIT_SEPARATOR);
        let namespaces = match text("prefix").unwrap_or_default().trim_matches('/') {
            "" => "namespaces".to_owned(),
            prefix => format!("{prefix}/namespaces"),
        };
        let levels: Vec<_> = table.namespace.iter().map(|level| escape(level)).collect();
        let namespace = format!("{namespaces}/{}", levels.join(separator));
        Self {
            tables: format!("{namespace}/tables"),
            table: format!("{namespace}/tables/{}", escape(&table.name)),
            namespaces,
            namespace,
            properties,
        }
    }
}

fn escape(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_configuration_decides_the_path_of_a_table() {
        let table = TableName::parse("eu.shop.ö").unwrap();
        for (configuration, path) in [
            (
                json!({ "defaults": null }),
                "namespaces/eu%1Fshop/tables/%C3%B6",
            ),
            (
                json!({
                    "defaults": { "prefix": "a", "namespace-separator": "%2E" },
                    "overrides": { "prefix": "catalogs/arn%3Aaws" },
                }),
                "catalogs/arn%3Aaws/namespaces/eu%2Eshop/tables/%C3%B6",
            ),
        ] {
            let configuration = serde_json::from_value(configuration).unwrap();
            assert_eq!(Routes::new(configuration, &table).table, path);
        }
        assert_eq!(
            Routes::configuration(Some("1:a/b")),
            "config?warehouse=1%3Aa%2Fb"
        );
    }
}
