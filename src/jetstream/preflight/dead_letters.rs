//! The dead-letter stream. It must confirm dead letters and keep them, and the daemon must not pull them again.

use std::time::Duration;

use jetsink_base::subject::SubjectPattern;
use jetsink_base::text::shell_word;
use jetsink_diagnostics::{Code, Finding};

use super::eviction::mend_command;
use super::facts::{Facts, FetchResult, NEARLY_FULL_PERCENT, percent};
use super::only_copy;
use super::plan::{Plan, overlaps, time};
use crate::api::{ConsumerConfig, StreamConfig, StreamInfo, limit};

/// The time that a restart can take.
const RESTART_TIME: Duration = Duration::from_secs(30);

/// What the dead-letter stream must fit.
#[derive(Clone, Copy, Debug)]
pub struct LettersStream<'a> {
    /// Matches every subject of the dead letters.
    pub pattern: &'a str,
    /// All subjects of the dead letters.
    pub subjects: &'a [String],
    /// The source stream.
    pub source: &'a str,
    /// The replicas of the source stream; 0 where they are not known.
    pub source_replicas: usize,
    /// Whether the source stream is on disk, and deletes a message once it has its dead letter.
    pub moves_from_disk: bool,
    /// Streams that the source stream takes messages from, each with the subject filter (empty for everything).
    pub fed_by: &'a [(String, String)],
    /// Subjects that the durable filters; none for all.
    pub filters: &'a [String],
    /// The longest ack wait of the durable. jetsink can publish the same dead letter again after this time.
    pub ack_wait: Duration,
    /// The `max_payload` of the server.
    pub max_payload: usize,
}

/// Findings about this stream.
#[must_use]
pub fn judge_dead_letter_stream(letters: &LettersStream<'_>, stream: &StreamInfo) -> Vec<Finding> {
    let config = &stream.config;
    let refused = loses_messages(config)
        .or_else(|| check_subjects(letters, config))
        .or_else(|| check_cycle(letters, config))
        .or_else(|| check_only_copy(letters, config));
    if let Some((seen, remedy)) = refused {
        return vec![Finding::refusal(
            Code::DeadLetterStreamRefused,
            seen,
            remedy,
        )];
    }
    let mut findings = Vec::new();
    check_discard_policy(config, &mut findings);
    findings.extend(check_persistence(config));
    findings.extend(check_replicas(letters, config));
    check_size_and_duplicate_window(letters, config, &mut findings);
    check_usage(stream, &mut findings);
    findings
}

/// Why a stream does not keep messages that are published to it, and what to do.
#[must_use]
pub fn loses_messages(config: &StreamConfig) -> Option<(String, String)> {
    let fault = if config.no_ack {
        "has no_ack: it never confirms a publish"
    } else if config.sealed {
        "is sealed: it accepts no message"
    } else if config.retention == "interest" {
        "has interest retention: it confirms messages and keeps none without a consumer"
    } else if config.mirror.is_some() {
        "is a mirror: nothing can be published to it"
    } else {
        return None;
    };
    Some((
        format!("stream {} {fault}", config.name),
        "use a writable stream with limits retention and without no_ack".into(),
    ))
}

fn check_subjects(letters: &LettersStream<'_>, config: &StreamConfig) -> Option<(String, String)> {
    let patterns: Vec<_> = config
        .subjects
        .iter()
        .filter_map(|subject| SubjectPattern::parse(subject).ok())
        .collect();
    let lost = letters
        .subjects
        .iter()
        .find(|subject| !patterns.iter().any(|pattern| pattern.matches(subject)))?;
    Some((
        format!(
            "stream {} does not capture {lost}, to which dead letters may go",
            config.name
        ),
        format!("add {} to the stream's subjects", letters.pattern),
    ))
}

