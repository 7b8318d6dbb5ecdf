//! Checks the *target*, the stream that a restore publishes to. It must have room, and must not
//! lead back to the *source*, the stream that was archived, whose consumers would get the messages
//! twice.

use std::collections::BTreeSet;
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_base::subject::SubjectPattern;
use jetsink_base::text::{counted, shell_word};
use jetsink_jetstream::api::{ConsumerInfo, StreamInfo, limit};
use jetsink_jetstream::preflight::FetchResult;
use jetsink_message::envelope::bucket_of;
use jetsink_nats::{ApiError, Connection, FactsReader, NatsError, stream_configuration};
use rustc_hash::FxHashSet;

use super::contents::SelectedMessages;
use super::{RestoreError, RestoreObstacle, RestoreSummary};

/// The most streams that are searched for a way from the target to the source.
const MAX_FEEDING_STREAMS: usize = 256;
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn read(connection: &Connection, name: &str) -> Result<StreamInfo, RestoreError> {
    match connection.stream(name).await {
        Err(ApiError::StreamNotFound) => {
            let text = format!(
                "stream {name} does not exist; correct the name, or create it for the subjects of \
                 the restored messages: nats stream add {}",
                shell_word(name)
            );
            Err(NatsError::Missing(text).into())
        }
        found => Ok(found?),
    }
}

/// Whether the target is the stream that stored the archived messages. A stream of the same name is
/// a different stream if it was created after them. Servers can move the creation time forward, so
/// only a stream that still has its first message can prove that.
pub(super) fn is_source(target: &StreamInfo, summary: &RestoreSummary) -> bool {
    let is_younger =
        target.state.first_seq <= 1 && target.exists_since() > summary.last.stored_at.0;
    target.config.name == summary.stream && !is_younger
}

/// Refuses a target whose messages reach the source stream: by `sources`, `mirror` or `republish`.
/// Returns a warning if a stream on the way cannot be read.
pub(super) async fn refuse_feeding(
    connection: &Connection,
    target: &str,
    source: &str,
) -> Result<Option<String>, RestoreError> {
    if target == source {
        return Ok(None);
    }
    let feeds = || RestoreObstacle::TargetFeedsSource {
        target: target.to_owned(),
        origin: source.to_owned(),
    };
    let config = stream_configuration(connection, target).await?;
    let republished = config
        .as_ref()
        .and_then(|config| republished_subjects(config.pointer("/republish/dest")?.as_str()?));
    let is_republished = |subject: &String| {
        let captured = SubjectPattern::parse(subject).ok();
        let both = captured.as_ref().zip(republished.as_ref());
        both.is_some_and(|(captured, republished)| captured.overlaps(republished))
    };
    let mut warning = None;
    let mut visited = BTreeSet::new();
    // Walk from the source through all streams that feed it, looking for the target.
    let mut pending = vec![source.to_owned()];
    while let Some(name) = pending.pop() {
        if name == target {
            return Err(feeds().into());
        }
        if visited.len() >= MAX_FEEDING_STREAMS || !visited.insert(name.clone()) {
            continue;
        }
        match connection.stream(&name).await {
            Ok(stream) if stream.config.subjects.iter().any(is_republished) => {
                return Err(feeds().into());
            }
            Ok(stream) => pending.extend(stream.config.fed_by().into_iter().map(|(name, _)| name)),
            Err(ApiError::StreamNotFound) => {}
            Err(error) => {
                warning = Some(format!(
                    "jetsink cannot verify that stream {target} does not feed stream {name}: {error}"
                ));
            }
        }
    }
    Ok(warning)
}

/// A pattern for all subjects that the destination of a `republish` can give.
fn republished_subjects(destination: &str) -> Option<SubjectPattern> {
    let mut tokens = Vec::new();
    for token in destination.split('.') {
        let is_wildcard_number = token
            .strip_prefix('$')
            .is_some_and(|number| number.parse::<u32>().is_ok());
        if token.starts_with("{{") {
            // A function can give several tokens.
            tokens.push(">");
            break;
        }
        tokens.push(if is_wildcard_number { "*" } else { token });
    }
    SubjectPattern::parse(&tokens.join(".")).ok()
}

/// Fails if the target's limits would make it reject some of the messages. Returns a warning if it
/// would remove older messages instead.
pub(super) fn check_room(
    target: &StreamInfo,
    messages: u64,
    bytes: u64,
) -> Result<Option<String>, RestoreObstacle> {
    let config = &target.config;
    let mut fills = target.fills().into_iter().zip([messages, bytes]);
    let exceeded = fills.find_map(|((name, limit, stored), added)| {
        let limit = limit.filter(|limit| stored.saturating_add(added) > *limit)?;
        Some(format!("{name} {limit}"))
    });
    let cause = match exceeded {
        // Later values of a key replace earlier ones, so the sum of all says little.
        Some(limit)
            if config.discard == "new"
                && config.max_msgs_per_subject > 0
                && !config.discard_new_per_subject =>
        {
            format!(
                "refuses messages if their latest values exceed {limit}, and removes older ones"
            )
        }
        Some(limit) if config.discard == "new" => {
            return Err(RestoreObstacle::TargetTooSmall {
                target: config.name.clone(),
                limit,
            });
        }
        Some(limit) => format!("will remove its oldest messages ({limit})"),
        None if config.is_work_queue() => "removes the messages that are consumed".to_owned(),
        None if limit(config.max_msgs_per_subject).is_some() => {
            "removes older messages of a subject (max_msgs_per_subject)".to_owned()
        }
        None => return Ok(None),
    };
    Ok(Some(format!(
        "stream {} {cause}; once it has removed one, an interrupted restore cannot continue",
        config.name
    )))
}

