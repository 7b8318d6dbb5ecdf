//! Prints the warnings about a changed set-up before anything is created or written, so that a person
//! can still stop the run. Without this review, the pipeline gives the same warnings in its log.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use tokio::time::timeout;

use super::dlq_init::connects_alike;
use crate::cli::{block_on, connect, output};
use crate::config::Settings;
use crate::diagnostics::Finding;
use crate::nats::FactsReader;
use crate::pipeline::changes::review_start;
use crate::pipeline::review_gateway;

const TIME_TO_INTERRUPT: Duration = Duration::from_secs(10);
/// The daemon waits for a server that is down, and the review does not.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const CONCURRENCY: usize = 16;

/// Prints the warnings of these pipelines. A terminal then waits.
pub(super) fn before_start(mut pipelines: Vec<&mut Settings>) -> Result<(), ExitCode> {
    pipelines.retain(|settings| !settings.consumer.watches());
    let mut findings = Vec::new();
    while let Some(first) = pipelines.first().map(|first| Settings::clone(first)) {
        let (alike, others) = pipelines
            .into_iter()
            .partition(|settings| connects_alike(settings, &first));
        pipelines = others;
        findings.extend(block_on(Box::pin(at_server(first, alike)))?);
    }
    findings.iter().for_each(output::warn_of);
    // An answer could never come in a script that has a pseudo-terminal, so nothing is read.
    if !findings.is_empty() && output::can_ask() {
        output::to_stderr(&format!(
            "jetsink starts in {} s; Ctrl-C stops it before it writes anything.\n",
            TIME_TO_INTERRUPT.as_secs()
        ));
        std::thread::sleep(TIME_TO_INTERRUPT);
    }
    Ok(())
}

/// Reviews pipelines that connect as `login` does.
async fn at_server(mut login: Settings, pipelines: Vec<&mut Settings>) -> Vec<Finding> {
    let connecting = timeout(REQUEST_TIMEOUT, connect(&mut login, "setup", Arc::new(())));
    let Ok(Ok(connection)) = connecting.await else {
        return Vec::new();
    };
    let reader = &FactsReader::new(&connection, REQUEST_TIMEOUT);
    let reviews = pipelines.into_iter().map(async |settings| {
        let mut findings = review_start(reader, settings).await;
        // Only a terminal can use this warning earlier than the pipeline gives it.
        if output::can_ask() {
            findings.extend(Box::pin(review_gateway(&connection, settings)).await);
        }
        settings.location.reviewed = findings.iter().map(|finding| finding.code).collect();
        settings.location.has_seen_destination = true;
        findings
    });
    let findings: Vec<_> = stream::iter(reviews).buffered(CONCURRENCY).collect().await;
    connection.close(REQUEST_TIMEOUT).await;
    findings.concat()
}
