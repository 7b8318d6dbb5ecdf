//! Reports rules and field paths that do not fit the messages.
//!
//! A flaw follows from the configuration and the schemas alone, and becomes a finding. A mismatch
//! is counted on real messages, and becomes a lasting warning and a line in the summary of a
//! backfill. A backfill is a run that ends when a range of the stream is settled.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::activity::QuietSleep;
use jetsink_base::subject::without_partition;
use jetsink_base::text::counted;
use jetsink_config::Settings;
use jetsink_diagnostics::{Code, Finding, LEDGER_STEPS, Warning};
use jetsink_jetstream::api::{ConsumerInfo, StreamInfo};
use jetsink_stages::Gate;
use jetsink_stages::watch::unmapped::FieldsWithoutColumn;
use jetsink_stages::watch::{
    Flaw, FlawKind, Horizon, MatchKind, MismatchStake, ReachableSubjects, RuleMismatch,
    flaws_of_paths, flaws_of_subjects, subject_rules,
};
use jetsink_telemetry::{Health, LogFormat, Metrics};
use tracing::{info, warn};

use super::backfill::Backfill;

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Further mismatches are only counted, so that a generated list of paths cannot flood the log.
const MAX_LISTED_MISMATCHES: usize = 50;

/// The filters of the durable, without the token of its partition.
pub fn filters_in_effect(settings: &Settings, durable: Option<&ConsumerInfo>) -> Vec<String> {
    let configured = settings.consumer.published_filters();
    let Some(durable) = durable.filter(|_| configured.is_empty()) else {
        return configured;
    };
    let filters = durable.config.filters().into_iter();
    filters
        .map(|filter| without_partition(filter, settings.consumer.partition))
        .collect()
}

/// The subjects that can reach the stages, as far as stream and durable are known.
pub fn reach(
    settings: &Settings,
    stream: Option<&StreamInfo>,
    durable: Option<&ConsumerInfo>,
) -> ReachableSubjects {
    ReachableSubjects::new(
        stream.map(|stream| &stream.config),
        &filters_in_effect(settings, durable),
        settings.consumer.partitions.count.is_some(),
    )
}

/// The mistakes in the rules that configuration, schemas and `reach` prove. It reads files.
pub fn review_rules(settings: &Settings, reach: &ReachableSubjects) -> Vec<Finding> {
    let rules = subject_rules(&settings.gate);
    let mut flaws = flaws_of_subjects(&rules, reach, &settings.rule_context);
    flaws.extend(flaws_of_paths(
        &settings.gate.transform,
        &settings.rule_context,
        reach,
    ));
    flaws.into_iter().map(finding).collect()
}

/// Logs what is wrong with the rules at a start or a reload. [`RuleWatch`] reports their subjects.
pub(super) fn log_flaws(settings: &Settings) {
    let transform = &settings.gate.transform;
    let flaws = flaws_of_paths(
        transform,
        &settings.rule_context,
        &reach(settings, None, None),
    );
    for finding in flaws.into_iter().map(finding) {
        warn!(code = finding.code.as_str(), "{}", finding.text());
    }
    if let Some(warning) = transform.hash_key_warning() {
        warn!("{warning}");
    }
}

fn finding(flaw: Flaw) -> Finding {
    let code = match flaw.kind {
        FlawKind::ForOtherPipelines => {
            let text = format!(
                "{}; it comes from a shared file, and may be for other pipelines",
                flaw.seen
            );
            return Finding::info(Code::RuleUnreachable, text);
        }
        FlawKind::Unreachable | FlawKind::UnusedKey => Code::RuleUnreachable,
        FlawKind::NotInSchema => Code::PathNotInSchema,
        FlawKind::ImpossibleComparison => Code::ComparisonImpossible,
        FlawKind::DoubtfulExpression => Code::ExpressionDoubtful,
    };
    Finding::warning(code, flaw.seen, flaw.remedy)
}

/// How to store the fields that have no column.
pub(super) fn new_field_advice(settings: &Settings) -> String {
    if settings.sink_facts().has_ledger() {
        return format!(
            "jetsink check --connect prints a line for each field. To store a field, {LEDGER_STEPS}"
        );
    }
    format!(
        "to list and add such fields, run: {}",
        settings.location.add_columns_command()
    )
}

