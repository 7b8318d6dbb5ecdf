//! Keeps a repair from writing Parquet files that lack the typed columns of the other files.

use jetsink_base::text::on_one_line;
use jetsink_config::Settings;
use jetsink_sinks_contract::ColumnDifferences;

use super::CommandError;
use crate::output;

/// Warns of each difference from the stored files.
///
/// # Errors
/// The pipeline `is_from_flags` and has no columns, although the stored files have some. An audit
/// needs no `--column`, so the user has probably left these flags out.
pub(super) async fn compare(settings: &Settings, is_from_flags: bool) -> Result<(), CommandError> {
    for pipeline in settings.pipelines() {
        let Some(files) = pipeline.sink.abilities().files else {
            continue;
        };
        let differences = files.column_differences().await;
        if is_from_flags && !differences.has_configured_columns && !differences.dropped.is_empty() {
            let names = differences.dropped.join(", ");
            return Err(CommandError::DropsColumns(on_one_line(&names)));
        }
        for warning in warnings(&differences) {
            output::to_stderr(&format!("warning: {}\n", on_one_line(&warning)));
        }
    }
    Ok(())
}

fn warnings(differences: &ColumnDifferences) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some(format) = differences.other_format {
        warnings.push(format!(
            "the destination has Parquet files, but the repair writes {format}"
        ));
    }
    if !differences.dropped.is_empty() {
        warnings.push(format!(
            "the repair leaves out columns that stored files have: {}",
            differences.dropped.join(", ")
        ));
    }
    if !differences.added.is_empty() {
        warnings.push(format!(
            "the repair writes columns that stored files lack: {}",
            differences.added.join(", ")
        ));
    }
    warnings
}