fn check_cycle(letters: &LettersStream<'_>, config: &StreamConfig) -> Option<(String, String)> {
    let LettersStream {
        pattern,
        source,
        filters,
        fed_by,
        ..
    } = letters;
    let matches = |filter: &String| overlaps(filter, pattern);
    if !filters.is_empty() && !filters.iter().any(matches) {
        return None;
    }
    let name = &config.name;
    let seen = if name == source {
        format!("subject {pattern} is delivered by the durable itself")
    } else if fed_by
        .iter()
        .any(|(fed, subjects)| fed == name && (subjects.is_empty() || matches(subjects)))
    {
        format!("stream {source} takes messages from {name}, and the durable delivers them")
    } else {
        return None;
    };
    let remedy = "use a subject and a stream that the durable does not read".to_owned();
    Some((
        format!("{seen}: the durable would receive its own dead letters again and again"),
        remedy,
    ))
}

fn check_only_copy(letters: &LettersStream<'_>, config: &StreamConfig) -> Option<(String, String)> {
    let is_lost_at_restart = config.storage == "memory" && config.num_replicas <= 1;
    (letters.moves_from_disk && is_lost_at_restart).then(|| {
        let seen = format!(
            "dead-letter stream {} is in memory, and would have the only copy of a message that stream {} has on disk",
            config.name, letters.source
        );
        (seen, "use a dead-letter stream with file storage".to_owned())
    })
}

fn check_discard_policy(config: &StreamConfig, findings: &mut Vec<Finding>) {
    let name = &config.name;
    if config.evicts() {
        let seen = format!(
            "dead-letter stream {name} discards its oldest messages at a limit ({}), so rejected messages wait once it has \
             {NEARLY_FULL_PERCENT} % of that limit",
            limits(config)
        );
        let remedy = format!("run: {}", mend_command(config));
        findings.push(Finding::warning(Code::DeadLetterDiscarded, seen, remedy));
    }
    if config.retention == "workqueue" {
        let seen = format!(
            "dead-letter stream {name} is a work queue: a consumer that acknowledges a dead letter deletes it"
        );
        findings.push(Finding::warning(
            Code::DeadLetterWorkQueue,
            seen,
            "use limits retention",
        ));
    }
}

/// Why a stream can lose confirmed messages in a restart. Their originals are settled by then.
#[must_use]
pub fn may_forget(config: &StreamConfig) -> Option<&'static str> {
    if config.storage == "memory" {
        Some("keeps its messages in memory")
    } else if config.persist_mode == "async" {
        Some("confirms messages before they are written (persist_mode async)")
    } else {
        None
    }
}

fn check_persistence(config: &StreamConfig) -> Option<Finding> {
    let fault = may_forget(config)?;
    let name = &config.name;
    let seen = format!(
        "dead-letter stream {name} {fault}: a crash of its server can lose dead letters whose originals are settled"
    );
    Some(Finding::warning(
        Code::DeadLetterVolatile,
        seen,
        "use file storage, with the default persist_mode",
    ))
}

/// Fewer replicas than the source stream. The original is deleted after the dead letter is confirmed.
fn check_replicas(letters: &LettersStream<'_>, config: &StreamConfig) -> Option<Finding> {
    let (replicas, wanted) = (config.num_replicas.max(1), letters.source_replicas);
    (replicas < wanted).then(|| {
        let (name, source) = (&config.name, letters.source);
        let seen = format!(
            "dead-letter stream {name} has {replicas} of the {wanted} replicas of stream {source}: a lost disk can lose dead letters \
             whose originals are settled"
        );
        Finding::warning(Code::DeadLetterReplicas, seen, format!("give it {wanted} replicas"))
    })
}

fn check_size_and_duplicate_window(
    letters: &LettersStream<'_>,
    config: &StreamConfig,
    findings: &mut Vec<Finding>,
) {
    let StreamConfig {
        name,
        max_msg_size: maximum,
        ..
    } = config;
    let max_payload = letters.max_payload;
    if usize::try_from(*maximum).is_ok_and(|limit| limit > 0 && limit < max_payload) {
        let seen = format!(
            "max_msg_size of dead-letter stream {name} is {maximum} bytes, below the server's max_payload {max_payload}: a larger \
             dead letter is split into several messages or loses its payload"
        );
        let remedy = "raise its max_msg_size to max_payload";
        findings.push(Finding::warning(Code::DeadLetterTooLarge, seen, remedy));
    }
    let window = Duration::from_nanos(config.duplicate_window);
    let wanted = 2 * letters.ack_wait + RESTART_TIME;
    if window < wanted {
        let seen = format!(
            "the duplicate window of dead-letter stream {name} is {window:?}; with less than {wanted:?} (twice the ack wait, \
             plus time for a restart), a crash can store a dead letter twice"
        );
        let remedy = format!("raise its duplicate window to {wanted:?} or more");
        findings.push(Finding::warning(
            Code::DeadLetterDuplicateWindow,
            seen,
            remedy,
        ));
    }
}

