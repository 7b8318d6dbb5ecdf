//! `--repair`: writes named messages through the checks and into the sink, if they are missing.

use std::sync::Arc;
use std::time::Duration;

use roaring::RoaringTreemap;
use tokio::time::timeout;

use super::auditor::Auditor;
use super::report::Report;
use super::tally::{Outcome, Tally};
use super::{Arguments, AuditError};
use crate::base::clock::SystemClock;
use crate::base::error::chain;
use crate::base::text::counted;
use crate::cli::output::{self, on_one_line};
use crate::delivery::{Rejected, Screened, Sink};
use crate::message::envelope::Envelope;
use crate::nats::replayed;
use crate::runner::{Added, Ports, Replay};
use crate::sinks::{OpenError, ReadBackError};
use crate::stages::Gate;
use crate::telemetry::Metrics;

/// The file sink reads all its indexes when it opens.
const OPEN_TIMEOUT: Duration = Duration::from_secs(300);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// How many messages the preview lists.
const PREVIEW_LINES: u64 = 20;

/// Previews, asks, writes, and audits the named sequences again.
pub(super) async fn run(
    auditor: &mut Auditor<'_>,
    arguments: &Arguments,
) -> Result<Report, AuditError> {
    let mut named = RoaringTreemap::new();
    for range in &arguments.repair {
        auditor.check_in_stream(*range.end())?;
        named.insert_range(range.clone());
    }
    let before = auditor.audit(&named).await?;
    if before.missing.is_empty() {
        return Ok(Report::new(auditor, &named, before, arguments).after_repair(0));
    }
    let gate = Arc::new(Gate::open(auditor.settings.gate.clone())?);
    let writable = preview(auditor, &before, &gate).await?;
    if writable.is_empty() {
        return Ok(Report::new(auditor, &named, before, arguments).after_repair(0));
    }
    let question = format!(
        "Write {} {}",
        counted(writable.len(), "message"),
        auditor.settings.sink.chosen().destination()
    );
    output::confirm(&question, arguments.yes).map_err(AuditError::NotRepaired)?;

    let sink = open(auditor).await?;
    let written = write_missing(auditor, &writable, gate, &sink).await;
    if let Err(fault) = sink.close(CLOSE_TIMEOUT).await {
        let detail = fault.detail();
        output::to_stderr(&format!(
            "warning: the sink did not close cleanly: {detail}\n"
        ));
    }
    drop(sink);
    let written = written?;
    let after = auditor.audit(&named).await?;
    Ok(Report::new(auditor, &named, after, arguments).after_repair(written))
}

/// Shows what the repair would do. Returns the missing messages that the pipeline would accept.
async fn preview(
    auditor: &Auditor<'_>,
    tally: &Tally,
    gate: &Gate,
) -> Result<RoaringTreemap, AuditError> {
    for warning in tally.warnings.texts() {
        output::to_stderr(&format!("warning: {}\n", on_one_line(warning)));
    }
    for (outcome, _, name) in Outcome::NAMES {
        let count = tally.count(outcome);
        if outcome != Outcome::Missing && count > 0 {
            let messages = counted(count, "message");
            output::to_stderr(&format!("leaving out {messages}: {name}\n"));
        }
    }
    let (mut writable, mut refused) = (RoaringTreemap::new(), 0);
    let mut messages = auditor.stream.read("preview", &tally.missing);
    while let Some(message) = messages.next().await? {
        let (sequence, time) = (message.sequence, message.stored_at.rfc3339());
        let envelope = auditor.expectations.envelope(message);
        let mut line = format!("{sequence:>10}  {time}  {}", envelope.subject);
        let of_its_kind = match refusal(auditor, envelope, gate) {
            Some(cause) => {
                line.push_str(&format!("  cannot be written: {cause}"));
                refused += 1;
                refused
            }
            None => {
                writable.insert(sequence);
                writable.len()
            }
        };
        if of_its_kind <= PREVIEW_LINES {
            messages.suspend(|| output::to_stderr(&format!("{}\n", on_one_line(&line))));
        }
    }
    drop(messages);
    for (count, what) in [(writable.len(), "can"), (refused, "cannot")] {
        if count > PREVIEW_LINES {
            let more = count - PREVIEW_LINES;
            output::to_stderr(&format!("and {more} more that {what} be written\n"));
        }
    }
    Ok(writable)
}

