//! Refuses a password or an API key for an address that has no TLS and does not say so.

use jetsink_config::{Assignment, Environment};
use jetsink_sinks_contract::Destination;

use super::DraftError;

/// `derived` is the name of the durable, unless the user has chosen it.
pub fn refuse(
    sink: &str,
    to: &Destination,
    assignments: &[Assignment],
    derived: Option<&str>,
) -> Result<(), DraftError> {
    let Some(scheme) = &to.implicitly_plain else {
        return Ok(());
    };
    let mut environment = Environment::of_process();
    environment.flags = assignments.to_vec();
    let overrides = environment.overrides();
    let is_set = |name: &str| {
        let prefix = format!("sink.{sink}.{name}");
        overrides.iter().any(|set| set.key.starts_with(&prefix))
    };
    let has_secret = to.secret_variable().is_some() || is_set("password") || is_set("api_key");
    // Such a setting replaces the address, and names its own scheme.
    if !has_secret || is_set("url") {
        return Ok(());
    }
    Err(DraftError::PlainLogin {
        scheme: scheme.clone(),
        derived_durable: derived.map(str::to_owned),
    })
}
