//! Reports rules and field paths that do not fit the messages.
//!
//! A flaw follows from the configuration and the schemas alone, and becomes a finding. A mismatch
//! is counted on real messages, and becomes a lasting warning and a line in the summary of a
//! backfill. A backfill is a run that ends when a range of the stream is settled.

use std::sync::{Arc, Once};
use std::time::Duration;

use tracing::{info, warn};

use super::backfill::Backfill;
use super::deletes::Deletes;
use crate::base::activity::QuietSleep;
use crate::base::subject::without_partition;
use crate::base::text::counted;
use crate::config::Settings;
use crate::diagnostics::Warning;
use crate::diagnostics::{Code, Finding};
use crate::jetstream::api::{ConsumerInfo, StreamInfo};
use crate::stages::Gate;
use crate::stages::transform::{TransformSettings, UNFILTERED_DELETE_WARNING};
use crate::stages::watch::{
    Flaw, FlawKind, Horizon, MatchKind, ReachableSubjects, RuleMismatch, flaws_of_paths,
    flaws_of_subjects, subject_rules,
};
use crate::telemetry::{Health, LogFormat, Metrics};

const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The filters of the durable, without the token of its partition.
pub(crate) fn filters_in_effect(
    settings: &Settings,
    durable: Option<&ConsumerInfo>,
) -> Vec<String> {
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
pub(crate) fn reach(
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
pub(crate) fn review_rules(settings: &Settings, reach: &ReachableSubjects) -> Vec<Finding> {
    let rules = subject_rules(&settings.gate);
    let mut flaws = flaws_of_subjects(&rules, reach, &settings.rule_context);
    flaws.extend(flaws_of_paths(
        &settings.gate.transform,
        &settings.rule_context,
        reach,
    ));
    let unmasked = unmasked_subjects(&settings.gate.transform, reach);
    flaws.into_iter().map(finding).chain(unmasked).collect()
}

/// Names the subjects that no masking rule covers. They may have nothing to hide, so the finding is
/// not a warning.
fn unmasked_subjects(transform: &TransformSettings, reach: &ReachableSubjects) -> Option<Finding> {
    let uncovered = reach.outside(&transform.unconditional_subjects().collect::<Vec<_>>());
    (transform.hides_values() && !uncovered.is_empty()).then(|| {
        let text = format!(
            "messages of {} can match no transform rule, and are then stored unmasked; to mask \
             them too, add a last rule without a subject and without when",
            uncovered.join(", ")
        );
        Finding::info(Code::SubjectUnmasked, text)
    })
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
    let schema_warnings = settings.gate.policy.schema_warnings();
    for warning in schema_warnings
        .into_iter()
        .chain(transform.hash_key_warning())
    {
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
        FlawKind::Unreachable => Code::RuleUnreachable,
        FlawKind::NotInSchema => Code::PathNotInSchema,
        FlawKind::ImpossibleComparison => Code::ComparisonImpossible,
        FlawKind::DoubtfulExpression => Code::ExpressionDoubtful,
    };
    Finding::warning(code, flaw.seen, flaw.remedy)
}

/// Reports the mismatches that the stages of one pipeline have counted.
#[derive(Debug)]
pub(super) struct RuleWatch {
    gate: Arc<Gate>,
    health: Health,
    metrics: Arc<Metrics>,
    deletes: Deletes,
    unfiltered_delete_warning: Once,
}

impl RuleWatch {
    pub(super) fn new(
        gate: Arc<Gate>,
        health: Health,
        metrics: Arc<Metrics>,
        deletes: Deletes,
    ) -> Self {
        Self {
            gate,
            health,
            metrics,
            deletes,
            unfiltered_delete_warning: Once::new(),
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
            self.report_missing_columns();
            self.count_lacking_fields();
            self.report_unfiltered_delete();
        }
    }

    fn report_unfiltered_delete(&self) {
        if self.deletes == Deletes::Stored && self.gate.take_unfiltered_delete() {
            self.unfiltered_delete_warning
                .call_once(|| warn!("{UNFILTERED_DELETE_WARNING}"));
        }
    }

    fn count_lacking_fields(&self) {
        let count = self.gate.take_lacking_field_count();
        self.metrics.messages_lacking_field.add(count);
    }

    /// Logs fields for which the table has no column. That may be intended, so it is not a warning.
    fn report_missing_columns(&self) {
        let lines = self.gate.missing_columns();
        let fields = lines.len();
        if self.health.replace_missing_columns(lines).len() < fields {
            let text = format!(
                "the setting columns has no line for {}",
                counted(fields, "field")
            );
            info!("{text}; jetsink status and jetsink check --connect show the lines to add");
            self.health.changed(text);
        }
    }

    /// Reports the mismatches when the pipeline ends. A backfill reports all of them, however few
    /// messages it had (`Horizon::Final`).
    pub(super) fn finish(&self, backfill: Option<&Backfill>, format: LogFormat) {
        self.report_missing_columns();
        self.count_lacking_fields();
        self.report_unfiltered_delete();
        let Some(backfill) = backfill else {
            // A mask that hides nothing has exposed data, however few the messages were.
            let mut mismatches = self.gate.mismatches(Horizon::Final);
            mismatches.retain(|mismatch| mismatch.role == MatchKind::Hide);
            let others = self.gate.mismatches(Horizon::Open).into_iter();
            mismatches.extend(others.filter(|mismatch| mismatch.role != MatchKind::Hide));
            return self.report(&mismatches);
        };
        let mut to_log = Vec::new();
        for mismatch in self.gate.mismatches(Horizon::Final) {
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
            self.health.retain_causes(warning, |key| {
                relevant.clone().any(|mismatch| mismatch.id == key)
            });
            for mismatch in relevant {
                self.health.raise(warning, &mismatch.id, &mismatch.text);
            }
        }
    }
}
