//! The stage after the checks: skips messages, and changes the body and headers that a sink gets
//! (docs/guides/transform.md). The first rule whose subject and `when` condition match applies;
//! `rule/` runs its steps. The condition `where` applies to all messages.
//!
//! Rejections quote keys and paths of the configuration, but nothing from a message.

mod bypass;
mod changes;
mod counters;
mod declared;
mod decode;
mod edit;
mod filter;
mod filter_hash;
mod hash;
mod headers;
mod hidden;
mod hiding;
mod masking;
mod outline;
mod rule;
mod selection;
mod settings;
mod spellings;
mod target;
mod texts;
mod trace;

use std::borrow::Cow;

use jetsink_delivery::{Effect, Rejection};
use jetsink_message::envelope::{Envelope, SharedMetadata};
use jetsink_message::record::Record;

pub use self::decode::{DebeziumKind, DebeziumOrigin, NotInSchema, ReplicaEvents};
pub use self::filter::WHERE_KEY;
use self::filter::WhereFilter;
use self::hash::HashKey;
pub use self::hash::HashKeyError;
pub(crate) use self::hidden::RuleScope;
pub use self::hiding::HiddenValue;
pub(super) use self::hiding::HidingRule;
pub(crate) use self::outline::BodySchema;
use self::rule::{TransformContext, TransformRule};
use self::selection::KeptFields;
pub use self::settings::TransformSettings;
pub use self::settings::TransformTable;
use self::trace::StepTrace;
pub use self::trace::{StepReport, TransformReport};
use super::policy::Permitted;
use super::watch::MatchReport;

/// Why the rules of the transform cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TransformError {
    /// The key of `hash`.
    #[error("the hash key of transform cannot be used")]
    HashKey(#[from] HashKeyError),
    /// The Protobuf schema of a rule.
    #[error("transform.rules[{rule}].protobuf.{cause}")]
    Protobuf {
        /// The index of the rule.
        rule: usize,
        /// The key within `protobuf`, and what is wrong with it.
        cause: Box<dyn std::error::Error + Send + Sync>,
    },
    /// A reload has brought a `keep` that the source stream does not allow.
    #[error(
        "the transform has keep or where, and the stream deletes settled messages or cannot be read: a skipped message would be lost; set transform.allow_skip_loss = true if that is intended"
    )]
    SkipLoss,
}

/// The transform rules, with their schemas and the hash key loaded.
#[derive(Debug)]
pub(super) struct Transform {
    rules: Vec<TransformRule>,
    context: TransformContext,
    /// Whether the stream must keep acknowledged messages, because the transform can skip messages
    /// and `allow_skip_loss` is off.
    pub(super) needs_kept_source: bool,
    /// Whether a rule can take far longer than a few scans of the body.
    pub(super) is_heavy: bool,
}

impl Transform {
    /// Reads the hash key and the Protobuf schemas. `max_payload_bytes` limits each body that a
    /// rule makes.
    pub(super) fn open(
        settings: TransformSettings,
        max_payload_bytes: usize,
    ) -> Result<Self, TransformError> {
        let needs_kept_source = settings.needs_kept_source();
        let hash_key = settings.needed_key().map(HashKey::read).transpose()?;
        let rules = settings.rules.into_iter().enumerate();
        let accepted = &settings.accepted_bypasses;
        let rules = rules.map(|(index, rule)| TransformRule::open(index, rule, accepted));
        let rules = rules.collect::<Result<Vec<_>, _>>()?;
        let filter = settings.filter.map(WhereFilter::new);
        Ok(Self {
            is_heavy: rules.iter().any(TransformRule::is_heavy)
                || filter.iter().any(WhereFilter::is_heavy),
            needs_kept_source,
            rules,
            context: TransformContext {
                hash_key,
                filter,
                max_payload_bytes,
                signature_headers: settings.signature_headers,
                replica_events: settings.replica_events,
                key_of_deletes: settings.key_of_deletes.as_deref().map(KeptFields::of),
            },
        })
    }

    pub(super) const fn is_off(&self) -> bool {
        self.rules.is_empty() && self.context.filter.is_none()
    }

    /// Applies the first matching rule, and returns whether the message is skipped, changed or
    /// unchanged. `_passed` proves that the checks have run, and `metadata` is the metadata that
    /// they read.
    pub(super) fn apply(
        &self,
        _passed: &Permitted,
        record: &Record,
        metadata: &SharedMetadata,
    ) -> Result<Effect, Box<Rejection>> {
        self.apply_traced(record, metadata, &mut StepTrace::off())
    }

