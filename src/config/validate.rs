//! Turns sections into settings. Each section checks its own values. This module checks values of several sections together.

use std::path::Path;

use jetsink_base::subject::SubjectPattern;
use jetsink_base::value::{ByteSize, Checks, Mistake, PipelineValues};
use jetsink_dead_letter::Format;
use jetsink_delivery::Order;
use jetsink_nats::{AckPolicy, HeadersOnly, PublisherSettings};
use jetsink_runner::TemporaryFailureAction;
use jetsink_sinks::SinkTable;
use jetsink_sinks_contract::{KeyOrder, LateWrite, SinkFacts};
use jetsink_stages::GateSettings;
use jetsink_stages::authenticity::{Authenticity, SignedField};
use jetsink_stages::encryption::EncryptionSettings;
use jetsink_stages::metadata::MetadataSettings;
use jetsink_stages::policy::Policy;
use jetsink_stages::transform::TransformSettings;

use super::defaults::{ack_wait, allow_growth, defaulted};
use super::keys::join;
use super::partitions::Partitioned;
use super::problem::{Place, Problem};
use super::settings::{Sections, Settings};
use super::written::{Findings, Places, Written, place_of};
use super::{mirrors, watcher};

/// The section name for checks whose keys are whole paths.
const ROOT: &str = "";

