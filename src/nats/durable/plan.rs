//! What has to change at the server so that the durable is what the configuration says. Does no
//! I/O.
//!
//! Fields that the file does not name are sent back as they came, also those that jetsink does not
//! know. A change that would move the durable's position, or skip messages, is refused, also where
//! the server would accept it.

use jetsink_base::closed_set;
use jetsink_diagnostics::Finding;
use jetsink_jetstream::api::{
    FIRST_START_KEY, LOAD_END_KEY, RECORD_KEY, REPLACED_KEY, REPORTED_LOSS_KEY, STOP_NOTE_KEY,
    WholeConsumer,
};
use serde_json::{Map, Value};

use crate::durable::bind::is_before_2_10;
use crate::durable::drift::unusable;
use crate::durable::fields::{Compared, Field, compare, in_words, new_configuration};
use crate::settings::{ConsumerSettings, ConsumerStorage};

closed_set! {
    /// What happens with a field. The refusals stand first: one of them refuses the whole plan.
    pub enum Verdict {
        /// Refused: neither the server nor jetsink changes it on a durable that exists.
        CannotChange = "cannot_change",
        /// Refused: messages would be passed over, repeated or given up.
        LosesPosition = "loses_position",
        /// Refused: something that the file does not name would be dropped.
        DropsUnnamed = "drops_unnamed",
        /// Refused: the server would not take the durable as a whole.
        RefusedByServer = "refused_by_server",
        /// It is changed.
        Change = "change",
        /// It is as the file says.
        Same = "same",
        /// The file does not name it, so it stays as it is.
        Kept = "kept",
    }
}

impl Verdict {
    /// Whether it refuses the whole plan.
    #[must_use]
    pub fn is_refusal(self) -> bool {
        self <= Self::RefusedByServer
    }
}

/// One field of the plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldPlan {
    /// The key of the file, or the server's name where the file has no key.
    pub field: String,
    /// What happens with it.
    pub verdict: Verdict,
    /// The server's value; `None` where the durable does not exist.
    pub server: Option<String>,
    /// The file's value; `None` where the file does not name the field.
    pub file: Option<String>,
    /// The reason, where the verdict alone does not explain it.
    pub why: Option<String>,
}

impl FieldPlan {
    const fn new(
        field: String,
        verdict: Verdict,
        server: Option<String>,
        file: Option<String>,
    ) -> Self {
        Self {
            field,
            verdict,
            server,
            file,
            why: None,
        }
    }

    fn because(self, why: impl Into<String>) -> Self {
        Self {
            why: Some(why.into()),
            ..self
        }
    }

    /// In one line, without the verdict.
    #[must_use]
    pub fn text(&self) -> String {
        let values = match (&self.server, &self.file) {
            (Some(server), Some(file)) if self.verdict == Verdict::Change => {
                format!("{server} -> {file}")
            }
            (Some(server), Some(file)) if self.verdict.is_refusal() => {
                format!("the server has {server}, the file says {file}")
            }
            (Some(value), _) | (None, Some(value)) => value.clone(),
            (None, None) => String::new(),
        };
        let parts = [
            Some(values).filter(|values| !values.is_empty()),
            self.why.clone(),
        ];
        format!(
            "{}: {}",
            self.field,
            parts.into_iter().flatten().collect::<Vec<_>>().join(": ")
        )
    }
}

/// The whole plan. Two plans are equal when they would do the same to the same durable.
#[derive(Clone, Debug, PartialEq)]
pub struct ConsumerPlan {
    /// Refused fields first, then those that change, then the others.
    pub fields: Vec<FieldPlan>,
    /// When the durable was created (RFC 3339); `None` where it does not exist and would be
    /// created.
    pub(crate) created: Option<String>,
    /// The configuration to send.
    pub(crate) wanted: Map<String, Value>,
}

impl ConsumerPlan {
    /// Whether the durable would be created.
    #[must_use]
    pub const fn creates(&self) -> bool {
        self.created.is_none()
    }

