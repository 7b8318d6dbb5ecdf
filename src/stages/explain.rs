//! Explains which rules apply to one message and what each check decides, for `jetsink explain` and
//! other commands.
//!
//! The results come from the real [`Gate`], which runs the checks, so no rule is implemented twice.
//! To explain a single check or rule, this file opens a gate that has only that check or rule.
//! Rules for other subjects are emptied first, so that their keys and schemas are not read.

use jetsink_base::reason::Stage;
use jetsink_base::subject::SubjectPattern;
use jetsink_delivery::{Gate as _, Judgement, Rejection, Verdict};
use jetsink_message::envelope::{Envelope, SharedMetadata};
use jetsink_message::record::Record;

use super::authenticity::{Authenticity, AuthenticitySettings};
use super::encryption::{Encryption, EncryptionSettings};
use super::metadata::{MetadataReader, MetadataSettings, MetadataValues};
use super::policy::{Policy, PolicyRule, PolicySettings};
use super::transform::{Transform, TransformReport, TransformSettings};
use super::{Gate, GateError, GateSettings, SizeLimits};

/// Limits that no message exceeds.
const UNLIMITED: SizeLimits = SizeLimits {
    max_payload_bytes: usize::MAX,
    max_header_count: usize::MAX,
    max_header_name_bytes: usize::MAX,
    max_header_value_bytes: usize::MAX,
    max_headers_bytes: usize::MAX,
    max_label_count: usize::MAX,
    max_label_bytes: usize::MAX,
    max_labels_bytes: usize::MAX,
    max_mission_metadata_bytes: usize::MAX,
    max_standard_metadata_bytes: usize::MAX,
    max_normalized_record_bytes: usize::MAX,
    max_batch_messages: usize::MAX,
};

/// The result of the checks for one message.
#[derive(Debug)]
pub struct Explanation {
    /// The metadata of the message, as far as it can be read.
    pub metadata: SharedMetadata,
    /// Where each field of the metadata comes from.
    pub origins: Origins,
    /// The signature rule that applies.
    pub signature_rule: SignatureRuleFound,
    /// The policy rules for the subject, by their index, with the result of each alone.
    pub policy_rules: Vec<(usize, Finding)>,
    /// The authenticity check.
    pub authenticity: Finding,
    /// The size check.
    pub size: Finding,
    /// The policy.
    pub policy: Finding,
}

/// The result of one check alone.
#[derive(Debug)]
pub enum Finding {
    /// The message passes.
    Passes,
    /// The message passes, since the policy only warns. It would have been rejected otherwise.
    Warns(Box<Rejection>),
    /// The message is rejected.
    Fails(Box<Rejection>),
    /// Not checked, since a header that the check needs is malformed. This is the rejection for
    /// that header.
    NotReached(Box<Rejection>),
    /// A key or a schema cannot be read here.
    CannotJudge(GateError),
}

/// Where the metadata of a message comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origins {
    /// The priority.
    pub priority: Origin,
    /// The classification.
    pub classification: Origin,
    /// The labels.
    pub labels: Origin,
    /// The mission metadata.
    pub mission_metadata: Origin,
    /// The security labels.
    pub security_labels: Origin,
}

/// Where one field comes from. A header or a rule can also say that the field has no value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A header of the message.
    Header,
    /// The subject rule with this index.
    Rule(usize),
    /// The default.
    Default,
    /// Nothing sets it.
    Nowhere,
}

/// The signature rule for a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignatureRuleFound {
    /// The check is off.
    NotRequired,
    /// No rule matches.
    None {
        /// Messages without a rule pass.
        allowed: bool,
    },
    /// The rule with this index. It has no signature if it is an exemption.
    Rule(usize),
}

