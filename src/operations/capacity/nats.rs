//! Finds out whether NATS admits all pipelines. A client cannot read the limit of its account or
//! server, so this opens the connections for a moment.

use std::sync::Arc;

use futures_util::future::join_all;
use jetsink_base::error::chain;
use jetsink_base::text::counted;
use jetsink_config::Settings;
use jetsink_diagnostics::{Code, Detail, Finding, KnownCause};
use jetsink_jetstream::connection::ConnectionSettings;
use jetsink_nats::Connection;

use super::{CONCURRENCY, REQUEST_TIMEOUT};

/// The connections of a pipeline to its own account. A sink that publishes there has a second one.
pub fn connections_of(settings: &Settings) -> usize {
    1 + usize::from(!settings.sink_facts().own_subjects().is_empty())
}

/// Holds the `needed` connections at once, and one more that stands for all other clients.
pub(super) async fn probe(needed: &[ConnectionSettings]) -> Finding {
    let with_spare: Vec<_> = needed.iter().chain(needed.first()).collect();
    let mut open = Vec::new();
    let mut errors = Vec::new();
    for some in with_spare.chunks(CONCURRENCY) {
        let attempts = some
            .iter()
            .map(|settings| Connection::open(settings, Arc::new(())));
        for result in join_all(attempts).await {
            match result {
                Ok(connection) => open.push(connection),
                Err(error) => errors.push(Detail::new(chain(&error), error.cause())),
            }
        }
        if !errors.is_empty() {
            break;
        }
    }
    let admitted = open.len();
    join_all(
        open.into_iter()
            .map(|connection| connection.close(REQUEST_TIMEOUT)),
    )
    .await;
    assess(needed.len(), admitted, &errors)
}

fn assess(needed: usize, admitted: usize, errors: &[Detail]) -> Finding {
    let need = format!(
        "the directory needs {} to NATS",
        counted(needed, "more connection")
    );
    let limit = KnownCause::NatsConnectionLimit;
    if errors.iter().any(|error| error.cause() == Some(limit)) {
        let seen =
            format!("{need}, which admits {admitted}, so none would stay free for other clients");
        Finding::warning(
            Code::ConnectionLimit,
            seen,
            limit.clause().unwrap_or_default(),
        )
    } else if let Some(error) = errors.first() {
        Finding::info(
            Code::NotSeen,
            format!("{need}, and the trial ended after {admitted}: {error}"),
        )
    } else {
        Finding::info(
            Code::ConnectionLimit,
            format!("{need}, which admits more than that"),
        )
    }
}