    /// As [`apply`](Self::apply), but the message is not counted.
    pub(super) fn rehearse(
        &self,
        _passed: &Permitted,
        record: &Record,
        metadata: &SharedMetadata,
    ) -> Result<Effect, Box<Rejection>> {
        self.apply_traced(record, metadata, &mut StepTrace::uncounted())
    }

    fn apply_traced(
        &self,
        record: &Record,
        metadata: &SharedMetadata,
        trace: &mut StepTrace,
    ) -> Result<Effect, Box<Rejection>> {
        for rule in self.candidates(record) {
            let record = with_metadata(record, metadata);
            if let Some(outcome) = rule.apply(record, &self.context, trace) {
                return outcome;
            }
        }
        self.apply_without_rule(record, metadata, trace)
    }

    pub(super) fn has_rule_for(&self, record: &Record, metadata: &SharedMetadata) -> bool {
        let record = with_metadata(record, metadata);
        let mut rules = self.candidates(&record);
        rules.any(|rule| rule.takes(&record))
    }

    pub(super) fn can_bypass_masks(&self) -> bool {
        self.rules.iter().any(TransformRule::can_bypass_masks)
    }

    pub(super) fn may_bypass_masks(&self, record: &Record) -> bool {
        let mut rules = self.candidates(record);
        rules.any(|rule| rule.may_bypass_masks(record))
    }

    /// Applies `where` to a message that matches no rule.
    fn apply_without_rule(
        &self,
        record: &Record,
        metadata: &SharedMetadata,
        trace: &mut StepTrace,
    ) -> Result<Effect, Box<Rejection>> {
        if let Some(filter) = &self.context.filter
            && !filter.passes(&with_metadata(record, metadata), record.is_delete(), trace)?
        {
            return Ok(Effect::Skipped);
        }
        Ok(Effect::Unchanged)
    }

    /// Like [`apply`](Self::apply), but reports the result of each step, and does not require the
    /// checks.
    pub(super) fn explain(&self, record: &Record) -> TransformReport {
        let mut trace = StepTrace::on();
        for rule in self.candidates(record) {
            if let Some(outcome) = rule.apply(Cow::Borrowed(record), &self.context, &mut trace) {
                return TransformReport {
                    rule: Some(rule.key.clone()),
                    subject: Some(rule.subject().to_string()),
                    steps: trace.into_steps(),
                    outcome,
                };
            }
        }
        TransformReport {
            rule: None,
            subject: None,
            outcome: self.apply_without_rule(record, &record.metadata, &mut trace),
            steps: trace.into_steps(),
        }
    }

    /// Whether a rule can hide values in the body of this message.
    pub(super) fn hides_in_body(&self, envelope: &Envelope) -> bool {
        self.candidates(envelope).any(|rule| rule.hides_in_body)
    }

    /// Returns how often each condition and field path has matched.
    pub(super) fn readings(&self) -> impl Iterator<Item = MatchReport> {
        let of_filter = self.context.filter.iter().flat_map(WhereFilter::readings);
        of_filter.chain(self.rules.iter().flat_map(|rule| rule.counters.readings()))
    }

    pub(super) fn take_lacking_field_count(&self) -> u64 {
        let filter = self.context.filter.as_ref();
        filter.map_or(0, WhereFilter::take_lacking_field_count)
    }

    /// The rules for the subject, up to the first one without a condition.
    fn candidates(&self, envelope: &Envelope) -> impl Iterator<Item = &TransformRule> {
        let mut is_reachable = true;
        let matching = self
            .rules
            .iter()
            .filter(|rule| rule.subject().matches(&envelope.subject));
        matching.take_while(move |rule| std::mem::replace(&mut is_reachable, rule.has_condition()))
    }
}

/// Returns the record with `metadata` attached, so that expressions can read it. The record is
/// copied only if its metadata differs, which is rare.
fn with_metadata<'a>(record: &'a Record, metadata: &SharedMetadata) -> Cow<'a, Record> {
    let mut record = Cow::Borrowed(record);
    if record.metadata != *metadata {
        record.to_mut().set_metadata(metadata.clone());
    }
    record
}
