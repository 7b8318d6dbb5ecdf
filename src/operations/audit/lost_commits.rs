//! The short audit with which a pipeline with a ledger starts. It notices a database that has gone
//! back in time while no daemon was running.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::yield_now;
use tokio::time::timeout;
use tracing::{debug, info};

use super::{AuditError, Auditor, OtherDaemons, SinkReaders};
use crate::base::clock::Timestamp;
use crate::config::Settings;
use crate::delivery::BoxFuture;
use crate::diagnostics::describe_lost_commits;
use crate::jetstream::api::StreamInfo;
use crate::nats::{BoundConsumer, Connection};
use crate::operations::progress::ProgressReporter;
use crate::sinks::{ReadBackError, ReadScope, SequenceCollector};

/// The search delays the first pull by at most this time.
const TIMEOUT: Duration = Duration::from_secs(10);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// How many sequences are audited after the ledger's newest entry, and before the durable's position.
const AUDITED_SEQUENCES: u64 = 1000;

/// The text of a warning, if the ledger lacks an acknowledged message after its newest entry.
pub(crate) fn find_lost_commits<'a>(
    settings: &'a Settings,
    bound: &'a BoundConsumer,
) -> BoxFuture<'a, Option<String>> {
    Box::pin(async move {
        let stream = bound.stream.as_ref()?;
        if !settings.sink.chosen().has_ledger() {
            return None;
        }
        let cause = match timeout(TIMEOUT, Box::pin(search(settings, bound, stream))).await {
            Ok(Ok(warning)) => return warning,
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("the search took longer than {TIMEOUT:?}"),
        };
        info!(
            cause,
            "jetsink cannot check whether the database has gone back in time; jetsink audit would show it"
        );
        None
    })
}

async fn search(
    settings: &Settings,
    bound: &BoundConsumer,
    stream: &StreamInfo,
) -> Result<Option<String>, AuditError> {
    let last = bound.info.delivered.stream_seq.min(stream.state.last_seq);
    let created = Timestamp(stream.created_at());
    let age = bound
        .connection()
        .older_than_stated(stream, Some(&bound.info));
    let scope = ReadScope {
        sequences: 1..=last,
        stream_created: created,
        stream_existed_at: age.map_or(created, |age| age.existed_at),
    };
    let mut sink_readers = SinkReaders::open(settings, OtherDaemons::AsConfigured)?;
    // An empty ledger proves nothing, since it can be newer than the durable.
    let newest = newest_entry(&mut sink_readers, scope).await?;
    let Some(newest) = newest.filter(|newest| last - newest > bound.info.num_ack_pending) else {
        return Ok(None);
    };
    let first = newest + 1;
    let ranges = [
        first..=last.min(newest + AUDITED_SEQUENCES),
        first.max(last.saturating_sub(AUDITED_SEQUENCES))..=last,
    ];
    // The user may lack the permissions of an audit, which must not affect the pipeline's readiness.
    let connection = Connection::open(&settings.connection, Arc::new(())).await?;
    let plan = Box::pin(async {
        let mut auditor = Auditor::new(
            &connection,
            settings,
            sink_readers,
            Vec::new(),
            &SilentProgress,
        )
        .await?;
        auditor.plan_repair(&ranges).await
    })
    .await;
    connection.close(CLOSE_TIMEOUT).await;
    let plan = plan?;
    if let Some(warning) = plan.tally.warnings.texts().next() {
        return Err(ReadBackError::Unavailable(warning.to_owned()).into());
    }
    Ok((plan.writable() > 0).then(|| describe_lost_commits(first, last)))
}

/// The highest sequence of the scope that has an entry. It is usually near the end, so the search
/// goes backwards in growing steps.
async fn newest_entry(
    sink_readers: &mut SinkReaders,
    mut scope: ReadScope,
) -> Result<Option<u64>, AuditError> {
    let mut end = *scope.sequences.end();
    let mut step = AUDITED_SEQUENCES;
    while end > 0 {
        let before = end.saturating_sub(step);
        scope.sequences = before + 1..=end;
        let times = scope.stream_existed_at..=Timestamp(i64::MAX);
        let mut entries = SequenceCollector::new(scope.sequences.clone(), times);
        sink_readers
            .read(&scope, &SilentProgress, &mut entries)
            .await?;
        if let Some(newest) = entries.found.max() {
            return Ok(Some(newest));
        }
        end = before;
        step = step.saturating_mul(8);
        // A query of SQLite does not yield, so the timeout needs a turn.
        yield_now().await;
    }
    Ok(None)
}

/// The progress of an audit that nobody watches.
struct SilentProgress;

impl ProgressReporter for SilentProgress {
    fn begin(&self, _phase: &'static str, _total: Option<u64>) {}

    fn advance(&self, _done: u64) {}

    fn stall(&self, _cause: &'static str) {}

    fn end(&self) {}

    fn note(&self, _text: &str) {}

    fn say(&self, text: &str) {
        debug!("{text}");
    }
}