/// Explains the result of these checks for the message. Reads only the keys and schemas for its
/// subject.
#[must_use]
pub fn explain(settings: &GateSettings, envelope: &Envelope) -> Explanation {
    let settings = for_subject(settings, &envelope.subject);
    let no_checks = GateSettings {
        authenticity: Authenticity::NotRequired,
        size: UNLIMITED,
        policy: Policy::NotRequired,
        metadata: settings.metadata.clone(),
        transform: TransformSettings::default(),
        encryption: EncryptionSettings::default(),
    };
    let only_authenticity = GateSettings {
        authenticity: settings.authenticity.clone(),
        ..no_checks.clone()
    };
    let only_size = GateSettings {
        size: settings.size.clone(),
        ..no_checks.clone()
    };
    let only_policy = GateSettings {
        policy: settings.policy.clone(),
        ..no_checks.clone()
    };
    Explanation {
        metadata: run_gate(no_checks.clone(), envelope)
            .map_or(SharedMetadata::NONE, |judgement| judgement.metadata),
        origins: origins(&settings.metadata, envelope),
        signature_rule: signature_rule(&settings.authenticity, &envelope.subject),
        policy_rules: policy_rules(&settings.policy, &no_checks, envelope),
        authenticity: finding(Stage::Authenticity, only_authenticity, envelope),
        size: finding(Stage::Size, only_size, envelope),
        policy: finding(Stage::Policy, only_policy, envelope),
    }
}

/// Explains the transform alone. The record must have its metadata.
pub fn explain_transform(
    settings: &GateSettings,
    record: &Record,
) -> Result<TransformReport, GateError> {
    let settings = for_subject(settings, &record.subject);
    let transform = Transform::open(settings.transform, settings.size.max_payload_bytes)
        .map_err(super::StageError::from)?;
    Ok(transform.explain(record))
}

/// Encrypts the record with a throwaway key if a rule covers it, to show what the sink would get
/// without reading a key file.
pub fn encrypt_for_nobody(settings: &GateSettings, record: &mut Record) {
    let mut settings = settings.encryption.clone();
    settings.use_dummy_keys();
    if let Ok(encryption) = Encryption::open(settings)
        && let Ok(Some(mut content)) = encryption.encrypt(record)
    {
        record.transform(&mut content);
    }
}

/// The settings for one subject. Rules for other subjects stay in their places but ask for nothing,
/// so only the keys and schemas for this subject are read. Encryption reads no key: its envelopes
/// are for keys that nobody has.
#[must_use]
pub fn for_subject(settings: &GateSettings, subject: &str) -> GateSettings {
    let mut settings = settings.clone();
    settings.transform.narrow_to(subject);
    settings.encryption.use_dummy_keys();
    let found = signature_rule(&settings.authenticity, subject);
    if let Authenticity::Required(AuthenticitySettings { rules, .. }) = &mut settings.authenticity {
        for (index, rule) in rules.iter_mut().enumerate() {
            if found != SignatureRuleFound::Rule(index) {
                rule.signature = None;
            }
        }
    }
    if let Policy::Required(policy) = &mut settings.policy {
        for rule in &mut policy.rules {
            if !rule.subject.matches(subject) {
                *rule = PolicyRule::new(rule.subject.clone());
            }
        }
    }
    settings
}

/// Reads the metadata of a message.
///
/// # Errors
/// A header is malformed. The rejection is the one that the checks would give.
pub fn read_metadata(
    settings: &GateSettings,
    envelope: &Envelope,
) -> Result<SharedMetadata, Box<Rejection>> {
    let reading = MetadataReader::new(settings.metadata.clone()).read(envelope);
    reading.malformed.map_or(Ok(reading.metadata), Err)
}

fn run_gate(settings: GateSettings, envelope: &Envelope) -> Result<Judgement, GateError> {
    Gate::open(settings).map(|gate| gate.judge(envelope))
}

/// Runs a gate in whose `settings` only the check of `stage` is on, and returns that check's
/// result.
fn finding(stage: Stage, settings: GateSettings, envelope: &Envelope) -> Finding {
    match run_gate(settings, envelope).map(|judgement| judgement.verdict) {
        Ok(Verdict::Permitted) => Finding::Passes,
        Ok(Verdict::PermittedWithWarning(warning)) => Finding::Warns(warning),
        Ok(Verdict::Rejected(rejection)) if rejection.stage == stage => {
            Finding::Fails(rejection.into())
        }
        // The size check always runs and rejects malformed metadata. If it comes after this check,
        // this check has passed. If it comes before, this check did not run.
        Ok(Verdict::Rejected(rejection)) if rejection.stage > stage => Finding::Passes,
        Ok(Verdict::Rejected(rejection)) => Finding::NotReached(rejection.into()),
        Err(error) => Finding::CannotJudge(error),
    }
}