    /// Whether nothing has to change and nothing is refused.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.fields
            .iter()
            .all(|field| field.verdict > Verdict::Change)
    }

    /// The fields that change.
    pub fn changes(&self) -> impl Iterator<Item = &FieldPlan> {
        self.fields
            .iter()
            .filter(|field| field.verdict == Verdict::Change)
    }

    /// The fields that refuse the plan.
    pub fn refusals(&self) -> impl Iterator<Item = &FieldPlan> {
        self.fields
            .iter()
            .filter(|field| field.verdict.is_refusal())
    }

    /// The same plan, refused for what the server would say to it.
    #[must_use]
    pub fn refused_for(mut self, findings: Vec<Finding>) -> Self {
        let refusals = findings.into_iter().map(|finding| {
            let field = finding.code.as_str().to_owned();
            FieldPlan::new(field, Verdict::RefusedByServer, None, None).because(finding.text())
        });
        self.fields.splice(..0, refusals);
        self
    }
}

/// Plans a durable that does not exist, in the server's words.
pub(super) fn plan_creation(
    settings: &ConsumerSettings,
    wanted_ack_pending: usize,
) -> ConsumerPlan {
    let wanted = new_configuration(settings, wanted_ack_pending);
    let fields = wanted.iter().filter(|(key, _)| *key != "durable_name");
    let fields = fields.map(|(key, value)| {
        FieldPlan::new(
            key.clone(),
            Verdict::Change,
            None,
            Some(in_words(key, value)),
        )
    });
    ConsumerPlan {
        fields: fields.collect(),
        created: None,
        wanted,
    }
}

/// What the stream means for a change of its durable.
#[derive(Debug, Default)]
pub(super) struct StreamEffects {
    /// It gives every consumer an inactive threshold.
    pub(super) imposes_threshold: bool,
    /// Why the filters must not change, if they must not.
    pub(super) filter_refusal: Option<(Verdict, String)>,
}

/// Plans a durable that exists.
pub(super) fn plan_change(
    settings: &ConsumerSettings,
    durable: &WholeConsumer,
    stream: &StreamEffects,
    server_version: &str,
) -> ConsumerPlan {
    let context = ChangeContext {
        settings,
        durable,
        stream,
        server_version,
    };
    let compared = compare(settings, &durable.facts.config);
    let (mut fields, mut wanted) = (Vec::new(), durable.config.clone());
    for comparison in &compared {
        let (verdict, why) = match &comparison.file {
            Some(file) if *file != comparison.server => context.verdict_for(comparison.field),
            Some(_) if comparison.field != Field::InactiveThreshold => (Verdict::Same, None),
            None if comparison
                .keys
                .iter()
                .any(|key| durable.config.contains_key(*key)) =>
            {
                (Verdict::Kept, None)
            }
            Some(_) | None => continue,
        };
        if verdict == Verdict::Change {
            comparison.write(&mut wanted);
        }
        let (field, server) = (comparison.name.clone(), Some(comparison.server.clone()));
        fields.push(FieldPlan {
            field,
            verdict,
            server,
            file: comparison.file.clone(),
            why,
        });
    }
    fields.extend(
        unusable(settings, &durable.facts.config)
            .iter()
            .map(|(field, why)| {
                FieldPlan::new((*field).to_owned(), Verdict::CannotChange, None, None).because(why)
            }),
    );
    add_remaining_fields(&mut fields, durable, &compared);
    fields.sort_by_key(|field| field.verdict.max(Verdict::RefusedByServer));
    ConsumerPlan {
        fields,
        created: Some(durable.facts.created.clone()),
        wanted,
    }
}

/// Adds the durable's fields that the file cannot name, except for the metadata that the
/// server and jetsink keep for themselves.
fn add_remaining_fields(
    fields: &mut Vec<FieldPlan>,
    durable: &WholeConsumer,
    compared: &[Compared],
) {
    let is_named = |key: &String| {
        ["durable_name", "name", "metadata"].contains(&key.as_str())
            || compared
                .iter()
                .any(|comparison| comparison.keys.contains(&key.as_str()))
    };
    let metadata = durable
        .config
        .get("metadata")
        .and_then(Value::as_object)
        .into_iter()
        .flatten();
    let own_keys = [
        RECORD_KEY,
        REPORTED_LOSS_KEY,
        STOP_NOTE_KEY,
        FIRST_START_KEY,
        LOAD_END_KEY,
        REPLACED_KEY,
    ];
    let is_internal = |key: &str| key.starts_with("_nats") || own_keys.contains(&key);
    let metadata = metadata.filter(|(key, _)| !is_internal(key));
    let metadata = metadata.map(|(key, value)| (format!("metadata.{key}"), value));
    let others = durable.config.iter().filter(|(key, _)| !is_named(key));
    for (field, value) in others
        .map(|(key, value)| (key.clone(), value))
        .chain(metadata)
    {
        if !fields.iter().any(|planned| planned.field == field) {
            let verdict = if field == "headers_only" {
                Verdict::Same
            } else {
                Verdict::Kept
            };
            let server = in_words(&field, value);
            fields.push(FieldPlan::new(field, verdict, Some(server), None));
        }
    }
}

