//! What a start would harm, and the tokens with which `consumer.accept` permits it.
//!
//! Users keep tokens in their files, so the inputs of a token must never change.

use std::fmt;

use jetsink_base::text::short_digest;
use jetsink_config::{Settings, accept_flag};
use jetsink_diagnostics::{Code, Finding};
use jetsink_nats::{ConsumerSettings, NatsError};

const TOKEN_DIGEST_BYTES: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HarmKind {
    MaskLost,
    EncryptionLost,
    SignaturesLost,
    PolicyLost,
    SettingLost,
    FilterChanged,
    HashKeyChanged,
    ColumnsLost,
    VariableUnset,
    DestinationChanged,
    DirectoryChanged,
    SharedRuleLost,
    PayloadUndecided,
    MaskSkipped,
    SubjectsUnmasked,
    SubjectsUnencrypted,
    ExpiryUnmarked,
    DeletesLost,
    DeletesAll,
    TriggersFire,
    ZoneUndecided,
    TimesShifted,
    TypeChanged,
    OldRowsKept,
    SourceTablesMixed,
    Misread,
    GatewayLoop,
    CopyLoop,
    Replay,
    LoadRepeats,
    SegmentsUnindexed,
    ForeignFiles,
    OtherFormat,
    RestoredMessages,
    DiskMissing,
    DestinationGone,
    LedgerBehind,
    DurableAhead,
}

impl HarmKind {
    /// The first part of the token, and the code of the finding.
    const fn names(self) -> (&'static str, Code) {
        match self {
            Self::MaskLost => ("mask_lost", Code::PipelineChanged),
            Self::EncryptionLost => ("encryption_lost", Code::PipelineChanged),
            Self::SignaturesLost => ("signatures_lost", Code::PipelineChanged),
            Self::PolicyLost => ("policy_lost", Code::PipelineChanged),
            Self::SettingLost => ("setting_lost", Code::PipelineChanged),
            Self::FilterChanged => ("filter_changed", Code::PipelineChanged),
            Self::HashKeyChanged => ("hash_key_changed", Code::PipelineChanged),
            Self::ColumnsLost => ("columns_lost", Code::PipelineChanged),
            Self::VariableUnset => ("variable_unset", Code::PipelineChanged),
            Self::DestinationChanged => ("destination_changed", Code::PipelineChanged),
            Self::DirectoryChanged => ("directory_changed", Code::PipelineChanged),
            Self::SharedRuleLost => ("shared_rule_lost", Code::PipelineChanged),
            Self::PayloadUndecided => ("payload_undecided", Code::DeadLetterUnmasked),
            Self::MaskSkipped => ("mask_skipped", Code::PipelineChanged),
            Self::SubjectsUnmasked => ("subjects_unmasked", Code::SubjectUnmasked),
            Self::SubjectsUnencrypted => ("subjects_unencrypted", Code::SubjectUnencrypted),
            Self::ExpiryUnmarked => ("expiry_unmarked", Code::SinkTable),
            Self::DeletesLost => ("deletes_lost", Code::SinkTable),
            Self::DeletesAll => ("deletes_all", Code::CannotStart),
            Self::OldRowsKept => ("old_rows_kept", Code::SinkTable),
            Self::SourceTablesMixed => ("source_tables_mixed", Code::SinkTable),
            Self::Misread => ("misread", Code::CannotStart),
            Self::TriggersFire => ("triggers_fire", Code::SinkTable),
            Self::ZoneUndecided => ("zone_undecided", Code::SinkTable),
            Self::TimesShifted => ("times_shifted", Code::SinkTable),
            Self::TypeChanged => ("type_changed", Code::SinkTable),
            Self::GatewayLoop => ("loop", Code::GatewayLoop),
            Self::CopyLoop => ("loop", Code::SinkStream),
            Self::Replay => ("replay", Code::EffectsRepeated),
            Self::LoadRepeats => ("load_repeats", Code::EffectsRepeated),
            Self::SegmentsUnindexed => ("replay", Code::SegmentsUnindexed),
            Self::ForeignFiles => ("replay", Code::ForeignFiles),
            Self::OtherFormat => ("other_format", Code::ForeignFiles),
            Self::RestoredMessages => ("replay", Code::RestoredMessages),
            Self::DiskMissing => ("disk_missing", Code::DirectoryUnused),
            Self::DestinationGone => ("destination_gone", Code::DestinationNew),
            Self::LedgerBehind => ("ledger_behind", Code::LedgerBehind),
            Self::DurableAhead => ("durable_ahead", Code::DurableAhead),
        }
    }
}

/// Something that the pipeline would lose, repeat or expose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Harm {
    pub kind: HarmKind,
    /// Tells this harm from others of its kind. It has no path, host or moving position, so that
    /// each machine finds the same token.
    pub mark: String,
    pub seen: String,
    pub remedy: String,
}

