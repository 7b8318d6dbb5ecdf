//! The name of a table with its namespace.

use std::fmt;

/// The namespace of a name that has none, as in Hive and Spark.
const DEFAULT_NAMESPACE: &str = "default";

/// A name such as `shop.orders`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TableName {
    /// One or more levels.
    pub(super) namespace: Vec<String>,
    pub(super) name: String,
}

impl TableName {
    /// `None` if a part is empty or cannot be the name of a directory, which it becomes in most
    /// catalogs.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let is_allowed = |sign: char| sign.is_alphanumeric() || "_-".contains(sign);
        let is_part = |part: &str| !part.is_empty() && part.chars().all(is_allowed);
        if !text.split('.').all(is_part) {
            return None;
        }
        let (namespace, name) = text.rsplit_once('.').unwrap_or((DEFAULT_NAMESPACE, text));
        Some(Self {
            namespace: namespace.split('.').map(str::to_owned).collect(),
            name: name.to_owned(),
        })
    }

    /// The directory of the table below a warehouse.
    pub(super) fn directory(&self) -> String {
        format!("{}/{}", self.namespace.join("/"), self.name)
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}", self.namespace.join("."), self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_a_namespace_and_stays_within_its_directory() {
        let directory = |text: &str| TableName::parse(text).map(|name| name.directory());
        assert_eq!(directory("orders").unwrap(), "default/orders");
        assert_eq!(directory("eu.shop.aufträge").unwrap(), "eu/shop/aufträge");
        for wrong in ["", ".orders", "shop.", "a..b", "../a", "a/b", "a.{subject}"] {
            assert_eq!(directory(wrong), None, "{wrong}");
        }
    }
}