/// Checks everything. The settings are valid only if `findings` has no problem afterwards.
pub(super) fn validate(
    mut sections: Sections,
    file: &Path,
    written: &Written,
    instance: Option<&str>,
    findings: &mut Findings,
) -> Settings {
    let places = &written.places;
    let mut validator = Validator {
        file,
        places,
        in_order: written.paths_in_order(),
        findings,
    };
    validator.section("nats", |checks| sections.nats.check_values(checks));
    validator.section("consumer", |checks| sections.consumer.check_values(checks));
    validator.section("delivery", |checks| sections.delivery.check_values(checks));
    validator.section("message_metadata", |checks| {
        sections.message_metadata.check_values(checks)
    });
    validator.section("size_policy", |checks| {
        sections.size_policy.check_values(checks)
    });
    validator.section("admin", |checks| sections.admin.check_values(checks));
    validator.section("logging", |checks| sections.logging.check_values(checks));
    let security_labels = validator.section("security_labels", |checks| {
        sections.security_labels.read(checks)
    });
    let authenticity = validator.section("message_authenticity", |checks| {
        sections.message_authenticity.read(checks)
    });
    let policy = validator.section("pre_sink_policy", |checks| {
        sections.pre_sink_policy.read(checks)
    });
    let mut transform = validator.section("transform", |checks| {
        let signature = &sections.message_authenticity.headers;
        sections.transform.read(signature, checks)
    });
    let encryption = validator.section("encryption", |checks| {
        let signature = &sections.message_authenticity.headers;
        sections.encryption.read(signature, checks)
    });
    let mut dead_letter =
        dead_letter(&sections, &transform, &mut validator).map(|letters| PublisherSettings {
            has_transform: !(transform.is_off() && encryption.is_off()),
            ..letters
        });
    let pipeline = PipelineValues {
        stream: sections.consumer.stream.clone(),
        durable: sections.consumer.durable.clone(),
        makes_deletes: transform.makes_deletes(),
        max_retry_delay: sections.delivery.retry.max,
    };
    let sink = if sections.consumer.watches() {
        validator.section(ROOT, watcher::check);
        Box::new(SinkTable::absent())
    } else {
        Box::new(sink(&sections, &pipeline, instance, &mut validator))
    };
    let facts = sink.facts(&pipeline.stream, &pipeline.durable);
    if let Some(letters) = &mut dead_letter {
        letters.last_write_wins = facts.late_write != LateWrite::Harmless;
    }
    transform.accept_bypasses(&sections.consumer.accept);
    if transform.makes_deletes() {
        transform.key_of_deletes = facts.deletes.addressed_by.clone();
    }
    let has_sink_per_instance = names_instance(&sections.sink);
    let url_place = places.get(&format!("sink.{}.url", sections.sink.name()));
    let has_written_url = matches!(url_place, Some(Place::File { .. } | Place::Flag(_)));
    let partitioned = partitioned(&sections, &pipeline, instance, &mut validator);
    validator.section(ROOT, |checks| {
        check_batches(&sections, checks);
        check_deadlines(&sections, checks);
        check_acknowledgements(&sections, checks);
        check_ownership(&sections, &facts, checks);
        check_headers(&sections, checks);
        check_authenticity(&sections, &authenticity, checks);
        check_policy(&sections, &policy, checks);
        check_transform(&sections, &transform, checks);
        let filters = &sections.consumer.filter_subjects;
        mirrors::check(&transform, filters, facts.key, checks);
        check_encryption(&sections, &encryption, &facts, dead_letter.as_ref(), checks);
    });
    allow_growth(&mut sections, &facts.delivery);
    let defaulted = defaulted(&sections, places, &facts.delivery);
    let Sections {
        nats,
        consumer,
        mut delivery,
        message_metadata,
        size_policy,
        admin,
        logging,
        ..
    } = sections;
    delivery.ack_term_after_publish = sections.dead_letter.rejections.ack_term_after_publish;
    delivery.breaker = sections.dead_letter.rejections.breaker;
    delivery.partial_outages = facts.partial_outages;
    let allows_any_order = places.contains_key("delivery.order") && delivery.order == Order::Any;
    delivery.keeps_key_order = facts.key_order != KeyOrder::Ignored
        && !allows_any_order
        && delivery.temporary_failure_action == TemporaryFailureAction::HoldBatch;
    delivery.shares_durable = facts.key_order == KeyOrder::InEachDaemon;
    delivery.overtakes_slow_batches = delivery.partial_outages.batches_by_destination
        && !places.contains_key("delivery.order")
        && !delivery.strict;
    delivery.last_write_wins = facts.late_write == LateWrite::ReplacesTarget;
    // A file that limits the attempts, and not the time, asks for the dead letter after them.
    if places.contains_key("delivery.max_attempts") && delivery.give_up_after.is_none() {
        delivery.partial_outages.looks_like_bad_messages = false;
        delivery.limits_only_attempts = delivery.keeps_key_order;
    }
    let mut rule_context = std::mem::take(&mut validator.findings.rule_context);
    let outline = sink.table_outline();
    rule_context.stores_payload = outline
        .as_ref()
        .is_some_and(|table| table.payload_column().is_some());
    if outline.is_some_and(|table| table.follows_source) {
        mirrors::follow_source(&consumer, &mut delivery, &mut transform, &mut rule_context);
    }
    let metadata = MetadataSettings {
        security_labels,
        ..message_metadata
    };
    Settings {
        context: nats.context.clone(),
        connection: nats,
        consumer,
        delivery,
        dead_letter,
        awaited_dead_letter: None,
        environment_warnings: Vec::new(),
        gate: GateSettings {
            authenticity,
            size: size_policy,
            policy,
            metadata,
            transform,
            encryption,
        },
        sink,
        sink_sharing: facts.sharing,
        rule_context,
        has_sink_per_instance,
        has_written_url,
        has_payload_choice: places.contains_key("dead_letter.include_payload"),
        dropped_rules: std::mem::take(&mut validator.findings.dropped_rules),
        admin,
        logging,
        defaulted,
        warnings: Vec::new(),
        partitioned,
        location: super::Location::default(),
    }
}

/// Collects what the checks find.
struct Validator<'run> {
    file: &'run Path,
    places: &'run Places,
    /// The paths of `places`, in the order in which they are written.
    in_order: Vec<&'run str>,
    findings: &'run mut Findings,
}

