//! Whether the stream's subject transform fits the partitions and the signatures.

use jetsink_base::subject::without_partition;
use jetsink_base::text::counted;
use jetsink_diagnostics::{Code, Finding};

use super::facts::{Facts, FetchResult};
use super::plan::{Plan, covered, overlaps};
use crate::api::{StreamConfig, SubjectTransform, version};

/// The stored messages that belong to no partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outside {
    pub messages: u64,
    /// The subject of one of them.
    pub example: Option<String>,
    /// Whether all subjects of the stream were read.
    pub is_complete: bool,
}

pub(super) fn assess(plan: &Plan, facts: &Facts, findings: &mut Vec<Finding>) {
    let Some(stream) = facts.stream.found() else {
        return;
    };
    findings.extend(changed_signed_subject(plan, &stream.config));
    if let Some(count) = plan.partitions {
        findings.extend(wrong_transform(
            count,
            &stream.config,
            &facts.server.version,
        ));
        findings.extend(left_over(plan, count, facts));
    }
}

/// Durables of partitions that a lowered `count` has left with unsettled messages. The first
/// partition reports them.
fn left_over(plan: &Plan, count: u32, facts: &Facts) -> Option<Finding> {
    // The durable of partition N is named `<stem>-N`.
    let stem = plan.durable.strip_suffix("-0")?;
    let mut messages = 0;
    let mut partitions = Vec::new();
    for consumer in facts.consumers.found()? {
        if let Some((consumer_stem, suffix)) = consumer.name.rsplit_once('-')
            && let Ok(partition) = suffix.parse::<u32>()
            && let Some(filter) = consumer.config.filters().first()
            && consumer_stem == stem
            && filter.starts_with(&format!("{partition}."))
            && partition >= count
            && consumer.open() > 0
        {
            messages += consumer.open();
            partitions.push(partition);
        }
    }
    let seen = format!(
        "consumer.partitions.count is {count}, so no daemon stores the {} in {} of higher \
         partitions, such as {stem}-{}",
        counted(messages, "unsettled message"),
        counted(partitions.len(), "durable"),
        partitions.iter().min()?
    );
    let remedy = "stop the producers, restore the earlier transform and count until no message is \
                  pending, then lower both and delete these durables";
    Some(Finding::warning(Code::PartitionLeftOver, seen, remedy))
}

/// What only `jetsink check` reports, once for all partitions.
pub fn describe(plan: &Plan, facts: &Facts, outside: &FetchResult<Outside>) -> Vec<Finding> {
    let (Some(count), Some(stream)) = (plan.partitions, facts.stream.found()) else {
        return Vec::new();
    };
    let config = &stream.config;
    let mut findings = Vec::new();
    if let Some(transform) = config.own_transform()
        && transform.partitions() == Some(count)
    {
        let seen = format!(
            "stream {} has {}, as the configuration says: {} becomes {}",
            config.name,
            counted(count, "partition"),
            transform.source,
            transform.destination
        );
        findings.push(Finding::info(Code::PartitionTransform, seen));
        findings.extend(uncovered_subjects(plan, config, transform));
    }
    findings.extend(stored_outside(&config.name, outside));
    findings
}

fn changed_signed_subject(plan: &Plan, config: &StreamConfig) -> Option<Finding> {
    let is_undone = |transform: &SubjectTransform<'_>| {
        plan.partition.is_some() && transform.only_adds_partition()
    };
    let transforms = config.transforms();
    let transform = transforms.iter().find(|transform| {
        plan.verifies_subjects && transform.source != transform.destination && !is_undone(transform)
    })?;
    let seen = format!(
        "a transform of stream {} changes {} into {}, and signatures cover the subject: a message that was signed for its published subject is rejected",
        config.name, transform.source, transform.destination
    );
    let remedy = if transform.only_adds_partition() {
        "set consumer.partitions, with which jetsink removes the partition from the subject"
    } else {
        "remove the transform, or change it to only prepend a partition number and set consumer.partitions"
    };
    Some(Finding::warning(Code::SignedSubjectChanged, seen, remedy))
}

