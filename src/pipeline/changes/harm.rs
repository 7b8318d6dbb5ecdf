//! What a start would harm, and the refusal that says so.

use std::fmt;

use jetsink_base::reason::ReasonCode;
use jetsink_config::{ConsumerSetting, Settings};
use jetsink_diagnostics::{Code, Finding};
use jetsink_nats::{ConsumerSettings, NatsError};

use super::acceptance::{Scope, has_name, is_listed};

/// Accepts for good that a pipeline goes on in another or a new destination.
pub(super) const DESTINATION_ROTATES: &str = "destination_rotates";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HarmKind {
    MaskLost,
    EncryptionLost,
    SignaturesLost,
    PolicyLost,
    SettingLost,
    FilterLost,
    FilterChanged,
    HashKeyChanged,
    ColumnsLost,
    VariableUnset,
    DestinationChanged,
    DirectoryChanged,
    SharedRuleLost,
    PayloadUndecided,
    MaskSkipped,
    MaskBypassed,
    SubjectsUnmasked,
    SubjectsUnencrypted,
    ExpiryUnmarked,
    DeletesLost,
    DeletesAll,
    DeletesUnmarked,
    TableUnlogged,
    LettersInMemory,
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
    /// The name in `consumer.accept`, and the code of the finding.
    const fn names(self) -> (&'static str, Code) {
        match self {
            Self::MaskLost => ("mask_lost", Code::PipelineChanged),
            Self::EncryptionLost => ("encryption_lost", Code::PipelineChanged),
            Self::SignaturesLost => ("signatures_lost", Code::PipelineChanged),
            Self::PolicyLost => ("policy_lost", Code::PipelineChanged),
            Self::SettingLost => ("setting_lost", Code::PipelineChanged),
            Self::FilterLost => ("filter_lost", Code::PipelineChanged),
            Self::FilterChanged => ("filter_changed", Code::PipelineChanged),
            Self::HashKeyChanged => ("hash_key_changed", Code::PipelineChanged),
            Self::ColumnsLost => ("columns_lost", Code::PipelineChanged),
            Self::VariableUnset => ("variable_unset", Code::PipelineChanged),
            Self::DestinationChanged => ("destination_changed", Code::PipelineChanged),
            Self::DirectoryChanged => ("directory_changed", Code::PipelineChanged),
            Self::SharedRuleLost => ("shared_rule_lost", Code::PipelineChanged),
            Self::PayloadUndecided => ("payload_undecided", Code::DeadLetterUnmasked),
            Self::MaskSkipped => ("mask_skipped", Code::PipelineChanged),
            Self::MaskBypassed => (ReasonCode::MaskBypassed.as_str(), Code::SubjectUnmasked),
            Self::SubjectsUnmasked => ("subjects_unmasked", Code::SubjectUnmasked),
            Self::SubjectsUnencrypted => ("subjects_unencrypted", Code::SubjectUnencrypted),
            Self::ExpiryUnmarked => ("expiry_unmarked", Code::SinkTable),
            Self::DeletesLost => ("deletes_lost", Code::SinkTable),
            Self::DeletesAll => ("deletes_all", Code::CannotStart),
            Self::DeletesUnmarked => ("deletes_unmarked", Code::SinkTable),
            Self::TableUnlogged => ("table_unlogged", Code::SinkTable),
            Self::LettersInMemory => ("letters_in_memory", Code::DeadLetterVolatile),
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

    pub(super) const fn name(self) -> &'static str {
        self.names().0
    }

    /// Whether `consumer.accept` has an entry of this kind, whatever it names.
    pub(crate) fn is_listed_by(self, consumer: &ConsumerSettings) -> bool {
        is_listed(self.name(), &consumer.accept)
    }
}

/// Something that the pipeline would lose, repeat or expose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Harm {
    pub kind: HarmKind,
    pub scope: Scope,
    pub seen: String,
    pub remedy: String,
}

impl Harm {
    pub(super) fn is_accepted(&self, consumer: &ConsumerSettings) -> bool {
        let is_move = matches!(
            self.kind,
            HarmKind::DestinationChanged | HarmKind::DestinationGone
        );
        (is_move && is_listed(DESTINATION_ROTATES, &consumer.accept))
            || (self.is_acceptable() && self.missing_entries(&consumer.accept).is_empty())
    }

    fn is_acceptable(&self) -> bool {
        self.scope != Scope::Unacceptable
    }

    pub(super) fn missing_entries(&self, accepted: &[String]) -> Vec<String> {
        self.scope.missing_entries(self.kind.name(), accepted)
    }
}

/// The list that keeps the `accepted` entries, and also accepts the `harms`.
pub(super) fn accepting(harms: &[Harm], accepted: &[String]) -> ConsumerSetting {
    let mut entries = accepted.to_vec();
    for harm in harms {
        entries.extend(harm.missing_entries(&entries));
    }
    ConsumerSetting::Accept(entries)
}

/// The harms that the settings do not accept. There is at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    harms: Vec<Harm>,
    /// Sentences about the messages that wait in the stream.
    notes: Vec<String>,
    /// The setting that accepts the harms, as far as they can be accepted.
    acceptance: String,
}

impl Refusal {
    /// # Errors
    /// `consumer.accept` does not permit one of the `harms`.
    pub fn unless_accepted(mut harms: Vec<Harm>, settings: &Settings) -> Result<(), Self> {
        let consumer = &settings.consumer;
        harms.retain(|harm| !harm.is_accepted(consumer));
        harms.dedup();
        if harms.is_empty() {
            return Ok(());
        }
        Err(Self {
            acceptance: settings
                .location
                .advice(&[accepting(&harms, &consumer.accept)]),
            harms,
            notes: Vec::new(),
        })
    }

    /// Advises a flag even if the pipeline has a file, since the entry is of no use afterwards. For the
    /// same reason, it leaves out the entries of earlier loads.
    pub(super) fn for_one_command(mut self, settings: &Settings) -> Self {
        let mut accepted = settings.consumer.accept.clone();
        accepted.retain(|entry| !has_name(entry, HarmKind::LoadRepeats.name()));
        self.acceptance = accepting(&self.harms, &accepted).as_flag();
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

    pub fn findings(&self) -> Vec<Finding> {
        let finding = |harm: &Harm| {
            let (_, code) = harm.kind.names();
            let mut remedy = harm.remedy.clone();
            if harm.is_acceptable() {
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
        if self.harms.iter().any(Harm::is_acceptable) {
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
