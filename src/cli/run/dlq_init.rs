//! `jetsink run --dlq-init`: creates the missing streams for dead letters and advisories.
//!
//! A failure is only a warning, so the flag never stops a pipeline that would run without it. The
//! pipeline checks its dead-letter stream itself, at its start.

use std::collections::BTreeSet;
use std::io::{IsTerminal as _, stderr};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::backoff::{Backoff, Rng};
use jetsink_base::error::chain;
use jetsink_config::Settings;
use jetsink_config::directory::uses_same_account;
use jetsink_daemon::Preparation;
use jetsink_nats::{Connection, FactsReader, NatsError};
use jetsink_operations::dead_letters::DlqError;
use jetsink_operations::dead_letters::pipelines::KnownPipelines;
use jetsink_operations::dead_letters::provision::{
    ProvisionEvent, ProvisionReport, ProvisionRequest,
};
use tokio::time::sleep;
use tracing::info;

use crate::{
    CommandConnection, EXIT_CONFIG, fail, open, output, refuse, unavailable, with_connection,
};

const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_PASSES: u32 = 6;
const PASS_DELAY: Backoff = Backoff::between(Duration::from_millis(200), Duration::from_secs(1));
const NEEDS_SUBJECT: &str =
    "--dlq-init needs dead_letter.subject in the configuration, such as \"dlq.orders\"";

/// Creates the same streams as `jetsink dlq init` does for this file.
pub(super) fn for_file(settings: Settings) -> Result<Preparation, ExitCode> {
    if settings.dead_letter.is_none() {
        return Err(fail(EXIT_CONFIG, NEEDS_SUBJECT));
    }
    let requests = vec![(settings, file_request())];
    Ok(Preparation::new(create_all(requests, None)))
}

/// Returns the name of the dead-letter stream that [`for_file`] would create.
pub(super) fn missing_stream(settings: &Settings) -> Result<Option<String>, ExitCode> {
    let name = with_connection(settings, "dlq", async |connection| {
        file_request().missing_stream(connection, settings).await
    })?;
    name.map_err(unavailable)
}

/// Pipelines without a file share an advisory stream, so that experiments do not leave one each.
/// Their settings depend on the result, so this cannot wait for the daemon.
pub(super) fn for_flags(settings: &Settings, server: &CommandConnection) -> Result<(), ExitCode> {
    let requests = vec![(settings.clone(), sharing_request())];
    server.run(settings, async |connection| {
        create_all(requests, Some(connection.clone())).await;
    })
}

/// Creates the same streams as `jetsink dlq init --share-advisories` does for this directory.
pub(super) fn for_directory(path: &Path) -> Result<Preparation, ExitCode> {
    let pipelines = KnownPipelines::of_directory(path).map_err(refuse)?;
    let wanted = pipelines
        .all()
        .iter()
        .filter(|pipeline| pipeline.settings().dead_letter.is_some() && !pipeline.is_stopped());
    let requests = sharing_request().for_each(wanted).map_err(refuse)?;
    if requests.is_empty() {
        return Err(fail(EXIT_CONFIG, NEEDS_SUBJECT));
    }
    let requests = requests
        .into_iter()
        .map(|(pipeline, request)| (pipeline.settings().clone(), request));
    Ok(Preparation::new(create_all(requests.collect(), None)))
}

fn file_request() -> ProvisionRequest {
    ProvisionRequest {
        share_advisories: false,
        ..sharing_request()
    }
}

fn sharing_request() -> ProvisionRequest {
    ProvisionRequest {
        accepts_existing: true,
        share_advisories: true,
        ..ProvisionRequest::default()
    }
}

/// A single pipeline keeps one connection, which is returned. `connection` is that one, if it is open
/// already.
async fn create_all(
    requests: Vec<(Settings, ProvisionRequest)>,
    mut connection: Option<Connection>,
) -> Option<Connection> {
    info!("jetsink checks the streams for dead letters and advisories (--dlq-init)");
    let report = Box::pin(create_until_unchanged(&requests, &mut connection)).await;
    // Pipelines that share a stream or a server report the same about it.
    let mut printed = BTreeSet::new();
    for line in lines(report) {
        if printed.insert(line.clone()) {
            output::to_stderr(&line);
        }
    }
    connection
}

/// Jobs that start together compete to create a stream, and overwrite each other's subjects in a
/// shared one, because the server has no conditional update. So a further pass verifies each change.
async fn create_until_unchanged(
    requests: &[(Settings, ProvisionRequest)],
    connection: &mut Option<Connection>,
) -> ProvisionReport {
    let mut report = ProvisionReport::default();
    let mut rng = Rng::random();
    for pass in 1..=MAX_PASSES {
        let mut needs_another_pass = false;
        report.errors.clear();
        let mut unreachable: Vec<&Settings> = Vec::new();
        for (settings, request) in requests {
            // Each further pipeline would wait for the same timeout.
            if unreachable
                .iter()
                .any(|other| connects_alike(settings, other))
            {
                continue;
            }
            let created = Box::pin(create(settings.clone(), request, connection)).await;
            if let Some(connection) = connection.take_if(|_| requests.len() > 1) {
                connection.close(CLOSE_TIMEOUT).await;
            }
            match created {
                Ok(ProvisionReport { events, errors }) => {
                    let has_changed = events.iter().any(|event| {
                        matches!(
                            event,
                            ProvisionEvent::Created { .. } | ProvisionEvent::Widened
                        )
                    });
                    needs_another_pass |= has_changed || (pass == 1 && !errors.is_empty());
                    report.events.extend(events);
                    report.errors.extend(errors);
                }
                Err(error) => {
                    if matches!(error, DlqError::Nats(NatsError::Connect(_))) {
                        unreachable.push(settings);
                    }
                    report.errors.push(error);
                }
            }
        }
        if !needs_another_pass {
            break;
        }
        sleep(PASS_DELAY.delay(pass, &mut rng)).await;
    }
    report
}

fn connects_alike(ours: &Settings, theirs: &Settings) -> bool {
    uses_same_account(ours, theirs)
        && ours.connection.servers == theirs.connection.servers
        && ours.connection.tls == theirs.connection.tls
}

async fn create(
    mut settings: Settings,
    request: &ProvisionRequest,
    connection: &mut Option<Connection>,
) -> Result<ProvisionReport, DlqError> {
    let connection = match connection {
        Some(connection) => connection,
        None => connection.insert(open(&mut settings, Arc::new(())).await?),
    };
    let reader = FactsReader::new(connection, settings.connection.request_timeout);
    request.run(connection, &reader, Some(&settings)).await
}

/// What has changed or failed. A run that finds everything in place prints nothing.
fn lines(report: ProvisionReport) -> impl Iterator<Item = String> {
    let events = report.events.into_iter().filter_map(|event| match event {
        ProvisionEvent::Created {
            is_for_advisories: true,
            ..
        } if stderr().is_terminal() => None,
        ProvisionEvent::Created {
            stream, contents, ..
        } => Some(format!("Created stream {stream} for {contents}.\n")),
        ProvisionEvent::Warning(text) => Some(format!("{text}\n")),
        ProvisionEvent::Ready(_) | ProvisionEvent::Widened | ProvisionEvent::DefaultSize(_) => None,
    });
    // The advice of an error names the flags of `dlq init`.
    let errors = report.errors.into_iter();
    events.chain(
        errors.map(|error| format!("Warning: jetsink dlq init has failed: {}\n", chain(&error))),
    )
}
