//! The [`Gate`], which runs each message through the stages before the sink: the checks of
//! authenticity, size and policy, then the transform, then encryption. Once opened, the stages do
//! no I/O and do not read the clock.
//!
//! Types fix the order: each check needs a value that only the check before it can make. So no
//! configuration and no mistake elsewhere can skip or reorder a check. Metadata is read before the
//! first check, since signatures cover it.
//!
//! The gate also counts how often each rule and each field path (such as `payload.id`) matches, so
//! that the pipeline can warn of those that never do; see `watch`.

pub mod authenticity;
pub mod coverage;
pub mod encryption;
pub mod explain;
pub mod metadata;
pub mod policy;
pub mod protection;
mod settings;
mod size;
pub mod transform;
pub mod watch;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use jetsink_base::reason::ReasonCode;
use jetsink_delivery::{self as delivery, Effect, Judgement, Rejection, Verdict};
use jetsink_message::envelope::{Envelope, SharedMetadata};
use jetsink_message::record::{Content, JsonBody, Record};
use parking_lot::{Mutex, RwLock};
use roaring::RoaringTreemap;

use self::authenticity::{AuthenticityCheck, KeyRingError};
use self::encryption::{Encryption, EncryptionError};
use self::metadata::{MetadataReader, ParsedMetadata};
use self::policy::{Permitted, PolicyCheck, PolicyError};
use self::transform::{Transform, TransformError};
use self::watch::{Horizon, ReachableSubjects, RuleMismatch, SinkWatch, SubjectWatch};
pub use settings::GateSettings;
pub use settings::SizeLimits;
pub(crate) use settings::UnmatchedSubjectAction;
pub use watch::RuleContext;

/// The stages that each message passes before the sink.
#[derive(Debug)]
pub struct Gate {
    /// A reload replaces all stages at once, so that no message meets both old and new stages.
    stages: RwLock<Arc<Stages>>,
    /// Whether the stream may delete acknowledged messages, so that a message that the transform
    /// skips would be lost. Changes only under the lock of `stages`.
    source_may_delete: AtomicBool,
    context: RuleContext,
    sink_watch: SinkWatch,
    declared_paths: watch::DeclaredPaths,
    /// The subjects that the stream and the consumer could deliver when the pipeline last attached
    /// to them.
    reach: Mutex<ReachableSubjects>,
    /// The sequences that a load skips, because a redrive has replaced their messages.
    replaced: RwLock<RoaringTreemap>,
}

/// The checks as one configuration describes them.
#[derive(Debug)]
struct Stages {
    metadata: MetadataReader,
    authenticity: AuthenticityCheck,
    size: SizeLimits,
    policy: PolicyCheck,
    transform: Transform,
    encryption: Encryption,
    subject_watch: SubjectWatch,
}

/// Why the checks cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct GateError(#[from] StageError);