/// The limits of a stream, in words.
#[must_use]
pub fn limits(config: &StreamConfig) -> String {
    let mut limits = vec![format!(
        "discard {}",
        if config.discard == "new" {
            "new"
        } else {
            "old"
        }
    )];
    let mut add =
        |name: &str, value: i64| limits.extend(limit(value).map(|value| format!("{name} {value}")));
    add("max_msgs", config.max_msgs);
    add("max_bytes", config.max_bytes);
    add("max_msgs_per_subject", config.max_msgs_per_subject);
    add("max_msg_size", config.max_msg_size);
    limits.extend((config.max_age > 0).then(|| format!("max_age {}", time(config.max_age))));
    limits.push(format!(
        "duplicate window {}",
        time(config.duplicate_window)
    ));
    limits.join(", ")
}

/// Whether the daemon can read the advisories. They tell it which messages exceeded `max_deliver`.
pub(super) fn advisories(plan: &Plan, facts: &Facts, findings: &mut Vec<Finding>) {
    let letters = plan.dead_letters.as_ref();
    let Some((stream, durable)) = letters.and_then(|letters| letters.advisories.as_ref()) else {
        return;
    };
    let does_not_capture = |capturing: &Vec<String>| stream != "*" && !capturing.contains(stream);
    let fault = if facts.advisory_streams.found().is_some_and(does_not_capture) {
        let source_durable = &plan.durable;
        format!(
            "stream {stream} does not exist, or does not capture the advisories of durable {source_durable}"
        )
    } else if facts.advisory_durable == FetchResult::Missing && !plan.may_create {
        format!("stream {stream} captures the advisories, but its durable {durable} does not exist")
    } else {
        return;
    };
    let seen = format!(
        "advisories cannot be read, so messages that exceed max_deliver get no dead letter: {fault}"
    );
    let remedy = "create the stream and the durable: run jetsink dlq init with the same -c";
    findings.push(Finding::warning(Code::AdvisoriesUnread, seen, remedy));
}

/// All findings about dead letters.
pub(super) fn assess(plan: &Plan, facts: &Facts, findings: &mut Vec<Finding>) {
    let Some(letters) = &plan.dead_letters else {
        findings.push(Finding::info(
            Code::DeadLetterNotConfigured,
            "dead_letter.subject is not set: a rejected message stays on the stream, and the daemon then reports that it is not \
             ready",
        ));
        return;
    };
    let keeps = only_copy::keeps_settled(facts);
    findings.extend(
        keeps
            .into_iter()
            .flat_map(|keeps| only_copy::assess(&plan.stream, keeps, letters.left_out)),
    );
    match &facts.dead_letters.capturing {
        FetchResult::Found(streams) if streams.is_empty() => {
            findings.push(missing(letters.stream.as_deref(), &letters.pattern));
            return;
        }
        FetchResult::Found(streams) => {
            if let Some(elsewhere) =
                captured_elsewhere(letters.stream.as_deref(), &letters.pattern, streams)
            {
                findings.push(elsewhere);
                return;
            }
        }
        FetchResult::Missing | FetchResult::Unseen(_) | FetchResult::NotAsked => {}
    }
    match &facts.dead_letters.stream {
        FetchResult::Found(stream) => {
            let source = facts.stream.found().map(|stream| &stream.config);
            let durable = facts.configuration();
            let filters = durable.map_or_else(|| plan.filters.clone(), ConsumerConfig::filters);
            let view = LettersStream {
                pattern: &letters.pattern,
                subjects: &letters.subjects,
                source: &plan.stream,
                source_replicas: source.map_or(0, |source| source.num_replicas),
                moves_from_disk: !plan.watches
                    && source.is_some_and(StreamConfig::deletes_settled_from_disk),
                fed_by: &source.map(StreamConfig::fed_by).unwrap_or_default(),
                filters: &filters,
                ack_wait: durable.map_or(Duration::ZERO, |durable| {
                    durable.letter_repeats_after(plan.watches)
                }),
                max_payload: facts.server.max_payload,
            };
            findings.extend(judge_dead_letter_stream(&view, stream));
            let (pattern, name, limits) = (
                &letters.pattern,
                &stream.config.name,
                limits(&stream.config),
            );
            let stored = stream.state.messages;
            let seen =
                format!("dead letters go to {pattern} in stream {name}: {limits}, {stored} stored");
            findings.push(Finding::info(Code::DeadLetterStream, seen));
        }
        FetchResult::Missing => findings.push(missing(letters.stream.as_deref(), &letters.pattern)),
        FetchResult::Unseen(why) => {
            let seen = format!("the dead-letter stream cannot be read: {why}");
            let remedy = if letters.stream.is_some() {
                "grant what jetsink permissions prints"
            } else {
                "grant what jetsink permissions prints, and set dead_letter.stream to the stream's name"
            };
            findings.push(Finding::warning(Code::NotSeen, seen, remedy));
        }
        FetchResult::NotAsked => {}
    }
}

