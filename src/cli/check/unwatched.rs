//! Names the durables of watched streams that have no watcher, since their failures go unnoticed.

use std::path::Path;
use std::sync::Arc;

use jetsink_base::error::chain;
use jetsink_config::Settings;
use jetsink_config::directory::{ConfigDirectory, reads_same_stream};
use jetsink_diagnostics::{Code, Finding};
use jetsink_nats::NatsError;
use jetsink_operations::watchable::{self, Suitability};

use super::{CLOSE_TIMEOUT, REQUEST_TIMEOUT};
use crate::connect;
use crate::init::is_turned_off;

/// At most one finding for each watched stream, with the name of the stream's first watcher.
pub(super) async fn in_directory<'a>(
    directory: &'a ConfigDirectory,
    path: &Path,
) -> Vec<(&'a String, Finding)> {
    let files = || {
        directory
            .valid()
            .map(|(name, file)| (name, &file.loaded.settings))
    };
    let mut surveyed: Vec<&Settings> = Vec::new();
    let mut findings = Vec::new();
    for (name, watcher) in files().filter(|(_, settings)| settings.consumer.watches()) {
        if surveyed
            .iter()
            .any(|other| reads_same_stream(watcher, other))
        {
            continue;
        }
        surveyed.push(watcher);
        let has_file = |durable: &str| {
            files().any(|(_, other)| {
                other.consumer.durable == durable && reads_same_stream(watcher, other)
            }) || is_turned_off(path, &watcher.consumer.stream, durable)
        };
        findings.extend(
            beside(watcher, has_file)
                .await
                .map(|finding| (name, finding)),
        );
    }
    findings
}

/// The durables on the stream of `watcher` that have no file. The finding is no warning, because
/// another daemon may watch them.
pub(super) async fn beside(watcher: &Settings, has_file: impl Fn(&str) -> bool) -> Option<Finding> {
    let stream = &watcher.consumer.stream;
    let mut durables = match Box::pin(watchable_durables(watcher.clone())).await {
        Ok(durables) => durables,
        Err(error) => {
            let seen = format!(
                "jetsink cannot look for durables without a watcher: {}",
                chain(&error)
            );
            return Some(Finding::info(Code::NotSeen, seen));
        }
    };
    durables.retain(|durable| !has_file(durable));
    (!durables.is_empty()).then(|| {
        let seen = format!(
            "these durables of stream {stream} have no watcher in this configuration: {}; to add \
             them, run jetsink init --watch '*' and jetsink dlq init",
            durables.join(", ")
        );
        Finding::info(Code::DurableUnwatched, seen)
    })
}

async fn watchable_durables(mut settings: Settings) -> Result<Vec<String>, NatsError> {
    let connection = connect(&mut settings, "check", Arc::new(())).await?;
    let letters = settings
        .dead_letter
        .and_then(|letters| letters.stream)
        .unwrap_or_default();
    let listed = watchable::list(
        &connection,
        REQUEST_TIMEOUT,
        Some(&settings.consumer.stream),
        &letters,
    )
    .await;
    connection.close(CLOSE_TIMEOUT).await;
    let watchable = listed?
        .into_iter()
        .filter(|candidate| matches!(candidate.suitability, Suitability::Watchable(_)));
    Ok(watchable.map(|candidate| candidate.durable).collect())
}