#[derive(Debug, thiserror::Error)]
enum StageError {
    /// A key cannot be read or used.
    #[error(transparent)]
    Key(#[from] KeyRingError),
    /// The rules of the pre-sink policy cannot be used.
    #[error("the pre-sink policy cannot be used")]
    Policy(#[from] PolicyError),
    /// The rules of the transform cannot be used.
    #[error(transparent)]
    Transform(#[from] TransformError),
    /// The rules of encryption cannot be used.
    #[error(transparent)]
    Encryption(#[from] EncryptionError),
}

impl Gate {
    /// Opens the checks. Reads the keys and schemas that the settings name.
    ///
    /// # Errors
    /// A key or a schema cannot be read or used.
    pub fn open(settings: GateSettings) -> Result<Self, GateError> {
        Ok(Self {
            stages: RwLock::new(Arc::new(Stages::open(settings)?)),
            source_may_delete: AtomicBool::new(false),
            context: RuleContext::default(),
            sink_watch: SinkWatch::default(),
            declared_paths: watch::DeclaredPaths::default(),
            reach: Mutex::default(),
            replaced: RwLock::default(),
        })
    }

    /// Makes the gate also count the matches of the field paths in the sink's settings.
    pub fn with_context(self, context: &RuleContext) -> Self {
        Self {
            sink_watch: SinkWatch::new(context),
            context: context.clone(),
            ..self
        }
    }

    /// Suppresses "never matched" warnings for the sink's field paths that the Protobuf schemas of
    /// `rules` declare. Call it after [`with_context`](Self::with_context).
    pub fn with_schemas(self, rules: &transform::TransformSettings) -> Self {
        Self {
            declared_paths: watch::DeclaredPaths::new(rules, &self.context),
            ..self
        }
    }

    /// Notes which subjects the bound stream and durable can deliver.
    pub fn note_reach(&self, reach: ReachableSubjects) {
        *self.reach.lock() = reach;
    }

    /// Notes which messages the bound durable lists as replaced.
    pub fn note_replaced(&self, sequences: RoaringTreemap) {
        *self.replaced.write() = sequences;
    }

    pub fn reach(&self) -> ReachableSubjects {
        self.reach.lock().clone()
    }

    /// Whether a transform rule takes the message, which can depend on its `when`.
    fn meets_a_condition(&self, record: &Record) -> bool {
        let stages = self.stages();
        let metadata = stages.metadata.read(record).metadata;
        stages.transform.has_rule_for(record, &metadata)
    }

    /// Whether a message can be rejected as `mask_bypassed`.
    pub fn can_bypass_masks(&self) -> bool {
        self.stages().transform.can_bypass_masks()
    }

    /// The rejection `mask_bypassed`, if the message would get it. A pipeline asks first and then
    /// holds, because the fault is in its rules, and not in the message.
    pub fn mask_bypass(&self, record: &Record) -> Option<Rejection> {
        let stages = self.stages();
        if !stages.transform.may_bypass_masks(record) {
            return None;
        }
        let judgement = stages.check(record, &record.json_body(), |permitted, metadata| {
            stages.transform.rehearse(permitted, record, metadata)
        });
        let Verdict::Rejected(rejection) = judgement.verdict else {
            return None;
        };
        (rejection.reason == ReasonCode::MaskBypassed).then_some(rejection)
    }

    /// Returns the match counts of each rule and field path. A reload resets the counts of the
    /// rules.
    pub fn readings(&self) -> Vec<watch::MatchReport> {
        let stages = self.stages();
        let of_rules = stages
            .subject_watch
            .readings()
            .chain(stages.transform.readings());
        let of_sink = self
            .sink_watch
            .readings()
            .filter(|reading| !self.declared_paths.is_declared_but_unseen(reading));
        of_rules.chain(of_sink).collect()
    }

    /// How many messages `transform.where` has skipped because they lack one of its fields, since
    /// the last call or reload.
    pub fn take_lacking_field_count(&self) -> u64 {
        self.stages().transform.take_lacking_field_count()
    }

    /// The payload fields that no column has read so far.
    pub fn fields_without_column(&self) -> watch::unmapped::FieldsWithoutColumn {
        self.sink_watch.fields_without_column()
    }

    /// Those of them that the setting `known_fields` does not list.
    pub fn unknown_fields(&self) -> watch::unmapped::FieldsWithoutColumn {
        self.sink_watch.unknown_fields(&self.context)
    }

    /// The rules and paths that cannot match, have never matched, or have stopped matching.
    pub fn mismatches(&self, horizon: Horizon) -> Vec<RuleMismatch> {
        let stages = self.stages();
        let rules = stages.subject_watch.rules();
        let flaws = watch::flaws_of_subjects(rules, &self.reach.lock(), &self.context);
        watch::mismatches(&self.readings(), &flaws, horizon)
    }

    /// The security checks that are off. The daemon logs them at start.
    #[must_use]
    pub fn absent_checks(&self) -> Vec<&'static str> {
        let stages = self.stages();
        let authenticity = stages.authenticity.is_off().then_some("authenticity");
        let policy = stages.policy.is_off().then_some("policy");
        authenticity.into_iter().chain(policy).collect()
    }

    /// Replaces all checks. Reads the keys and schemas again.
    ///
    /// # Errors
    /// A key or a schema cannot be read or used, or a new `keep` would lose messages. The old
    /// checks stay in use.
    pub fn replace(&self, settings: GateSettings) -> Result<(), GateError> {
        let new_stages = Arc::new(Stages::open(settings)?);
        let mut stages = self.stages.write();
        if new_stages.transform.needs_kept_source && self.source_may_delete.load(Ordering::Relaxed)
        {
            return Err(StageError::from(TransformError::SkipLoss).into());
        }
        *stages = new_stages;
        Ok(())
    }

    /// Notes whether the stream is known to keep acknowledged messages, for later calls of
    /// [`replace`](Self::replace). Returns whether the present rules require such a stream.
    pub fn note_source(&self, keeps_settled: bool) -> bool {
        let stages = self.stages.write();
        self.source_may_delete
            .store(!keeps_settled, Ordering::Relaxed);
        stages.transform.needs_kept_source
    }

    /// The ids of the keys in use, each once, in the order of the rules.
    #[must_use]
    pub fn key_ids(&self) -> Vec<String> {
        self.stages().authenticity.key_ids()
    }

    /// Drops the data keys of encryption, so that memory holds nothing that opens earlier records.
    pub fn forget_data_keys(&self) {
        self.stages().encryption.forget_data_keys();
    }

    fn stages(&self) -> Arc<Stages> {
        Arc::clone(&self.stages.read())
    }
}

impl Stages {
    fn open(settings: GateSettings) -> Result<Self, StageError> {
        Ok(Self {
            subject_watch: SubjectWatch::new(&settings),
            authenticity: AuthenticityCheck::open(settings.authenticity, &settings.metadata)?,
            metadata: MetadataReader::new(settings.metadata),
            policy: PolicyCheck::open(settings.policy)?,
            transform: Transform::open(settings.transform, settings.size.max_payload_bytes)?,
            encryption: Encryption::open(settings.encryption)?,
            size: settings.size,
        })
    }

    /// Runs the checks, and then `transform` if they pass.
    fn check(
        &self,
        envelope: &Envelope,
        body: &JsonBody<'_>,
        transform: impl FnOnce(&Permitted, &SharedMetadata) -> Result<Effect, Box<Rejection>>,
    ) -> Judgement {
        let reading = self.metadata.read(envelope);
        let passed = self
            .run_checks(envelope, body, &reading)
            .and_then(|permitted| {
                let effect = transform(&permitted, &reading.metadata)?;
                Ok((permitted.warning, effect))
            });
        let (verdict, effect) = match passed {
            Ok((None, effect)) => (Verdict::Permitted, effect),
            Ok((Some(warning), effect)) => (Verdict::PermittedWithWarning(warning), effect),
            Err(rejection) => (Verdict::Rejected(*rejection), Effect::Unchanged),
        };
        Judgement {
            verdict,
            metadata: reading.metadata,
            effect,
        }
    }

    /// Runs all stages on a record, and counts the matches of rules and field paths.
    fn check_record(&self, record: &Record, sink_watch: &SinkWatch) -> Judgement {
        self.subject_watch.observe(record);
        self.check(record, &record.json_body(), |permitted, metadata| {
            let transformed = self.transform.apply(permitted, record, metadata)?;
            sink_watch.observe(record, metadata, &transformed);
            self.encryption.apply(record, transformed)
        })
    }

    fn run_checks(
        &self,
        envelope: &Envelope,
        body: &JsonBody<'_>,
        reading: &ParsedMetadata,
    ) -> Result<Permitted, Box<Rejection>> {
        let authentic = self.authenticity.check(envelope, reading)?;
        let bounded = size::check(authentic, body, &self.size, self.metadata.headers())?;
        self.policy.check(&bounded, body)
    }
}

impl delivery::Gate for Gate {
    fn judge(&self, envelope: &Envelope) -> Judgement {
        let stages = self.stages();
        if !(stages.transform.is_off() && stages.encryption.is_off()) {
            return stages.check_record(&Record::new(envelope.clone()), &self.sink_watch);
        }
        // The checks alone need no `Record`, which saves a clone of the message.
        let body = JsonBody::new(&envelope.payload);
        stages.check(envelope, &body, |_, _| Ok(Effect::Unchanged))
    }

    fn check_record(&self, record: &Record) -> Judgement {
        if self.replaced.read().contains(record.stream_sequence) {
            return Judgement {
                verdict: Verdict::Permitted,
                metadata: SharedMetadata::default(),
                effect: Effect::Skipped,
            };
        }
        self.stages().check_record(record, &self.sink_watch)
    }

    fn encrypt(&self, envelope: &Envelope) -> Result<Option<Content>, Box<Rejection>> {
        self.stages().encryption.encrypt(envelope)
    }

    fn hides_in_body(&self, envelope: &Envelope) -> bool {
        self.stages().transform.hides_in_body(envelope)
    }

    fn is_heavy(&self) -> bool {
        let stages = self.stages();
        stages.authenticity.is_heavy() || stages.policy.is_heavy() || stages.transform.is_heavy
    }
}

#[cfg(test)]
mod tests;