/// The finding for a stream whose own transform does not make `count` partitions.
pub fn wrong_transform(count: u32, config: &StreamConfig, server_version: &str) -> Option<Finding> {
    let name = &config.name;
    let edit = edit_command(count, config, server_version);
    let (seen, remedy) = match config.partitions() {
        Some(found) if found == count => return None,
        Some(found) => (
            format!(
                "the transform of stream {name} makes {found} partitions, and consumer.partitions.count is {count}"
            ),
            format!(
                "set consumer.partitions.count = {found}; or, once all messages are settled, run {edit}"
            ),
        ),
        // Its subjects can have their partitions from the stream that it copies.
        None if config.mirror.is_some() || !config.sources.is_empty() => {
            let seen = format!(
                "stream {name} takes messages from other streams, and no transform of its own makes partitions: their subjects must begin with a number below {count}"
            );
            return Some(Finding::info(Code::PartitionTransform, seen));
        }
        None => (
            format!(
                "stream {name} has no transform that puts a partition before the subject, so no partition would get a message"
            ),
            format!("run {edit}"),
        ),
    };
    Some(Finding::refusal(Code::PartitionTransform, seen, remedy))
}

/// The command that gives the stream a transform with `count` partitions.
fn edit_command(count: u32, config: &StreamConfig, server_version: &str) -> String {
    let mut source = match (config.own_transform(), config.subjects.as_slice()) {
        (Some(transform), _) if transform.partitions().is_some() => transform.source.to_owned(),
        (_, [only]) => only.clone(),
        _ => ">".to_owned(),
    };
    // Without positions the server hashes the whole subject, which older servers cannot.
    let hashes_subjects = version(server_version).is_none_or(|version| version >= (2, 12, 0));
    if !hashes_subjects
        && !source.contains('*')
        && let Some(stem) = source.strip_suffix('>')
    {
        source = format!("{stem}*.>");
    }
    let mut arguments = count.to_string();
    let mut wildcards = 0;
    let mut kept = String::new();
    for token in source.split('.') {
        if token == "*" {
            wildcards += 1;
            arguments += &format!(",{wildcards}");
            kept += &format!(".{{{{wildcard({wildcards})}}}}");
        } else {
            kept += &format!(".{token}");
        }
    }
    format!(
        "nats stream edit {} --transform-source {} --transform-destination {}",
        quoted(&config.name),
        quoted(&source),
        quoted(&format!("{{{{partition({arguments})}}}}{kept}"))
    )
}

/// One word of a shell command.
fn quoted(text: &str) -> String {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "-_".contains(character);
    if text.chars().all(is_plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

/// Subjects that the durables want, and that the transform leaves as they are.
fn uncovered_subjects(
    plan: &Plan,
    config: &StreamConfig,
    transform: SubjectTransform<'_>,
) -> Option<Finding> {
    let source = [transform.source.to_owned()];
    let filters = plan.filters.iter();
    let filters = filters.map(|filter| without_partition(filter.clone(), plan.partition));
    let uncovered: Vec<_> = filters.filter(|filter| !covered(filter, &source)).collect();
    let subject = config.subjects.iter().find(|subject| {
        !covered(subject, &source) && uncovered.iter().any(|filter| overlaps(filter, subject))
    })?;
    let seen = format!(
        "stream {} captures {subject}, and its transform covers only {}: other messages get no partition, and no daemon stores them",
        config.name, transform.source
    );
    let remedy = "make the transform's source match all of the stream's subjects, or list the subjects that you need in \
        consumer.filter_subjects";
    Some(Finding::warning(Code::OutsidePartitions, seen, remedy))
}

fn stored_outside(stream: &str, outside: &FetchResult<Outside>) -> Option<Finding> {
    let outside = match outside {
        FetchResult::Found(outside) => outside,
        FetchResult::Unseen(why) => {
            let seen = format!("the messages outside all partitions cannot be counted: {why}");
            return Some(Finding::info(Code::NotSeen, seen));
        }
        FetchResult::Missing | FetchResult::NotAsked => return None,
    };
    let Some(example) = &outside.example else {
        let seen = if outside.is_complete {
            format!("stream {stream} has no message outside the partitions")
        } else {
            format!(
                "stream {stream} has too many subjects to check them all; every checked subject belongs to a partition"
            )
        };
        return Some(Finding::info(Code::OutsidePartitions, seen));
    };
    let seen = format!(
        "stream {stream} has {}{} outside all partitions, such as on {example}: no partition delivers them",
        if outside.is_complete { "" } else { "at least " },
        counted(outside.messages, "message"),
    );
    let remedy = "these messages are older than the transform, or do not match it; store them with a durable without partitions \
        (docs/guides/scaling.md#messages-outside-the-partitions)";
    Some(Finding::warning(Code::OutsidePartitions, seen, remedy))
}
