//! `--to iceberg:FOLDER` for the embedded catalog, and `--to iceberg:URL` for a REST catalog.

use jetsink_base::value::InvalidValue;
use jetsink_sinks_contract::{Address, Destination, Forms, Shorthand};

use super::catalog::TableName;
use super::settings::IcebergSettings;

/// The name of the embedded catalog in its directory.
const CATALOG_FILE: &str = "catalog.db";

impl Shorthand for IcebergSettings {
    fn forms(&self) -> Forms {
        Forms {
            ..Forms::new(
                "iceberg:DIRECTORY (or iceberg:URL of a REST catalog)",
                &["iceberg"],
            )
        }
    }

    fn read(&self, address: &Address<'_>) -> Result<Destination, InvalidValue> {
        let catalog = catalog(address)?;
        // The check of the settings reports a name that is wrong.
        let table = TableName::parse(address.table)
            .map_or_else(|| address.table.to_owned(), |name| name.to_string());
        Ok(Destination::new(format!("{catalog}\n{table}"))
            .with("catalog", catalog)
            .with("table", table))
    }
}

fn catalog(address: &Address<'_>) -> Result<String, InvalidValue> {
    let rest = address.rest();
    if rest.starts_with("http://") || rest.starts_with("https://") {
        if rest.contains(['@', '?']) {
            return Err(InvalidValue::new(
                "has credentials or a query",
                "remove them; set JETSINK_SINK__ICEBERG__TOKEN_FILE for a token, and \
                 JETSINK_SINK__ICEBERG__WAREHOUSE for a warehouse",
            ));
        }
        return Ok(rest.trim_end_matches('/').to_owned());
    }
    if rest.is_empty() || rest.contains(':') {
        return Err(InvalidValue::new(
            "names neither a local directory nor a REST catalog",
            "write it like iceberg:lake or iceberg:https://catalog.example.com; with a directory, \
             JETSINK_SINK__ICEBERG__WAREHOUSE=s3://BUCKET puts the table into a bucket",
        ));
    }
    let path = address.path()?;
    Ok(if path.ends_with(".db") {
        format!("sqlite:{path}")
    } else {
        format!("sqlite:{}/{CATALOG_FILE}", path.trim_end_matches('/'))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(text: &str, table: &str) -> Option<String> {
        let destination = IcebergSettings::default()
            .read(&Address::new(text, table))
            .ok()?;
        Some(destination.identity().to_owned())
    }

    #[test]
    fn two_spellings_of_one_table_name_the_same_durable() {
        let expected = "sqlite:/no/lake/catalog.db\ndefault.orders";
        assert_eq!(identity("iceberg:/no/lake/", "orders").unwrap(), expected);
        let spelled_out = identity("iceberg:///no/lake/catalog.db", "default.orders");
        assert_eq!(spelled_out.unwrap(), expected);
        let remote = identity("iceberg:https://c/api/", "shop.orders");
        assert_eq!(remote.unwrap(), "https://c/api\nshop.orders");
        for wrong in [
            "iceberg:",
            "iceberg:s3://lake",
            "iceberg:https://me:secret@c",
        ] {
            assert_eq!(identity(wrong, "orders"), None, "{wrong}");
        }
    }
}