/// The command that changes a limit of a stream, such as `max_bytes`.
pub fn resize_command(stream: &str, limit: &str, value: u64) -> String {
    format!(
        "nats stream edit {} --{} {value}",
        shell_word(stream),
        limit.replace('_', "-")
    )
}

/// The command that doubles the limit which the stream is closest to. Old servers delete messages
/// if a limit falls below the stored amount, so the new limit is above that too.
pub fn enlarge_command(stream: &StreamInfo) -> Option<String> {
    let (what, limit, stored) = stream
        .fills()
        .into_iter()
        .filter_map(|(what, limit, stored)| Some((what, limit?, stored)))
        .max_by_key(|(_, limit, stored)| percent(*stored, *limit))?;
    Some(resize_command(
        &stream.config.name,
        what,
        doubled(limit, stored),
    ))
}

fn doubled(limit: u64, stored: u64) -> u64 {
    limit.max(stored).saturating_mul(2)
}

fn check_usage(stream: &StreamInfo, findings: &mut Vec<Finding>) {
    let StreamConfig { name, discard, .. } = &stream.config;
    for (what, limit, stored) in stream.fills() {
        let Some(limit) = limit else { continue };
        let filled = percent(stored, limit);
        if filled >= NEARLY_FULL_PERCENT {
            let seen = format!(
                "dead-letter stream {name} is {filled} % full: {stored} of {what} {limit}, discard {discard}"
            );
            let remedy = format!(
                "redrive or discard dead letters (jetsink dlq), or raise the limit: {}",
                resize_command(name, what, doubled(limit, stored))
            );
            findings.push(Finding::warning(Code::DeadLetterNearlyFull, seen, remedy));
        }
    }
}

/// The finding where another stream than the expected one captures the subject.
#[must_use]
pub fn captured_elsewhere(
    expected: Option<&str>,
    pattern: &str,
    capturing: &[String],
) -> Option<Finding> {
    let expected = expected.filter(|expected| !capturing.iter().any(|name| name == expected))?;
    let streams = capturing.join(", ");
    let seen =
        format!("dead_letter.stream is {expected}, but subject {pattern} is captured by {streams}");
    Some(Finding::refusal(
        Code::DeadLetterStreamRefused,
        seen,
        "set dead_letter.stream to the stream that captures the subject",
    ))
}

/// The finding where no stream captures the subject.
#[must_use]
pub fn missing(expected: Option<&str>, pattern: &str) -> Finding {
    let seen = match expected {
        Some(stream) => format!(
            "no stream captures dead_letter.subject {pattern}, although dead_letter.stream names {stream}"
        ),
        None => format!("no stream captures dead_letter.subject {pattern}"),
    };
    // Only `dlq init` knows the subjects of the other pipelines that share the stream.
    let remedy = "correct the name or the subject, or create the stream: run jetsink dlq init \
        with the same -c, or add --dlq-init to jetsink run";
    Finding::refusal(Code::DeadLetterStreamMissing, seen, remedy)
}
