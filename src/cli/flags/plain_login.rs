//! Refuses a password or an API key for an address that has no TLS and does not say so.

use std::process::ExitCode;

use crate::base::derived_durable::position_advice;
use crate::cli::{EXIT_CONFIG, fail};
use crate::config::{Assignment, Environment};
use crate::sinks::Destination;

/// `derived` is the name of the durable, unless the user has chosen it.
pub(super) fn refuse(
    sink: &str,
    to: &Destination,
    assignments: &[Assignment],
    derived: Option<&str>,
) -> Result<(), ExitCode> {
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
    let position = derived.map(position_advice).unwrap_or_default();
    let text = format!(
        "--to: {scheme}:// has no TLS, so the password or API key would travel to another host in the clear; \
         write {scheme}+https://, or {scheme}+http:// to send it without TLS{position}"
    );
    Err(fail(EXIT_CONFIG, &text))
}