impl<'run> Validator<'run> {
    /// Checks the section of this name.
    fn section<T>(&mut self, name: &str, check: impl FnOnce(&mut Checks<'_>) -> T) -> T {
        let mut checks = self.checks(name);
        let result = check(&mut checks);
        self.report(checks);
        result
    }

    fn checks<'a>(&self, section: &'a str) -> Checks<'a>
    where
        'run: 'a,
    {
        let within = |path: &&'run str| match section {
            ROOT => Some(*path),
            section => path.strip_prefix(section)?.strip_prefix('.'),
        };
        Checks::new(section, self.in_order.iter().filter_map(within).collect())
    }

    fn sink_checks<'a>(
        &self,
        section: &'a str,
        sections: &Sections,
        pipeline: &PipelineValues,
        instance: Option<&'a str>,
        partition: Option<&'a str>,
    ) -> Checks<'a>
    where
        'run: 'a,
    {
        let without_bodies = sections.consumer.headers_only == HeadersOnly::Expected;
        let checks = self.checks(section).for_sink(instance, without_bodies);
        let checks = checks.for_pipeline(pipeline.clone());
        checks.for_partition(partition)
    }

    /// Reports the mistakes, except those about a key that is wrong already. A message names the first of its keys that is
    /// written.
    fn report(&mut self, mut checks: Checks<'_>) {
        self.findings
            .environment_warnings
            .append(&mut checks.environment_warnings);
        let (mistakes, warnings) = checks.into_findings();
        self.findings.warnings.extend(warnings);
        for Mistake { keys, wrong } in mistakes {
            if keys.iter().any(|key| self.findings.is_invalid(key)) {
                continue;
            }
            let written = keys.iter().find(|key| self.places.contains_key(*key));
            if let Some(key) = written.or_else(|| keys.first()) {
                self.findings
                    .note(place_of(self.places, self.file, key), key, wrong);
            }
        }
    }
}

fn check_batches(sections: &Sections, checks: &mut Checks<'_>) {
    let (delivery, consumer) = (&sections.delivery, &sections.consumer);
    let (size, maximum) = (delivery.batch_size, sections.size_policy.max_batch_messages);
    if size > maximum {
        checks.refuse_together(
            &["delivery.batch_size", "size_policy.max_batch_messages"],
            format!("a batch of {size} is above size_policy.max_batch_messages = {maximum}"),
            format!("lower delivery.batch_size to {maximum}, or raise the limit"),
        );
    }
    let pending = consumer
        .max_ack_pending
        .and_then(|limit| usize::try_from(limit).ok());
    // With the linger of a sink this is no mistake: jetsink uses smaller batches.
    let is_written =
        checks.is_written("delivery.batch_size") && checks.is_written("delivery.linger");
    if let Some(pending) =
        pending.filter(|pending| is_written && !delivery.linger.is_zero() && size > *pending)
    {
        checks.refuse_together(
            &["delivery.linger", "delivery.batch_size", "consumer.max_ack_pending"],
            format!("a batch of {size} can never fill while the server delivers only {pending} messages at once"),
            format!("lower delivery.batch_size to {pending} or less, raise consumer.max_ack_pending, or remove the linger"),
        );
    }
    let limit = delivery.crash_limit;
    let deliveries = consumer
        .max_deliver
        .and_then(|deliveries| u64::try_from(deliveries).ok());
    if let Some(deliveries) = deliveries.filter(|deliveries| *deliveries <= limit) {
        checks.warn(format!(
            "consumer.max_deliver = {deliveries} is not above delivery.crash_limit = {limit}: the server may give up on a \
             message first, so jetsink will lower the crash limit. Better: max_deliver = -1"
        ));
    }
}

fn check_deadlines(sections: &Sections, checks: &mut Checks<'_>) {
    let (delivery, consumer) = (&sections.delivery, &sections.consumer);
    checks.require(
        delivery.shutdown_timeout > consumer.expires,
        &["delivery.shutdown_timeout", "consumer.expires"],
        "a graceful stop waits until every open pull has ended, and that takes up to consumer.expires",
        "make delivery.shutdown_timeout longer than consumer.expires",
    );
    checks.require(
        delivery.in_progress || delivery.write_timeout < ack_wait(consumer),
        &["delivery.write_timeout", "delivery.in_progress", "consumer.ack_wait", "consumer.backoff"],
        "without in_progress a write may outlast the ack wait (30s when consumer.ack_wait is not set), and its messages would be \
         delivered again",
        "make delivery.write_timeout shorter than the ack wait, set consumer.ack_wait to a longer one, or set \
         delivery.in_progress = true",
    );
}

/// Refuses settings with which messages would be delivered again before one acknowledgement can settle them all.
fn check_acknowledgements(sections: &Sections, checks: &mut Checks<'_>) {
    checks.require(
        sections.delivery.in_progress || sections.consumer.ack_policy == AckPolicy::Explicit,
        &["consumer.ack_policy", "delivery.in_progress"],
        "with ack_policy = \"all\" an acknowledgement can come late, so jetsink must extend the ack wait of the messages",
        "remove delivery.in_progress, or set consumer.ack_policy = \"explicit\"",
    );
}

