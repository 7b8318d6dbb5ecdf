//! Detects at startup that a database has lost commits while no daemon was running, for example
//! because it was restored from a backup.
//!
//! This needs a ledger, the table in which the sink lists the messages that it has applied. If the
//! durable has acknowledged messages beyond the ledger's newest entry, a short audit checks whether
//! they should have entries. If earlier messages lack their entries too, the ledger began late, and
//! no repair is advised.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_base::text::shell_word;
use jetsink_config::Settings;
use jetsink_delivery::BoxFuture;
use jetsink_diagnostics::{LEDGER_BEHIND, advise_on_lost_commits, advise_on_unexplained_gap};
use jetsink_jetstream::api::{ConsumerInfo, StreamInfo};
use jetsink_nats::Connection;
use jetsink_pipeline::changes::{Harm, HarmKind, Scope};
use jetsink_sinks_contract::{ReadBackError, ReadScope};
use tokio::time::timeout;
use tracing::{debug, info};

use super::{AuditError, Auditor, OtherDaemons, SinkReaders};
use crate::progress::ProgressReporter;

/// The search delays the first pull by at most this time.
const TIMEOUT: Duration = Duration::from_secs(10);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The length of each audited range. The ranges lie at the start of the stream, on both sides of the
/// ledger's newest entry, and before the durable's position.
const AUDITED_SEQUENCES: u64 = 1000;

/// Finds an acknowledged message after the ledger's newest entry that the ledger lacks. If the search
/// fails or times out, it logs the cause and returns what it has found so far.
pub fn find_lost_commits<'a>(
    settings: &'a Settings,
    connection: &'a Connection,
    stream: &'a StreamInfo,
    durable: &'a ConsumerInfo,
) -> BoxFuture<'a, Option<Harm>> {
    Box::pin(async move {
        let mut gap = None;
        let searching = Box::pin(search(settings, connection, stream, durable, &mut gap));
        let cause = match timeout(TIMEOUT, searching).await {
            Ok(Ok(())) => return gap,
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("the search took longer than {TIMEOUT:?}"),
        };
        info!(
            cause,
            "jetsink cannot check whether the database has gone back in time; jetsink audit would show it"
        );
        gap
    })
}

/// Compares the ledger with the durable's position, and sets `gap` if entries are missing.
async fn search(
    settings: &Settings,
    connection: &Connection,
    stream: &StreamInfo,
    durable: &ConsumerInfo,
    gap: &mut Option<Harm>,
) -> Result<(), AuditError> {
    let last = durable.delivered.stream_seq.min(stream.state.last_seq);
    let created = Timestamp(stream.created_at());
    // A server can move a stream's creation time forward, so look for proof of an earlier time.
    let age = connection.older_than_stated(stream, Some(durable));
    let scope = ReadScope {
        sequences: 1..=last,
        stream_created: created,
        stream_existed_at: age.map_or(created, |age| age.existed_at),
    };
    let mut sink_readers = SinkReaders::open(settings, OtherDaemons::AsConfigured)?;
    // An empty ledger proves nothing, since it can be newer than the durable.
    let newest = sink_readers.newest_entry(scope, &SilentProgress).await?;
    // The gap after the newest entry is harmless if unacknowledged messages can explain it.
    let Some(newest) = newest.filter(|newest| last - newest > durable.num_ack_pending) else {
        return Ok(());
    };
    let first = newest + 1;
    let ranges = [
        first..=last.min(newest + AUDITED_SEQUENCES),
        first.max(last.saturating_sub(AUDITED_SEQUENCES))..=last,
    ];
    // The audit has its own connection, so that a denied permission does not affect the pipeline's
    // readiness.
    let connection = Connection::open(&settings.connection, Arc::new(())).await?;
    let audited = Box::pin(async {
        let mut auditor = Auditor::new(
            &connection,
            settings,
            sink_readers,
            Vec::new(),
            &SilentProgress,
        )
        .await?;
        if lacks_entries(&mut auditor, &ranges).await? {
            let file = settings.location.file();
            let file = file.map_or_else(
                || "FILE".to_owned(),
                |file| shell_word(&file.to_string_lossy()),
            );
            let harm = |remedy| Harm {
                kind: HarmKind::LedgerBehind,
                scope: Scope::sequence(last),
                seen: LEDGER_BEHIND.to_owned(),
                remedy,
            };
            // This advice remains if the time is up before the repair is known to be safe.
            *gap = Some(harm(advise_on_unexplained_gap(&file, first, last)));
            if !began_late(&mut auditor, stream.state.first_seq, newest).await? {
                let outline = settings.sink.table_outline().unwrap_or_default();
                *gap = Some(harm(advise_on_lost_commits(
                    &file,
                    first,
                    last,
                    outline.can_set_rows_back,
                )));
            }
        }
        Ok(())
    })
    .await;
    connection.close(CLOSE_TIMEOUT).await;
    audited
}

/// Whether a message between the stream's `oldest` message and the `newest` entry lacks its entry.
/// Pruning cannot explain that, since it spares the entries of messages that the stream still has.
async fn began_late(
    auditor: &mut Auditor<'_>,
    oldest: u64,
    newest: u64,
) -> Result<bool, AuditError> {
    let recent = oldest.max(newest.saturating_sub(AUDITED_SEQUENCES));
    let end_of_oldest = recent.min(oldest + AUDITED_SEQUENCES);
    // One audit of both ranges would also read all the entries between them.
    for range in [recent..newest, oldest..end_of_oldest] {
        if !range.is_empty() && lacks_entries(auditor, &[range.start..=range.end - 1]).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a repair of these ranges would write a message. The repair is only planned, never run.
async fn lacks_entries(
    auditor: &mut Auditor<'_>,
    ranges: &[RangeInclusive<u64>],
) -> Result<bool, AuditError> {
    let plan = Box::pin(auditor.plan_repair(ranges, true)).await?;
    if let Some(warning) = plan.tally.warnings.texts().next() {
        return Err(ReadBackError::Unavailable(warning.to_owned()).into());
    }
    Ok(plan.writable() > 0)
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
