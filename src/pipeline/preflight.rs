//! Checks the server when a pipeline binds its durable.
//!
//! A `Plan` describes what the configuration needs, a `FactsReader` fetches the server's state, and
//! `inspect` compares the two. Its findings are logged, and a refusal fails the bind.

use std::time::Duration;

use jetsink_config::Settings;
use jetsink_delivery::Order;
use jetsink_diagnostics::{Code, Finding, Level};
use jetsink_jetstream::preflight::{
    DestinationHistory, Facts, FetchResult, LeftOut, LetterPlan, Plan, assess_skips, inspect,
    judge_left_out,
};
use jetsink_nats::{
    AckPolicy, BindMode, BoundConsumer, Connection, FactsReader, NatsError, PublisherSettings,
    advisory_durable,
};
use jetsink_runner::{ack_pending_for_large_batches, wanted_waiting_room};
use jetsink_sinks_contract::DestinationCheck;
use jetsink_stages::Gate;
use jetsink_stages::authenticity::{Authenticity, SignedField};
use tracing::{debug, error, info, warn};

use super::comparison::Comparison;
use super::loops::review_loops;
use super::open_sink::sink_of;

/// Timeout of one request at the start. The server does not respond to a request that is not
/// permitted.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// `max_ack_pending` of a new durable if the file does not set it: room for the batches, and for
/// parked and waiting messages. It gives way to the limits of server, account and stream.
pub fn wanted_ack_pending(settings: &Settings) -> usize {
    let delivery = &settings.delivery;
    let in_flight = delivery.ordinary_messages();
    // The runner gives parked messages half of the limit at the most.
    let with_parked = delivery
        .max_parked
        .map_or(0, |parked| parked.saturating_add(parked.max(in_flight)));
    if settings.consumer.priority_group.is_some() && delivery.order != Order::Any {
        // No more than one daemon has in memory, so that it can sort all unsettled messages.
        let parked = delivery.max_parked.unwrap_or(in_flight / 4).max(1);
        return in_flight.saturating_add(parked).max(with_parked);
    }
    let working = in_flight.saturating_mul(4).div_ceil(3).max(with_parked);
    if delivery.strict || settings.consumer.ack_policy == AckPolicy::All {
        return working.max(1000);
    }
    let for_large_batches = ack_pending_for_large_batches(delivery).unwrap_or(0);
    working
        .saturating_add(wanted_waiting_room(delivery))
        .max(for_large_batches)
}

/// What jetsink is going to do with this configuration.
pub fn plan(settings: &Settings) -> Plan {
    let Settings {
        consumer,
        delivery,
        connection,
        ..
    } = settings;
    let in_flight = delivery.ordinary_messages();
    let letters = settings.dead_letter.as_ref().map(|letters| LetterPlan {
        pattern: letters
            .pattern(&consumer.stream, &consumer.durable)
            .map_or_else(
                |_| letters.subject.clone(),
                |pattern| pattern.as_str().to_owned(),
            ),
        subjects: letters.all(&consumer.stream, &consumer.durable),
        stream: letters.stream.clone(),
        advisories: Some((
            letters
                .advisories
                .stream
                .clone()
                .unwrap_or_else(|| "*".into()),
            advisory_durable(&consumer.stream, &consumer.durable),
        )),
        left_out: left_out(letters, &settings.gate.authenticity),
    });
    Plan {
        stream: consumer.stream.clone(),
        durable: consumer.durable.clone(),
        partition: consumer.partition,
        partitions: consumer.partitions.count,
        verifies_subjects: verifies_subjects(&settings.gate.authenticity),
        may_create: consumer.may_create(),
        watches: consumer.watches(),
        resets: consumer.ack_policy == AckPolicy::All,
        unpins: consumer.priority_group.is_some(),
        first_run_only: consumer.mode == BindMode::CreateForFirstRun
            && consumer.deliver_policy.is_none(),
        defaulted: settings.defaulted,
        past: DestinationHistory::Unknown,
        new_destinations: Vec::new(),
        sink_memory: None,
        sink_subjects: sink_of(settings)
            .facts(&settings.consumer.stream, &settings.consumer.durable)
            .own_subjects()
            .to_vec(),
        filters: consumer.filter_subjects.clone(),
        wanted_ack_pending: wanted_ack_pending(settings),
        in_hand: in_flight,
        // `runner/limits.rs` computes this share too: both must agree.
        max_parked: delivery.max_parked.unwrap_or(in_flight / 4).max(1),
        batch_size: delivery.ordinary_batch_size(),
        batch_bytes: delivery.batch_bytes,
        batches: delivery.max_in_flight_batches,
        pull_messages: (in_flight / 2).max(1),
        expires: consumer.expires,
        in_progress: delivery.in_progress,
        write_timeout: delivery.write_timeout,
        longest_retry: delivery.retry.max,
        linger: delivery.linger,
        max_attempts: u64::from(delivery.max_attempts),
        crash_limit: delivery.crash_limit,
        dead_letters: letters,
        skips: settings.gate.transform.needs_kept_source(),
        takes_markers: settings.sink_facts().deletes.takes_markers,
        api: connection.api.prefix(),
        inbox: connection
            .inbox_prefix
            .clone()
            .unwrap_or_else(|| "_INBOX".into()),
    }
}

