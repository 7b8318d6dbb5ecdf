//! Keeps a repair or a fill from storing what the pipeline hides.

use super::CommandError;
use crate::cli::output;
use crate::config::Settings;
use crate::nats::Connection;
use crate::pipeline::changes::find_change;

/// Warns of what these settings lose of the durable's record.
///
/// # Errors
/// Flags would lose protection. An audit needs no masks, so the user has probably left them out.
pub(super) async fn compare(
    connection: &Connection,
    settings: &Settings,
) -> Result<(), CommandError> {
    match Box::pin(find_change(connection, settings)).await {
        Some(change) if change.losses.has_protection() && settings.location.flags.is_some() => {
            return Err(CommandError::DropsProtection(change.refusal()));
        }
        Some(change) => output::to_stderr(&format!("warning: {change}\n")),
        None => {}
    }
    Ok(())
}