/// Reports the mismatches that the stages of one pipeline have counted.
#[derive(Debug)]
pub(super) struct RuleWatch {
    gate: Arc<Gate>,
    health: Health,
    metrics: Arc<Metrics>,
    /// How to store the fields that have no column.
    new_field_advice: String,
}

impl RuleWatch {
    pub(super) fn new(
        gate: Arc<Gate>,
        health: Health,
        metrics: Arc<Metrics>,
        new_field_advice: String,
    ) -> Self {
        Self {
            gate,
            health,
            metrics,
            new_field_advice,
        }
    }

    /// Keeps the warnings current until it is dropped.
    pub(super) async fn follow(self: Arc<Self>, is_backfill: bool) {
        loop {
            self.health
                .activity()
                .sleep(REPORT_INTERVAL, QuietSleep::PollInterval)
                .await;
            let mut mismatches = self.gate.mismatches(Horizon::Open);
            if is_backfill {
                // The one message that a filter looks for can be the last of the range.
                mismatches.retain(|mismatch| mismatch.role != MatchKind::Keep);
            }
            self.report(&mismatches);
            if let Some(warning) = self.note_fields_without_column() {
                warn!("{warning}");
            }
            self.count_lacking_fields();
        }
    }

    fn count_lacking_fields(&self) {
        let count = self.gate.take_lacking_field_count();
        self.metrics.messages_lacking_field.add(count);
    }

    /// Keeps the status current. Returns a warning if further fields are not stored.
    fn note_fields_without_column(&self) -> Option<String> {
        let FieldsWithoutColumn {
            lines,
            are_in_payload,
        } = self.gate.unknown_fields();
        let count = lines.len();
        let earlier = if are_in_payload {
            self.health.replace_fields_in_payload(lines)
        } else {
            self.health.replace_missing_columns(lines)
        };
        if count <= earlier.len() {
            return None;
        }
        self.health.changed(format!(
            "the table has no column for {}",
            counted(count, "field")
        ));
        if let Some(hint) = self.fields_in_payload_hint() {
            info!("{hint}");
        }
        self.unstored_fields_warning()
    }

    fn fields_in_payload_hint(&self) -> Option<String> {
        let count = self.health.fields_in_payload().len();
        (count > 0).then(|| {
            format!(
                "the messages have {} that the table stores only within the payload; {}",
                counted(count, "field"),
                self.new_field_advice
            )
        })
    }

    /// The names of the fields are parts of payloads, so the warning only counts them.
    fn unstored_fields_warning(&self) -> Option<String> {
        let count = self.health.missing_columns().len();
        (count > 0).then(|| {
            format!(
                "the messages have {} that no column stores (list those that you do not want in known_fields); {}",
                counted(count, "field"),
                self.new_field_advice
            )
        })
    }

    /// Returns the mismatches at the end of a backfill. For a durable's first run, a few messages are
    /// all the evidence. In a later run, they need not have a rare subject. An empty column can always
    /// be that of an optional field, unless another field has no column.
    fn final_mismatches(&self, backfill: &Backfill) -> Vec<RuleMismatch> {
        let certain = self.gate.mismatches(Horizon::Open);
        let has_unknown_field = !self.gate.unknown_fields().lines.is_empty();
        let mut mismatches = self.gate.mismatches(Horizon::Final);
        mismatches.retain(|mismatch| {
            let is_likely = match mismatch.stake {
                MismatchStake::Exposure => true,
                MismatchStake::EmptyColumn => has_unknown_field,
                MismatchStake::Other => !backfill.is_continued(),
            };
            is_likely || certain.iter().any(|other| other.id == mismatch.id)
        });
        mismatches
    }

    /// Joins the empty columns and the unknown fields in one warning, since a rename causes both.
    /// Returns whether there are both.
    fn join_as_rename(&self, mismatches: &mut Vec<RuleMismatch>) -> bool {
        let unknown = self.gate.unknown_fields().lines.len();
        let is_empty = |mismatch: &mut RuleMismatch| {
            unknown > 0 && mismatch.stake == MismatchStake::EmptyColumn
        };
        let empty: Vec<_> = mismatches.extract_if(.., is_empty).collect();
        let Some(first) = empty.first() else {
            return false;
        };
        let texts: Vec<_> = empty
            .iter()
            .map(|mismatch| mismatch.text.as_str())
            .collect();
        mismatches.push(RuleMismatch {
            text: format!(
                "{}; and the messages have {} that no column reads. If a field was renamed, correct its column's line; {}",
                texts.join("; "),
                counted(unknown, "field"),
                self.new_field_advice
            ),
            ..first.clone()
        });
        true
    }