fn verifies_subjects(authenticity: &Authenticity) -> bool {
    let Authenticity::Required(required) = authenticity else {
        return false;
    };
    let mut signatures = required
        .rules
        .iter()
        .filter_map(|rule| rule.signature.as_ref());
    signatures.any(|signature| signature.signed_fields.contains(&SignedField::Subject))
}

/// The parts of a message that its dead letter omits.
fn left_out(letters: &PublisherSettings, authenticity: &Authenticity) -> LeftOut {
    let record = &letters.record;
    let signature = match authenticity {
        Authenticity::Required(required) => Some(&required.headers.signature),
        Authenticity::NotRequired => None,
    };
    LeftOut {
        body: !record.include_payload && !record.allow_body_loss,
        headers: !record.include_headers,
        signature: signature.is_some_and(|name| record.redact_headers.covers(name)),
    }
}

/// Checks the server before the durable is created or changed. If jetsink could not run afterwards,
/// it must not leave a durable that keeps messages. What the server would refuse is reported with
/// its remedy.
///
/// # Errors
/// Something was found on which the pipeline must not run.
pub(super) async fn check_before_binding(
    connection: &Connection,
    settings: &Settings,
    past: &DestinationHistory,
) -> Result<(), NatsError> {
    if settings.consumer.watches() {
        // Check the streams for advisories and dead letters now. Without them, nothing would record
        // failures while the watcher waits for its durable.
        let plan = plan(settings);
        let reader = FactsReader::new(connection, REQUEST_TIMEOUT);
        let facts = Box::pin(reader.read(&settings.consumer, &plan, Vec::new())).await;
        return fail_on_refusal(&inspect(&plan, &facts));
    }
    if !settings.consumer.may_create() {
        return Ok(());
    }
    let plan = Plan {
        past: past.clone(),
        ..plan(settings)
    };
    let reader = FactsReader::new(connection, REQUEST_TIMEOUT);
    let needs_create_or_update = async || {
        let facts = Box::pin(reader.read_durable(&settings.consumer, &plan)).await;
        facts.wanted.is_some() || facts.cannot_make.is_some()
    };
    // The full read has the dry run of a missing durable, so one request is enough here.
    let is_due = match reader.consumer(&plan.stream, &plan.durable).await {
        FetchResult::Missing => true,
        FetchResult::Found(_) => settings.consumer.may_change() && needs_create_or_update().await,
        FetchResult::Unseen(_) | FetchResult::NotAsked => false,
    };
    if !is_due {
        return Ok(());
    }
    let facts = Box::pin(reader.read(&settings.consumer, &plan, Vec::new())).await;
    let mut findings = inspect(&plan, &facts);
    adapt_remedies(&mut findings, settings, &facts);
    // If another daemon created the durable while jetsink read the state of the server, the values
    // contradict each other.
    if let Err(refusal) = fail_on_refusal(&findings)
        && needs_create_or_update().await
    {
        return Err(refusal);
    }
    Ok(())
}