impl Harm {
    pub(super) fn token(&self, consumer: &ConsumerSettings) -> String {
        let (name, _) = self.kind.names();
        let durable = without_partition_number(&consumer.durable, consumer);
        let text = [&consumer.stream, durable, name, &self.mark].join("\n");
        format!("{name}:{}", short_digest(&text, TOKEN_DIGEST_BYTES))
    }

    pub(super) fn is_accepted(&self, consumer: &ConsumerSettings) -> bool {
        self.has_token() && consumer.accept.contains(&self.token(consumer))
    }

    /// `include_payload`, `time_zone` and `--durable` already are the ways to accept the first three.
    fn has_token(&self) -> bool {
        !matches!(
            self.kind,
            HarmKind::PayloadUndecided
                | HarmKind::ZoneUndecided
                | HarmKind::FilterChanged
                | HarmKind::Misread
        )
    }
}

/// The accepted tokens, and those of the `harms`.
fn tokens(harms: &[Harm], consumer: &ConsumerSettings) -> Vec<String> {
    let acceptable = harms.iter().filter(|harm| harm.has_token());
    let accepted = consumer.accept.iter().cloned();
    accepted
        .chain(acceptable.map(|harm| harm.token(consumer)))
        .collect()
}

/// The name that all partitions share, so that one token serves them all.
pub(super) fn without_partition_number<'a>(
    durable: &'a str,
    consumer: &ConsumerSettings,
) -> &'a str {
    let suffix = consumer.partition.map(|number| format!("-{number}"));
    let shared = suffix.and_then(|suffix| durable.strip_suffix(&suffix));
    shared.unwrap_or(durable)
}

/// The harms that the settings do not accept. There is at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    harms: Vec<Harm>,
    /// Sentences about the messages that wait in the stream.
    notes: Vec<String>,
    /// The setting that accepts those harms that have a token.
    acceptance: String,
}

impl Refusal {
    /// # Errors
    /// `consumer.accept` lacks the token of one of the `harms`.
    pub fn unless_accepted(mut harms: Vec<Harm>, settings: &Settings) -> Result<(), Self> {
        let consumer = &settings.consumer;
        harms.retain(|harm| !harm.is_accepted(consumer));
        if harms.is_empty() {
            return Ok(());
        }
        Err(Self {
            acceptance: settings.location.accept_setting(&tokens(&harms, consumer)),
            harms,
            notes: Vec::new(),
        })
    }

    /// Advises a flag even if the pipeline has a file, since the token is of no use afterwards. For the
    /// same reason, it leaves out the tokens of earlier loads.
    pub(super) fn for_one_command(mut self, settings: &Settings) -> Self {
        let mut consumer = settings.consumer.clone();
        let (name, _) = HarmKind::LoadRepeats.names();
        consumer.accept.retain(|token| !token.starts_with(name));
        self.acceptance = accept_flag(&tokens(&self.harms, &consumer));
        self
    }

    pub(super) fn with_notes(mut self, notes: impl IntoIterator<Item = String>) -> Self {
        self.notes.extend(notes);
        self
    }

    pub(super) fn has(&self, kind: HarmKind) -> bool {
        self.harms.iter().any(|harm| harm.kind == kind)
    }

    /// The code of the first harm.
    pub fn code(&self) -> Code {
        let first = self.harms.first();
        first.map_or(Code::PipelineChanged, |harm| harm.kind.names().1)
    }

    pub(crate) fn findings(&self) -> Vec<Finding> {
        let finding = |harm: &Harm| {
            let (_, code) = harm.kind.names();
            let mut remedy = harm.remedy.clone();
            if harm.has_token() {
                remedy = format!("{remedy}\nor accept this with: {}", self.acceptance);
            }
            Finding::refusal(code, &harm.seen, remedy)
        };
        self.harms.iter().map(finding).collect()
    }

    /// For a log or a status, which have one line for each event.
    pub fn on_one_line(&self) -> String {
        let text = self.to_string();
        let text = text.replace(":\n  ", ": ").replace(".\n", ". ");
        text.replace("\n  ", "; ").replace('\n', "; ")
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lines = Vec::new();
        for Harm { seen, remedy, .. } in &self.harms {
            // A full stop would be copied with a command that ends the remedy.
            let ends_with_command = remedy
                .lines()
                .last()
                .is_some_and(|line| line.starts_with(' '));
            let end = if ends_with_command { "" } else { "." };
            lines.push(format!("{seen}; {remedy}{end}"));
        }
        lines.extend(self.notes.iter().cloned());
        if self.harms.iter().any(Harm::has_token) {
            lines.push(format!(
                "To go on regardless, accept this with:\n  {}",
                self.acceptance
            ));
        }
        formatter.write_str(&lines.join("\n"))
    }
}

impl std::error::Error for Refusal {}

/// Each command already ends with 78 for wrong settings.
impl From<Refusal> for NatsError {
    fn from(refusal: Refusal) -> Self {
        Self::Settings(refusal.to_string())
    }
}