    /// Reports the mismatches when the pipeline ends.
    pub(super) fn finish(&self, backfill: Option<&Backfill>, format: LogFormat) {
        let is_new = self.note_fields_without_column().is_some();
        let mut of_backfill =
            backfill.map_or_else(Vec::new, |backfill| self.final_mismatches(backfill));
        let is_rename = self.join_as_rename(&mut of_backfill);
        if let Some(warning) = self.unstored_fields_warning().filter(|_| !is_rename) {
            let is_in_summary = backfill.is_some_and(|backfill| backfill.note_warning(&warning));
            if is_new && (!is_in_summary || format == LogFormat::Json) {
                warn!("{warning}");
            }
        }
        self.count_lacking_fields();
        let Some(backfill) = backfill else {
            // A mask that hides nothing has exposed data, however few the messages were.
            let mut mismatches = self.gate.mismatches(Horizon::Final);
            mismatches.retain(|mismatch| mismatch.role == MatchKind::Hide);
            let others = self.gate.mismatches(Horizon::Open).into_iter();
            mismatches.extend(others.filter(|mismatch| mismatch.role != MatchKind::Hide));
            return self.report(&mismatches);
        };
        backfill.set_hint(self.fields_in_payload_hint().filter(|_| !is_rename));
        let mut to_log = Vec::new();
        for mismatch in of_backfill {
            // The summary follows at once, but a program that reads JSON lines does not see it.
            let is_in_summary = backfill.note_warning(&mismatch.text);
            if !is_in_summary || format == LogFormat::Json {
                to_log.push(mismatch);
            }
        }
        self.report(&to_log);
    }

    fn report(&self, mismatches: &[RuleMismatch]) {
        for warning in [Warning::EverythingSkipped, Warning::RuleUnmatched] {
            let is_about_keep = warning == Warning::EverythingSkipped;
            let relevant = mismatches
                .iter()
                .filter(|mismatch| (mismatch.role == MatchKind::Keep) == is_about_keep);
            let causes = causes_of(relevant.collect());
            self.health
                .retain_causes(warning, |key| causes.iter().any(|(id, _)| *id == key));
            for (id, text) in &causes {
                self.health.raise(warning, id, text);
            }
        }
    }
}

/// The id and the text of each cause of a warning. If there are too many, those that expose data
/// come first.
fn causes_of(mut mismatches: Vec<&RuleMismatch>) -> Vec<(&str, String)> {
    let unlisted = mismatches.len().saturating_sub(MAX_LISTED_MISMATCHES);
    if unlisted > 0 {
        mismatches.sort_by_key(|mismatch| mismatch.stake != MismatchStake::Exposure);
    }
    let listed = mismatches.into_iter().take(MAX_LISTED_MISMATCHES);
    let listed = listed.map(|mismatch| (mismatch.id.as_str(), mismatch.text.clone()));
    let rest = format!("more rules or paths do not fit the messages: {unlisted}");
    listed
        .chain((unlisted > 0).then_some(("unlisted", rest)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_mismatches_are_counted_and_exposures_come_first() {
        let mismatch = |number: usize| RuleMismatch {
            role: MatchKind::Read,
            id: number.to_string(),
            text: String::new(),
            stake: match number {
                2999 => MismatchStake::Exposure,
                _ => MismatchStake::Other,
            },
        };
        let all = Vec::from_iter((0..3000).map(mismatch));
        let causes = causes_of(all.iter().collect());
        assert_eq!(causes.len(), MAX_LISTED_MISMATCHES + 1);
        assert_eq!((causes[0].0, causes[1].0), ("2999", "0"));
        assert!(causes[MAX_LISTED_MISMATCHES].1.ends_with(": 2950"));
        let few = all.iter().take(MAX_LISTED_MISMATCHES).collect();
        assert_eq!(causes_of(few).len(), MAX_LISTED_MISMATCHES);
    }
}