/// Checks the server, and logs the findings. jetsink logs infos and warnings once, at the start; a
/// refusal counts at every bind. `destination` is what the sink has seen at the start. The
/// publisher checks the dead-letter stream itself.
///
/// # Errors
/// Something was found on which the pipeline must not run.
pub(super) async fn check_bound(
    connection: &Connection,
    settings: &Settings,
    gate: &Gate,
    bound: &BoundConsumer,
    destination: Option<DestinationCheck>,
    comparison: &Comparison,
) -> Result<(), NatsError> {
    gate.note_replaced(bound.info.config.replaced_sequences());
    // The reach is the set of subjects that stream and durable let through to the rules.
    gate.note_reach(super::reach(
        settings,
        bound.stream.as_deref(),
        Some(&*bound.info),
    ));
    let mut plan = plan(settings);
    let letters = plan.dead_letters.take();
    // A reload can have changed the rules, so the gate is asked below.
    plan.skips = false;
    let reader = FactsReader::new(connection, REQUEST_TIMEOUT);
    let is_start = destination.is_some();
    let DestinationCheck {
        past,
        findings: destination_findings,
        remembers_for,
        copies,
        may_be_gateway,
        // The open sink has reported these itself.
        to_be_created: _,
        missing_tables: _,
        ..
    } = destination.unwrap_or_default();
    plan.past = past;
    plan.sink_memory = remembers_for;
    // After a lost connection only the durable is read, to resume quickly. The check for schedules,
    // which an acknowledgement would delete, needs all facts.
    let mut facts = if is_start
        || bound
            .stream
            .as_ref()
            .is_some_and(|stream| stream.config.removes_schedules())
    {
        Box::pin(reader.read(&settings.consumer, &plan, Vec::new())).await
    } else {
        Box::pin(reader.read_durable(&settings.consumer, &plan)).await
    };
    facts.created_now = bound.created_now;
    let mut findings = inspect(&plan, &facts);
    adapt_remedies(&mut findings, settings, &facts);
    findings.extend(destination_findings);
    let source = (bound.stream.as_deref(), Some(&*bound.info));
    let loops = review_loops(
        connection,
        settings,
        source,
        copies.as_ref(),
        may_be_gateway,
    );
    findings.extend(Box::pin(loops).await);
    // Uses the stream as it was at the bind: somebody has perhaps created it again since then.
    let keeps_settled = bound
        .stream
        .as_ref()
        .map(|stream| stream.config.keeps_what_is_settled());
    if gate.note_source(keeps_settled == Some(true)) {
        findings.extend(assess_skips(&plan.stream, keeps_settled));
    }
    if let Some(letters) = letters {
        findings.extend(judge_left_out(
            &plan.stream,
            keeps_settled,
            letters.left_out,
        ));
    }
    // The refusal is logged as the reason for the exit, and a person need not read it twice.
    let exit_reason = first_refusal(&findings).filter(|_| settings.logging.is_for_terminal());
    for finding in findings.iter().filter(|finding| {
        is_start && finding.code != Code::DeadLetterNotConfigured && Some(*finding) != exit_reason
    }) {
        if repeats_a_warning(finding, settings) {
            info!(code = finding.code.as_str(), "{}", finding.text());
        } else if !comparison.report_if_lasting(finding) {
            log(finding);
        }
    }
    fail_on_refusal(&findings)?;
    // An operator such as NACK can correct the durable at any time, so the pipeline waits.
    let unusable = findings
        .iter()
        .find(|finding| finding.code == Code::AckWaitUnusable);
    unusable.map_or(Ok(()), |finding| Err(NatsError::Changed(finding.text())))
}

/// For a pipeline of flags, lets each remedy that needs a file begin with the way to that file.
pub fn adapt_remedies(findings: &mut [Finding], settings: &Settings, facts: &Facts) {
    let Some(saving) = settings.location.saving_advice() else {
        return;
    };
    let limits = facts
        .stream
        .found()
        .map(|stream| &stream.config.consumer_limits);
    let is_imposed = limits.is_some_and(|limits| limits.inactive_threshold > 0);
    for finding in findings {
        if matches!(finding.code, Code::DurableDiffers | Code::DurableMissing)
            || (finding.code == Code::InactiveThreshold && !is_imposed)
        {
            finding.remedy = format!("{saving}\nthen {}", finding.remedy);
        }
    }
}

/// Whether the check of the configuration, or the reader of advisories, warns of the same thing.
fn repeats_a_warning(finding: &Finding, settings: &Settings) -> bool {
    let configured = settings
        .consumer
        .max_deliver
        .and_then(|limit| u64::try_from(limit).ok());
    let is_configured_too_low =
        configured.is_some_and(|limit| limit <= settings.delivery.crash_limit);
    (finding.code == Code::MaxDeliverTooSmall && is_configured_too_low)
        || (finding.code == Code::MaxDeliverUnwatched && settings.dead_letter.is_some())
}

fn first_refusal(findings: &[Finding]) -> Option<&Finding> {
    findings.iter().find(|finding| finding.ends_the_daemon())
}

/// The first finding that ends the pipeline. A missing stream or durable is an error of its own.
fn fail_on_refusal(findings: &[Finding]) -> Result<(), NatsError> {
    let Some(refusal) = first_refusal(findings) else {
        return Ok(());
    };
    let is_missing = matches!(
        refusal.code,
        Code::StreamMissing
            | Code::DurableMissing
            | Code::DeadLetterStreamMissing
            | Code::AdvisoriesUnread
    );
    Err(if is_missing {
        NatsError::Missing(refusal.text())
    } else {
        NatsError::Settings(refusal.text())
    })
}

fn log(finding: &Finding) {
    let code = finding.code.as_str();
    let text = finding.text();
    match finding.level {
        // Every start would repeat these, and `jetsink check --connect` shows them.
        Level::Info
            if matches!(
                finding.code,
                Code::StreamState | Code::DurableState | Code::OptionalSql
            ) =>
        {
            debug!(code, "{text}");
        }
        // As findings they are only for information, so that `check --connect` keeps its exit code.
        Level::Info if matches!(finding.code, Code::ParameterType) => {
            warn!(code, "{text}")
        }
        Level::Info => info!(code, "{text}"),
        Level::Warning => warn!(code, "{text}"),
        Level::Refusal => error!(code, "{text}"),
    }
}