/// Returns warnings about deleted or expired messages that the restore brings back. An archive does
/// not record that the stream removed a message.
pub(super) fn revival_warnings(
    target: &StreamInfo,
    contents: &SelectedMessages,
    now: Timestamp,
) -> Vec<String> {
    let (config, summary) = (&target.config, &contents.summary);
    let mut warnings = Vec::new();
    if bucket_of(&config.name).is_some() {
        warnings.push(
            "expired keys and the history of purged keys are restored too; a key stays deleted \
             only if the archive has its delete"
                .to_owned(),
        );
    } else if config.name == summary.stream {
        warnings.push("messages that were deleted, purged or consumed return too".to_owned());
    }
    if contents.with_ttl > 0 {
        warnings.push(format!(
            "the time to live of {} is not restored: they return even if they had \
             expired, and no longer expire",
            counted(contents.with_ttl, "message")
        ));
    }
    let oldest_kept = Timestamp(now.0.saturating_sub_unsigned(config.max_age));
    if config.max_age > 0 && summary.first.stored_at < oldest_kept {
        warnings.push(format!(
            "messages older than the max_age of stream {} are restored too, and their age starts \
             again at zero; --since {} leaves them out",
            config.name,
            oldest_kept.rfc3339()
        ));
    }
    warnings
}

/// Returns the target's consumers that would get restored messages, or `None` if they
/// cannot be listed. If the `subjects` are unknown, every consumer counts.
pub(super) async fn receiving_consumers(
    connection: &Connection,
    target: &StreamInfo,
    subjects: Option<&FxHashSet<String>>,
) -> Option<Vec<ConsumerInfo>> {
    if target.state.consumer_count == 0 {
        return Some(Vec::new());
    }
    let reader = FactsReader::new(connection, LIST_TIMEOUT);
    let FetchResult::Found(consumers) = reader.consumers(&target.config.name).await else {
        return None;
    };
    // A subject transform changes the subjects before consumers filter them, so they are unknown.
    let subjects = if target.config.subject_transform.is_none() {
        subjects
    } else {
        None
    };
    let gets_some = |consumer: &ConsumerInfo| {
        subjects.is_none_or(|all| all.iter().any(|subject| consumer.config.delivers(subject)))
    };
    let consumers = consumers.into_iter().filter(gets_some);
    // An interrupted restore leaves its reader behind for a short time.
    let others = consumers.filter(|consumer| !consumer.name.starts_with("jetsink_read_"));
    Some(others.collect())
}

/// Fails if a durable would get some of the `missing` messages. In a stream that replaces the archived
/// one, such a durable can have had their originals.
pub(super) fn refuse_durables(
    target: &StreamInfo,
    consumers: Option<&[ConsumerInfo]>,
    missing: u64,
) -> Result<(), RestoreObstacle> {
    let last_restored = target.state.last_seq.saturating_add(missing);
    let receives = |consumer: &&ConsumerInfo| {
        !consumer.config.durable_name.is_empty() && consumer.delivered.stream_seq < last_restored
    };
    let who = match consumers.map(|consumers| consumers.iter().find(receives)) {
        Some(None) => return Ok(()),
        Some(Some(durable)) => format!("durable {}", durable.name),
        None => "consumers that cannot be listed".to_owned(),
    };
    let target = target.config.name.clone();
    Err(RestoreObstacle::WouldRepeat { target, who })
}

#[cfg(test)]
mod tests {
    use jetsink_jetstream::api::StreamConfig;

    use super::*;

    #[test]
    fn a_republish_can_reach_the_subjects_of_its_destination() {
        for (destination, pattern) in [
            ("orders.>", "orders.>"),
            ("orders.$1.new", "orders.*.new"),
            ("$KV.a.{{ split(1, -) }}.b", "$KV.a.>"),
        ] {
            assert_eq!(republished_subjects(destination).unwrap().as_str(), pattern);
        }
    }

    #[test]
    fn a_small_target_is_refused_if_it_would_reject_messages() {
        let target = |discard: &str| StreamInfo {
            config: StreamConfig {
                max_msgs: 10,
                discard: discard.to_owned(),
                ..StreamConfig::default()
            },
            ..StreamInfo::default()
        };
        assert_eq!(check_room(&target("new"), 10, 0), Ok(None));
        assert!(check_room(&target("new"), 11, 0).is_err());
        let warning = check_room(&target("old"), 11, 0).unwrap().unwrap();
        assert!(warning.contains("max_msgs 10"), "{warning}");
    }
}