/// Why today's pipeline would not store the message.
fn refusal(auditor: &Auditor<'_>, envelope: Envelope, gate: &Gate) -> Option<String> {
    if envelope.headers.raw_block().is_some() {
        return Some("its headers are malformed".to_owned());
    }
    match replayed(envelope).screen(gate) {
        Screened::Admitted(admitted) => {
            let sink = auditor.settings.sink.chosen();
            let refusal = sink.refuses(admitted.envelope())?;
            Some(format!("{}: {}", refusal.reason, refusal.detail))
        }
        Screened::Skipped(_) => Some("the transform skips it".to_owned()),
        Screened::Rejected(rejected) => Some(cause_of(&rejected)),
    }
}

fn cause_of(rejected: &Rejected) -> String {
    let rejection = rejected.rejection();
    format!("{}: {}", rejection.reason, rejection.detail)
}

async fn open(auditor: &Auditor<'_>) -> Result<Arc<dyn Sink>, AuditError> {
    let (source, settings) = (auditor.source, auditor.settings.sink.chosen());
    let opened = timeout(OPEN_TIMEOUT, settings.open_for_repair(source)).await;
    let timed_out = |_| {
        Err(OpenError::Down(format!(
            "the sink did not open within {OPEN_TIMEOUT:?}"
        )))
    };
    let sink = opened
        .unwrap_or_else(timed_out)
        .map_err(|error| match error {
            OpenError::Locked(cause) => AuditError::NotRepaired(format!(
                "{cause}; stop the daemon, run the repair, then start it again"
            )),
            OpenError::Down(cause) => ReadBackError::Unavailable(cause).into(),
            OpenError::Refused(cause) => ReadBackError::Refused(chain(&*cause)).into(),
        })?;
    let snapshot = &auditor.snapshot;
    auditor
        .connection
        .describe_stream(&*sink, &snapshot.stream, Some(&snapshot.durable))
        .await;
    Ok(sink)
}

/// Writes those of the confirmed messages that are still missing. Returns their number.
async fn write_missing(
    auditor: &mut Auditor<'_>,
    confirmed: &RoaringTreemap,
    gate: Arc<Gate>,
    sink: &Arc<dyn Sink>,
) -> Result<u64, AuditError> {
    // Another repair or a redrive may have run while the operator was asked, and the sink would
    // not notice.
    let missing = auditor.audit(confirmed).await?.missing;
    // The parts of the runner count what they do. A command serves no metrics.
    let metrics = Metrics::new().map_err(|error| AuditError::NotRepaired(chain(&error)))?;
    let ports = Ports {
        gate,
        sink: Arc::clone(sink),
        clock: Arc::new(SystemClock),
        spans: None,
    };
    let rate_limit = auditor.settings.delivery.rate_limit;
    let mut replay = Replay::new(ports, rate_limit, &Arc::new(metrics));
    let (mut written, mut is_empty) = (0, true);
    let mut messages = auditor.stream.read("writing", &missing);
    loop {
        let envelope = messages.next().await?;
        let envelope = envelope.map(|message| auditor.expectations.envelope(message));
        let has_room = envelope
            .as_ref()
            .is_some_and(|next| replay.has_room_for(next));
        if !has_room && !is_empty {
            let flushed = replay.flush().await;
            is_empty = true;
            written += u64::try_from(flushed.stored.len()).unwrap_or_default();
            messages.suspend(|| flushed.refused.iter().for_each(report_rejection));
            if let Some(error) = flushed.error {
                return Err(AuditError::NotRepaired(format!(
                    "stopped after {}: {error}; the command can be repeated",
                    counted(written, "message")
                )));
            }
        }
        let Some(envelope) = envelope else {
            return Ok(written);
        };
        match replay.add_missing(replayed(envelope)).await {
            Added::Batched => is_empty = false,
            Added::Rejected(rejected) => messages.suspend(|| report_rejection(&rejected)),
            Added::AlreadyStored | Added::Skipped => {}
        }
    }
}

fn report_rejection(rejected: &Rejected) {
    let (sequence, cause) = (rejected.identity().sequence, cause_of(rejected));
    let cause = on_one_line(&cause);
    output::to_stderr(&format!("message {sequence} was not written: {cause}\n"));
}