/// Warns where the sink's guarantee needs ownership of the messages, which rests on in-progress.
fn check_ownership(sections: &Sections, facts: &SinkFacts, checks: &mut Checks<'_>) {
    if !sections.delivery.in_progress && facts.delivery.needs_ownership {
        checks.warn(format!(
            "with delivery.in_progress = false jetsink cannot make sure that no other daemon has the messages that it writes, so \
             the {} sink can store a message twice: remove delivery.in_progress, or run one daemon only",
            sections.sink.name()
        ));
    }
}

/// Refuses two keys that name the same header.
fn check_headers(sections: &Sections, checks: &mut Checks<'_>) {
    let (metadata, signature) = (
        &sections.message_metadata.headers,
        &sections.message_authenticity.headers,
    );
    let headers = [
        ("message_metadata.priority_header", &metadata.priority),
        (
            "message_metadata.classification_header",
            &metadata.classification,
        ),
        ("message_metadata.labels_header", &metadata.labels),
        (
            "message_metadata.mission_metadata_header",
            &metadata.mission_metadata,
        ),
        (
            "security_labels.header",
            &sections.security_labels.settings.header,
        ),
        (
            "message_authenticity.algorithm_header",
            &signature.algorithm,
        ),
        ("message_authenticity.key_id_header", &signature.key_id),
        (
            "message_authenticity.signature_header",
            &signature.signature,
        ),
    ];
    for (index, (key, name)) in headers.iter().enumerate() {
        let duplicate = headers
            .iter()
            .take(index)
            .find(|(_, other)| other.eq_ignore_ascii_case(name));
        if let Some((other, _)) = duplicate {
            checks.refuse_together(
                &[key, other],
                format!("{key} and {other} name the same header"),
                "give each its own header",
            );
        }
    }
}

fn check_authenticity(sections: &Sections, authenticity: &Authenticity, checks: &mut Checks<'_>) {
    let rules = &sections.message_authenticity.rules;
    for (index, rule) in rules.iter().enumerate() {
        let position = rule
            .signed_fields
            .iter()
            .position(|field| *field == SignedField::SecurityLabels);
        if let Some(position) = position.filter(|_| !sections.security_labels.enabled) {
            let key = format!("message_authenticity.rules[{index}].signed_fields[{position}]");
            checks.refuse_together(
                &[&key, "security_labels.enabled"],
                "security labels are signed, and security_labels is off: they would not be read",
                "set security_labels.enabled = true, or take security_labels out of the signed fields",
            );
        }
    }
    let Authenticity::Required(settings) = authenticity else {
        return;
    };
    checks.require(
        sections.consumer.headers_only == HeadersOnly::Refused || !rules.iter().any(|rule| rule.enabled),
        &["message_authenticity.enabled", "consumer.headers_only"],
        "signatures cover payloads, and the durable leaves them out: every message would be rejected",
        "set consumer.headers_only = \"refused\" and bind a durable with payloads, or set message_authenticity.enabled = false",
    );
    if !settings.allow_unmatched {
        let subjects = rules.iter().map(|rule| &rule.subject).collect::<Vec<_>>();
        warn_of_rejected("message_authenticity", &subjects, sections, checks);
    }
}

fn check_policy(sections: &Sections, policy: &Policy, checks: &mut Checks<'_>) {
    let rules = &sections.pre_sink_policy.rules;
    let maximum = sections.size_policy.max_payload_bytes;
    for (index, rule) in rules.iter().enumerate() {
        let path = format!("pre_sink_policy.rules[{index}]");
        for (name, _) in rule.of_bodies().into_iter().filter(|(_, is_set)| *is_set) {
            checks.require(
                sections.consumer.headers_only == HeadersOnly::Refused,
                &[&join(&path, name), "consumer.headers_only"],
                "looks at the payload, and the durable leaves payloads out",
                "remove it, or set consumer.headers_only = \"refused\" and bind a durable with payloads",
            );
        }
        if let Some(bytes) = rule.max_payload_bytes.filter(|bytes| *bytes > maximum) {
            let (bytes, maximum) = (ByteSize::of(bytes), ByteSize::of(maximum));
            checks.refuse_together(
                &[&join(&path, "max_payload_bytes"), "size_policy.max_payload_bytes"],
                format!("{bytes} is above size_policy.max_payload_bytes = {maximum}, which is checked first"),
                "lower it, or raise size_policy.max_payload_bytes",
            );
        }
    }
    if let Policy::Required(settings) = policy
        && !settings.only_warns
        && !settings.allow_unmatched
    {
        let subjects = rules.iter().map(|rule| &rule.subject).collect::<Vec<_>>();
        warn_of_rejected("pre_sink_policy", &subjects, sections, checks);
    }
}