fn signature_rule(authenticity: &Authenticity, subject: &str) -> SignatureRuleFound {
    match authenticity {
        Authenticity::NotRequired => SignatureRuleFound::NotRequired,
        Authenticity::Required(settings) => {
            let first = settings
                .rules
                .iter()
                .position(|rule| rule.subject.matches(subject));
            first.map_or(
                SignatureRuleFound::None {
                    allowed: settings.allow_unmatched,
                },
                SignatureRuleFound::Rule,
            )
        }
    }
}

/// Runs each policy rule for the subject by itself, and returns the rule's index with its result.
fn policy_rules(
    policy: &Policy,
    no_checks: &GateSettings,
    envelope: &Envelope,
) -> Vec<(usize, Finding)> {
    let Policy::Required(settings) = policy else {
        return Vec::new();
    };
    let matching = settings
        .rules
        .iter()
        .enumerate()
        .filter(|(_, rule)| rule.subject.matches(&envelope.subject));
    let alone = |rule: &PolicyRule| PolicySettings {
        rules: vec![rule.clone()],
        ..settings.clone()
    };
    matching
        .map(|(index, rule)| {
            let settings = GateSettings {
                policy: Policy::Required(alone(rule)),
                ..no_checks.clone()
            };
            (index, finding(Stage::Policy, settings, envelope))
        })
        .collect()
}

/// Finds out whether each metadata field comes from a header, a rule or the default.
fn origins(settings: &MetadataSettings, envelope: &Envelope) -> Origins {
    let has = |name: &str| envelope.headers.all_ignoring_case(name).next().is_some();
    let of = |header: &str, is_set: fn(&MetadataValues) -> bool| {
        let rules = settings
            .rules
            .iter()
            .map(|rule| (&rule.subject, is_set(&rule.values)));
        origin(
            has(header),
            rules,
            &envelope.subject,
            is_set(&settings.defaults),
        )
    };
    Origins {
        priority: of(&settings.headers.priority, |values| {
            values.priority.is_some()
        }),
        classification: of(&settings.headers.classification, |values| {
            values.classification.is_some()
        }),
        labels: of(&settings.headers.labels, |values| values.labels.is_some()),
        mission_metadata: of(&settings.headers.mission_metadata, |values| {
            values.mission_metadata.is_some()
        }),
        security_labels: settings
            .security_labels
            .as_ref()
            .map_or(Origin::Nowhere, |labels| {
                let rules = labels.rules.iter().map(|rule| (&rule.subject, true));
                origin(
                    has(&labels.header),
                    rules,
                    &envelope.subject,
                    labels.default.is_some(),
                )
            }),
    }
}

/// Where a field comes from: its header, or the first subject rule that sets it, or the default.
fn origin<'a>(
    has_header: bool,
    rules: impl IntoIterator<Item = (&'a SubjectPattern, bool)>,
    subject: &str,
    has_default: bool,
) -> Origin {
    if has_header {
        return Origin::Header;
    }
    match rules
        .into_iter()
        .position(|(pattern, sets)| sets && pattern.matches(subject))
    {
        Some(index) => Origin::Rule(index),
        None if has_default => Origin::Default,
        None => Origin::Nowhere,
    }
}

#[cfg(test)]
mod tests {
    use jetsink_base::reason::ReasonCode;
    use jetsink_base::secret::{Secret, SecretSource};
    use jetsink_message::envelope::builder;

    use super::*;
    use crate::authenticity::{
        Algorithm, AuthenticityHeaders, AuthenticityRule, KeySettings, SignatureRule, SignedField,
    };

    fn pattern(text: &str) -> SubjectPattern {
        SubjectPattern::parse(text).unwrap()
    }

    fn signature(source: SecretSource) -> SignatureRule {
        SignatureRule {
            algorithm: Algorithm::HmacSha256,
            keys: vec![KeySettings {
                key_id: "k".into(),
                source,
                not_before: None,
                not_after: None,
            }],
            signed_fields: vec![SignedField::Subject],
        }
    }