/// The facts that decide whether a field can be changed.
struct ChangeContext<'a> {
    settings: &'a ConsumerSettings,
    durable: &'a WholeConsumer,
    stream: &'a StreamEffects,
    server_version: &'a str,
}

impl ChangeContext<'_> {
    /// The verdict for a field whose configured value differs from the server's, with a reason if
    /// the verdict needs one.
    fn verdict_for(&self, field: Field) -> (Verdict, Option<String>) {
        let (config, is_before_2_10) = (
            &self.durable.facts.config,
            is_before_2_10(self.server_version),
        );
        let (verdict, why) = match field {
            Field::Metadata if is_before_2_10 => {
                let why = format!(
                    "nats-server {} does not support consumer metadata, which needs 2.10",
                    self.server_version
                );
                return (Verdict::CannotChange, Some(why));
            }
            Field::FilterSubjects => match &self.stream.filter_refusal {
                Some((verdict, why)) => (*verdict, why.as_str()),
                None => return (Verdict::Change, None),
            },
            Field::AckWait if !config.backoff.is_empty() => (
                Verdict::DropsUnnamed,
                "the durable has a backoff, which overrides ack_wait; set consumer.backoff instead of consumer.ack_wait, or \
                 remove the durable's backoff yourself",
            ),
            Field::MaxDeliver if self.lowers_limit_of_unsettled() => (
                Verdict::LosesPosition,
                "some deliveries are not settled, and those that have reached the new limit would never come again; wait until all \
                 are settled",
            ),
            Field::DeliverPolicy => (
                Verdict::LosesPosition,
                "the start of a durable is fixed when it is created; create another durable to start elsewhere",
            ),
            Field::Storage if self.settings.storage == Some(ConsumerStorage::Memory) => (
                Verdict::LosesPosition,
                "a durable in memory loses its position when the server stops",
            ),
            Field::Storage | Field::MaxWaiting => (
                Verdict::CannotChange,
                "the server cannot change this setting of an existing durable",
            ),
            Field::PriorityGroup => (
                Verdict::CannotChange,
                "the server would refuse the pulls of daemons that name another group, or none; create another durable",
            ),
            Field::InactiveThreshold if self.stream.imposes_threshold => (
                Verdict::Kept,
                "the stream sets this threshold for every consumer (consumer_limits): the server deletes the durable, and its \
                 position, when no client pulls for that long; remove the threshold from the stream",
            ),
            Field::InactiveThreshold => (
                Verdict::Change,
                "the server would delete the durable, and its position, when no client pulls for that long",
            ),
            Field::Replicas if is_before_2_10 && config.num_replicas == 0 => (
                Verdict::Kept,
                "the durable has as many replicas as its stream, and servers below 2.10 forget the position when replicas change",
            ),
            Field::Replicas if is_before_2_10 => (
                Verdict::LosesPosition,
                "servers below 2.10 can forget the position when replicas change",
            ),
            Field::AckWait
            | Field::Backoff
            | Field::MaxDeliver
            | Field::MaxAckPending
            | Field::PriorityTimeout
            | Field::Replicas
            | Field::Metadata => return (Verdict::Change, None),
        };
        (verdict, Some(why.to_owned()))
    }

    /// Whether the delivery limit becomes lower while deliveries are not settled.
    fn lowers_limit_of_unsettled(&self) -> bool {
        let finite = |limit: i64| if limit > 0 { limit } else { i64::MAX };
        let current_limit = finite(self.durable.facts.config.max_deliver);
        self.settings.max_deliver.map_or(current_limit, finite) < current_limit
            && self.durable.facts.num_ack_pending > 0
    }
}

#[cfg(test)]
mod tests;