fn check_transform(sections: &Sections, transform: &TransformSettings, checks: &mut Checks<'_>) {
    if let Some(key) = transform.first_key_using_body() {
        checks.require(
            sections.consumer.headers_only == HeadersOnly::Refused,
            &["consumer.headers_only"],
            &format!("the durable leaves payloads out, and {key} needs them"),
            "set it to \"refused\" and bind a durable with payloads, or let the rule use only headers",
        );
    }
    for (index, rule) in sections.pre_sink_policy.rules.iter().enumerate() {
        let Some(decoding) = transform.first_rule_decoding(&rule.subject) else {
            continue;
        };
        for (name, needs_json) in [
            ("require_json", rule.require_json),
            ("json_schema", rule.json_schema.is_some()),
            ("require_encrypted_payload", rule.require_encrypted_payload),
        ] {
            checks.require(
                !needs_json,
                &[&format!("pre_sink_policy.rules[{index}].{name}")],
                &format!(
                    "needs JSON, but sees the payload before transform.rules[{decoding}] decodes it"
                ),
                "remove it, or give the two rules separate subjects",
            );
        }
    }
}

/// Refuses what needs a body in plain text, if a rule can encrypt messages of the durable.
fn check_encryption(
    sections: &Sections,
    encryption: &EncryptionSettings,
    facts: &SinkFacts,
    letters: Option<&PublisherSettings>,
    checks: &mut Checks<'_>,
) {
    let Some(index) = encryption.rule_within(&sections.consumer.filter_subjects) else {
        return;
    };
    for key in &facts.keys_reading_body {
        checks.refuse(
            &format!("sink.{}.{key}", sections.sink.name()),
            format!("reads the payload, which encryption.rules[{index}] encrypts"),
            "take the value from the subject or a header, or keep the encrypted subjects out of consumer.filter_subjects",
        );
    }
    let Some(record) = letters.map(|letters| &letters.record) else {
        return;
    };
    checks.require(
        record.format != Format::Original,
        &["dead_letter.format"],
        &format!("promises the original payload, which encryption.rules[{index}] encrypts"),
        "remove it",
    );
}

/// Warns about filters of the durable that no rule covers, where messages without a rule are rejected.
fn warn_of_rejected(
    section: &str,
    rules: &[&SubjectPattern],
    sections: &Sections,
    checks: &mut Checks<'_>,
) {
    let filters = sections.consumer.filter_subjects.iter();
    for filter in filters.filter_map(|filter| SubjectPattern::parse(filter).ok()) {
        if rules.iter().any(|rule| rule.covers(&filter)) {
            continue;
        }
        let extent = if rules.iter().any(|rule| rule.overlaps(&filter)) {
            "all of "
        } else {
            ""
        };
        checks.warn(format!(
            "{section}: no rule covers {extent}{filter} of consumer.filter_subjects; with unmatched_subject_action = \
             \"reject\" every message that no rule covers goes to the dead letters"
        ));
    }
}