    /// Rules for signatures on `src.*` except `src.open`, a missing key for `other.>`, required
    /// labels, and a small size limit.
    fn settings() -> GateSettings {
        let key = SecretSource::Inline(Secret::new(
            "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=".into(),
        ));
        let rule = |subject, signature| AuthenticityRule {
            subject: pattern(subject),
            signature,
        };
        let missing = SecretSource::Environment("JETSINK_NO_SUCH_KEY".into());
        let labels = PolicyRule {
            required_labels: vec!["audit".into()],
            ..PolicyRule::new(pattern(">"))
        };
        let priority = PolicyRule {
            require_priority: true,
            ..PolicyRule::new(pattern("src.a"))
        };
        GateSettings {
            authenticity: Authenticity::Required(AuthenticitySettings {
                headers: AuthenticityHeaders::default(),
                rules: vec![
                    rule("src.open", None),
                    rule("src.*", Some(signature(key))),
                    rule("other.>", Some(signature(missing))),
                ],
                allow_unmatched: false,
            }),
            size: SizeLimits {
                max_payload_bytes: 4,
                ..SizeLimits::default()
            },
            policy: Policy::Required(PolicySettings {
                only_warns: false,
                allow_unmatched: false,
                rules: vec![PolicyRule::new(pattern("nobody")), labels, priority],
            }),
            ..GateSettings::default()
        }
    }

    fn reason(finding: &Finding) -> Option<ReasonCode> {
        match finding {
            Finding::Fails(rejection) => Some(rejection.reason),
            Finding::Passes
            | Finding::Warns(_)
            | Finding::NotReached(_)
            | Finding::CannotJudge(_) => None,
        }
    }

    #[test]
    fn every_check_speaks_for_itself() {
        let settings = settings();
        let found = explain(&settings, &builder::envelope(1).payload("12345").build());
        assert_eq!(found.signature_rule, SignatureRuleFound::Rule(1));
        assert_eq!(
            reason(&found.authenticity),
            Some(ReasonCode::AlgorithmHeaderMissing)
        );
        assert_eq!(reason(&found.size), Some(ReasonCode::PayloadTooLarge));
        assert_eq!(
            reason(&found.policy),
            Some(ReasonCode::RequiredLabelMissing)
        );
        let rules: Vec<_> = found
            .policy_rules
            .iter()
            .map(|(index, rule)| (*index, reason(rule)))
            .collect();
        assert_eq!(
            rules,
            [
                (1, Some(ReasonCode::RequiredLabelMissing)),
                (2, Some(ReasonCode::PriorityRequired))
            ]
        );
    }

    #[test]
    fn unreadable_values_for_other_subjects_are_no_obstacle() {
        assert!(Gate::open(settings()).is_err());
        let open = builder::envelope(1)
            .subject("src.open")
            .header("Nats-Sinks-Labels", "audit")
            .build();
        let found = explain(&settings(), &open);
        for finding in [&found.authenticity, &found.size, &found.policy] {
            assert!(matches!(finding, Finding::Passes), "{finding:?}");
        }
        assert_eq!(found.signature_rule, SignatureRuleFound::Rule(0));
        let other = builder::envelope(1)
            .subject("other.a")
            .payload("12345")
            .build();
        let found = explain(&settings(), &other);
        assert!(matches!(found.authenticity, Finding::CannotJudge(_)));
        assert_eq!(reason(&found.size), Some(ReasonCode::PayloadTooLarge));
        let none = explain(&settings(), &builder::envelope(1).subject("x").build());
        assert_eq!(
            none.signature_rule,
            SignatureRuleFound::None { allowed: false }
        );
        assert_eq!(
            reason(&none.authenticity),
            Some(ReasonCode::SubjectNotCoveredByAuthenticityPolicy)
        );
    }

    #[test]
    fn malformed_metadata_is_told_by_the_check_whose_turn_it_is() {
        let mut settings = settings();
        settings.authenticity = Authenticity::NotRequired;
        let envelope = builder::envelope(1)
            .header("Nats-Sinks-Mission-Metadata", "{")
            .build();
        let found = explain(&settings, &envelope);
        assert!(matches!(found.authenticity, Finding::Passes));
        assert_eq!(
            reason(&found.size),
            Some(ReasonCode::MissionMetadataInvalid)
        );
        assert!(
            matches!(found.policy, Finding::NotReached(_)),
            "{:?}",
            found.policy
        );
        assert_eq!(found.origins.mission_metadata, Origin::Header);
        assert!(read_metadata(&settings, &envelope).is_err());
    }
}
