//! Looks at the catalog, the table and its storage, for `jetsink check --connect` and each start.

use std::time::Duration;

use iceberg::spec::TableMetadata;
use jetsink_diagnostics::{Code, Finding};
use jetsink_jetstream::preflight::DestinationHistory;
use jetsink_sinks_contract::DestinationCheck;
use tokio::time::timeout;

use super::catalog::{Catalog, CatalogError, CatalogSettings};

/// How long all requests of a check can take together.
const CHECK_TIMEOUT: Duration = Duration::from_secs(15);

/// `inspect` compares an existing table with the settings. The check creates no table.
pub(super) async fn check(
    settings: &CatalogSettings,
    inspect: impl FnOnce(&TableMetadata) -> Vec<Finding> + Send,
) -> DestinationCheck {
    let catalog = match settings.open_to_read() {
        Ok(catalog) => catalog,
        Err(error) => return DestinationCheck::refused(&error.to_string()),
    };
    let checking = Box::pin(check_table(settings, catalog.as_ref(), inspect));
    match timeout(CHECK_TIMEOUT, checking).await {
        Ok(Ok(check)) => check,
        Ok(Err(error)) => DestinationCheck::down(&error.into_fault()),
        Err(_) => DestinationCheck::down(format!(
            "the catalog or the storage of the table does not respond within {CHECK_TIMEOUT:?}"
        )),
    }
}

async fn check_table(
    settings: &CatalogSettings,
    catalog: &dyn Catalog,
    inspect: impl FnOnce(&TableMetadata) -> Vec<Finding> + Send,
) -> Result<DestinationCheck, CatalogError> {
    let metadata = catalog.load().await?;
    let mut check = DestinationCheck::default();
    let location = match &metadata {
        Some(metadata) => {
            check.findings = inspect(metadata);
            Some(metadata.location().to_owned())
        }
        None => {
            check.to_be_created = vec![format!("table {}", settings.table_name())];
            settings.new_table_location()
        }
    };
    if metadata.is_none_or(|metadata| metadata.current_snapshot().is_none()) {
        check.past = DestinationHistory::New;
    }
    let Some(location) = location else {
        return Ok(check);
    };
    if let Err(error) = catalog.storage().probe_directory(&location).await {
        let down = DestinationCheck::down(&error.into_fault());
        check.findings.extend(down.findings);
    }
    let ignored = catalog.storage().ignored_properties(&location).join(", ");
    if !ignored.is_empty() {
        check.findings.push(Finding::warning(
            Code::SinkTable,
            format!("jetsink does not apply these settings of the catalog to its files: {ignored}"),
            "if the files need them, use the defaults and lifecycle rules of the bucket",
        ));
    }
    Ok(check)
}