fn dead_letter(
    sections: &Sections,
    transform: &TransformSettings,
    validator: &mut Validator<'_>,
) -> Option<PublisherSettings> {
    let mut letters = sections.dead_letter.letters.clone();
    let is_written = validator.checks(ROOT).is_written("dead_letter");
    validator.section("dead_letter", |checks| {
        if !letters.subject.is_empty() {
            letters.check_values(checks);
            sections.dead_letter.rejections.check_values(checks);
        } else if is_written {
            checks.missing("subject", "write the subject of the dead letters, or remove the section");
        } else if !sections.consumer.watches() {
            checks.warn(
                "dead_letter: not configured; rejected messages stay on the stream, unacknowledged, and jetsink then reports \
                 that it is not ready",
            );
        }
    });
    letters.record.resolve_redaction(
        &Vec::from_iter(transform.redacted_headers()),
        &sections.message_authenticity.headers.signature,
    );
    if letters.subject.is_empty() {
        return None;
    }
    let consumer = &sections.consumer;
    let is_source = |stream: &Option<String>| stream.as_ref() == Some(&consumer.stream);
    let filters = consumer
        .filter_subjects
        .iter()
        .filter_map(|filter| SubjectPattern::parse(filter).ok());
    let used = letters.pattern(&consumer.stream, &consumer.durable);
    let comes_back =
        used.is_ok_and(|used| filters.into_iter().any(|filter| filter.overlaps(&used)));
    validator.section(ROOT, |checks| {
        checks.require(
            !comes_back,
            &["dead_letter.subject", "consumer.filter_subjects"],
            "matches consumer.filter_subjects: dead letters would come back as messages",
            "choose a subject outside the source stream",
        );
        checks.require(
            !is_source(&letters.stream) || !consumer.filter_subjects.is_empty(),
            &["dead_letter.stream", "consumer.stream"],
            "is the source stream, and without filters dead letters would come back as messages",
            "use a separate stream for dead letters, or set consumer.filter_subjects",
        );
        checks.require(
            !is_source(&letters.advisories.stream),
            &["dead_letter.advisory_stream"],
            "is the source stream",
            "use a separate stream: jetsink dlq init creates one",
        );
    });
    Some(letters)
}

/// The chosen sink checks its own settings.
fn sink(
    sections: &Sections,
    pipeline: &PipelineValues,
    instance: Option<&str>,
    validator: &mut Validator<'_>,
) -> SinkTable {
    let mut sink = sections.sink.clone();
    let name = sink.name();
    validator.section("sink", |checks| {
        for other in SinkTable::NAMES.iter().filter(|other| **other != name) {
            let table = format!("{other}.");
            if checks.written().iter().any(|key| key.starts_with(&table)) {
                checks.warn(format!(
                    "sink.{other} is written and not used: sink.type chooses another sink"
                ));
            }
        }
    });
    // If `sink.type` is wrong, jetsink cannot know which keys are missing.
    if !validator.findings.is_invalid("sink.type") {
        let section = format!("sink.{name}");
        // The placeholder stays in the sink that stands for all partitions.
        let has_partitions = sections.consumer.partitions.count.is_some()
            || validator.findings.is_invalid("consumer.partitions");
        let partition = has_partitions.then_some("{partition}");
        let mut checks = validator.sink_checks(&section, sections, pipeline, instance, partition);
        sink.chosen_mut().check_values(&mut checks);
        validator.report(checks);
    }
    sink
}

/// Whether the chosen sink has `{instance}` in a setting, before that is replaced.
fn names_instance(sink: &SinkTable) -> bool {
    let sinks = serde_json::to_value(sink).unwrap_or_default();
    let chosen = sinks.get(sink.name());
    chosen.is_some_and(|settings| settings.to_string().contains("{instance}"))
}

/// Makes the sink of each partition, if there are partitions.
fn partitioned(
    sections: &Sections,
    pipeline: &PipelineValues,
    instance: Option<&str>,
    validator: &mut Validator<'_>,
) -> Option<Partitioned> {
    let partitions = sections.consumer.partitions;
    let (count, daemons) = partitions.count.zip(partitions.daemons)?;
    let section = format!("sink.{}", sections.sink.name());
    // The mistakes of the sink are reported already.
    if validator.findings.problems.iter().any(is_of_sink) {
        return None;
    }
    let sinks = (0..count).map(|partition| {
        let mut sink = sections.sink.clone();
        let partition = partition.to_string();
        let mut checks =
            validator.sink_checks(&section, sections, pipeline, instance, Some(&partition));
        sink.chosen_mut().check_values(&mut checks);
        sink
    });
    let partitioned = Partitioned::new(daemons, instance, sinks.collect());
    validator.section(ROOT, |checks| {
        partitioned.check_sinks(pipeline, checks);
    });
    Some(partitioned)
}

fn is_of_sink(problem: &Problem) -> bool {
    let key = problem.key.as_deref();
    key.is_some_and(|key| key.starts_with("sink"))
}
