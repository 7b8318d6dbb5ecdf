//! Compares a pipeline with a record, and words what the pipeline would lose. Does no I/O.

use std::collections::BTreeSet;

use jetsink_base::subject::SubjectPattern;
use jetsink_base::text::{on_one_line, shell_word};
use jetsink_config::{DroppedRules, Settings};
use jetsink_sinks_contract::DestinationName;
use jetsink_stages::protection::{HiddenValue, ProtectedValues, Protection};
use jetsink_stages::watch::ReachableSubjects;

use super::acceptance::Scope;
use super::destination::differ;
use super::harm::{Harm, HarmKind};
use super::record::PipelineRecord;

const MAX_NAMED: usize = 10;

/// What one pipeline has and another lacks.
struct Loss {
    kind: HarmKind,
    label: &'static str,
    /// As a person reads them.
    names: Vec<String>,
    scope: Scope,
}

impl Loss {
    /// A loss whose entries have the same names. Spaces would be hard to repeat.
    fn of_names(kind: HarmKind, label: &'static str, names: Vec<String>) -> Self {
        let scope = Scope::Names(names.iter().map(|name| compact(name)).collect());
        Self {
            kind,
            label,
            names,
            scope,
        }
    }

    fn of_subjects(kind: HarmKind, label: &'static str, subjects: &[SubjectPattern]) -> Self {
        let (names, scope) = (
            describe_subjects(subjects),
            Scope::Subjects(subjects.to_vec()),
        );
        Self {
            kind,
            label,
            names,
            scope,
        }
    }

    /// `None` if nothing is lost.
    fn clause(&self) -> Option<String> {
        (!self.names.is_empty()).then(|| clause(self.label, self.names.clone()))
    }

    /// `difference` is the sentence before the clause.
    fn into_harm(self, difference: &str, remedy: &str) -> Option<Harm> {
        Some(Harm {
            seen: format!("{difference} ({})", self.clause()?),
            kind: self.kind,
            scope: self.scope,
            remedy: remedy.to_owned(),
        })
    }
}

/// What the `current` pipeline would lose of its own record, wherever it writes.
pub(super) fn of_record(
    recorded: &PipelineRecord,
    current: &PipelineRecord,
    settings: &Settings,
    reach: &ReachableSubjects,
) -> Vec<Harm> {
    let file = recorded.file.as_deref().map(on_one_line);
    let from = file.iter().map(|file| format!(" from {file}"));
    let origin = format!(
        "what durable {} has recorded{}",
        settings.consumer.durable,
        String::from_iter(from)
    );
    let remedy = match (&settings.location.flags, &file) {
        (Some(_), Some(file)) => format!("correct the flags, or use -c {}", shell_word(file)),
        (Some(_), None) => "repeat the flags of the earlier runs".to_owned(),
        (None, _) => "correct the configuration".to_owned(),
    };
    let mut harms = of_safeguards(recorded, current, settings, reach, &origin, &remedy);
    let difference = format!("the pipeline differs from {origin}");

    // A file drops a column on purpose, but flags and proposals easily lack one.
    if (current.flags || settings.location.is_fresh_proposal) && !recorded.flags {
        let label = "columns no longer written, or with another source";
        let loss = Loss::of_names(
            HarmKind::ColumnsLost,
            label,
            current.lacking_columns(recorded),
        );
        let remedy = file.map_or(remedy, |file| format!("use -c {}", shell_word(&file)));
        harms.extend(loss.into_harm(&difference, &remedy));
    }
    let unset = Vec::from_iter(&recorded.variables & &current.unset_variables);
    let label = "variables of the command no longer set";
    let remedy = format!(
        "set them, or remove them from sink.{}.pass_environment",
        settings.sink.name()
    );
    let loss = Loss::of_names(HarmKind::VariableUnset, label, unset);
    harms.extend(loss.into_harm(&difference, &remedy));
    harms.extend(other_directory(recorded, current));
    harms
}

/// The harm, if a command with a relative file as its argument runs in another directory.
fn other_directory(recorded: &PipelineRecord, current: &PipelineRecord) -> Option<Harm> {
    let earlier = recorded.target.directory.as_ref()?;
    let present = current.target.directory.as_ref()?;
    (earlier != present).then(|| Harm {
        kind: HarmKind::DirectoryChanged,
        scope: Scope::Place(DestinationName::new(present, "")),
        seen: format!(
            "the command's relative paths would name files in {present}, and no longer in {}",
            on_one_line(earlier)
        ),
        remedy: "start jetsink in the earlier directory".to_owned(),
    })
}

/// The protection, checks and settings of the sink that `current` lacks. `origin` names the record.
pub(super) fn of_safeguards(
    recorded: &PipelineRecord,
    current: &PipelineRecord,
    settings: &Settings,
    reach: &ReachableSubjects,
    origin: &str,
    remedy: &str,
) -> Vec<Harm> {
    let exposed = recorded.protection.exposed_by(&current.protection, reach);
    let dropped = dropped_settings(recorded, current, settings);
    let dropped = Loss::of_names(HarmKind::SettingLost, "no longer set", dropped);
    let difference = format!("the pipeline differs from {origin}");
    let losses = exposures(&exposed).into_iter().chain([dropped]);
    let mut harms = Vec::from_iter(losses.filter_map(|loss| loss.into_harm(&difference, remedy)));
    let subjects = Vec::from_iter(reach.patterns());
    if recorded.filters(&subjects) && !current.filters(&subjects) {
        harms.push(Harm {
            kind: HarmKind::FilterLost,
            scope: Scope::Lasting,
            seen: format!("{difference} (no where or keep any more, so every message would pass)"),
            remedy: remedy.to_owned(),
        });
    }
    if differ(&recorded.hash_key, &current.hash_key) {
        harms.push(Harm {
            kind: HarmKind::HashKeyChanged,
            // A key has no other name that may be shown.
            scope: Scope::Names(Vec::from_iter(current.hash_key.clone())),
            seen: format!("{difference} (another hash key, so one value would get two hashes)"),
            remedy: "use the earlier key".to_owned(),
        });
    }
    harms
}

pub(super) fn compact(text: &str) -> String {
    text.replace(char::is_whitespace, "")
}

/// A setting is not lost if the transform now has its effect, or if only its spaces differ.
fn dropped_settings(
    recorded: &PipelineRecord,
    current: &PipelineRecord,
    settings: &Settings,
) -> Vec<String> {
    let mut kept = Vec::from_iter(current.sink_settings.iter().map(|setting| compact(setting)));
    let makes_deletes = settings.gate.transform.makes_deletes();
    kept.extend(makes_deletes.then(|| "delete_when".to_owned()));
    let selected = current.protection.values().hidden;
    let selects_everywhere = selected
        .get(&HiddenValue::UnlistedFields)
        .map(Vec::as_slice)
        == Some(&[SubjectPattern::everything()]);
    kept.extend(selects_everywhere.then(|| "body".to_owned()));
    let earlier = recorded.sink_settings.iter();
    let dropped = earlier.filter(|setting| !kept.contains(&compact(setting)));
    let mut dropped = Vec::from_iter(dropped.cloned());
    let letters_have_payload = settings.dead_letter.is_some() && !current.letters_without_payload;
    if recorded.letters_without_payload && letters_have_payload {
        dropped.push("dead_letter.include_payload = false".to_owned());
    }
    dropped
}

/// What the file drops of its own masks, and of the rules in a file that it extends, apart from those
/// for dead letters.
pub(super) fn of_rules(settings: &Settings) -> Vec<Harm> {
    let dropped = settings.dropped_rules.iter();
    let dropped = dropped.filter(|dropped| dropped.section != "dead_letter");
    let mut harms = Vec::from_iter(dropped.map(of_dropped_rules));
    harms.extend(of_skipped_masks(settings));
    harms.extend(of_copied_values(settings));
    harms
}

fn of_skipped_masks(settings: &Settings) -> Vec<Harm> {
    let reachable = crate::reach(settings, None, None).patterns();
    let mut harms = Vec::new();
    for skipped in settings.gate.transform.skipped_masks() {
        let ((first, subject), (later, later_subject)) = (skipped.first, skipped.later);
        if !reachable.iter().any(|pattern| pattern.overlaps(subject)) {
            continue;
        }
        let paths = Vec::from_iter(skipped.values.iter().map(describe_value)).join(", ");
        harms.push(Harm {
            kind: HarmKind::MaskSkipped,
            scope: Scope::Names(skipped.values.iter().map(entry_name).collect()),
            seen: format!(
                "transform.rules[{first}] (subject {subject}) applies instead of transform.rules[{later}] \
                 (subject {later_subject}), and does not hide {paths}"
            ),
            remedy: "repeat these steps in the first rule".to_owned(),
        });
    }
    harms
}

fn of_copied_values(settings: &Settings) -> Vec<Harm> {
    let reachable = crate::reach(settings, None, None).patterns();
    let mut copies = settings.gate.transform.copied_values();
    copies.retain(|copy| {
        reachable
            .iter()
            .any(|pattern| pattern.overlaps(copy.subject))
    });
    let harms = copies.into_iter().map(|copy| Harm {
        kind: HarmKind::MaskBypassed,
        seen: format!(
            "{} copies the hidden {} to a place that the rule does not hide",
            copy.step, copy.path
        ),
        scope: Scope::name(copy.path),
        remedy: "hide the copy too, or remove it".to_owned(),
    });
    harms.collect()
}

/// What the flag `--set` drops of the protection in the `written` file.
pub(super) fn of_overrides(
    written: &Settings,
    actual: &Settings,
    reach: &ReachableSubjects,
) -> Vec<Harm> {
    let exposed = Protection::of(&written.gate).exposed_by(&Protection::of(&actual.gate), reach);
    let harm_of =
        |loss: Loss| loss.into_harm("--set replaces rules of the file", "repeat them in --set");
    exposures(&exposed)
        .into_iter()
        .filter_map(harm_of)
        .collect()
}

pub(super) fn of_dropped_rules(dropped: &DroppedRules) -> Harm {
    Harm {
        kind: HarmKind::SharedRuleLost,
        scope: Scope::Names(dropped.lost.clone()),
        seen: dropped.to_string(),
        remedy: "repeat the rules of that file here".to_owned(),
    }
}

/// What `wanted` hides, encrypts or checks, and `actual` does not.
pub fn lost_protection(wanted: &Settings, actual: &Settings) -> Option<String> {
    let losses = exposures(&exposed_by(wanted, actual));
    let clauses = Vec::from_iter(losses.iter().filter_map(Loss::clause));
    (!clauses.is_empty()).then(|| clauses.join("; "))
}

/// What a `refused` file hides or encrypts, and the `running` settings do not.
pub fn unapplied_protection(refused: &Settings, running: &Settings) -> Vec<String> {
    let exposed = exposed_by(refused, running);
    let encrypted = describe_subjects(&exposed.encrypted);
    [describe_hidden(&exposed), encrypted].concat()
}

fn exposed_by(wanted: &Settings, actual: &Settings) -> ProtectedValues {
    let reach = crate::reach(actual, None, None);
    Protection::of(&wanted.gate).exposed_by(&Protection::of(&actual.gate), &reach)
}

fn exposures(exposed: &ProtectedValues) -> [Loss; 4] {
    let hidden = Loss {
        kind: HarmKind::MaskLost,
        label: "no longer hidden",
        names: describe_hidden(exposed),
        scope: hidden_scope(exposed),
    };
    [
        hidden,
        Loss::of_subjects(
            HarmKind::EncryptionLost,
            "no longer encrypted",
            &exposed.encrypted,
        ),
        Loss::of_subjects(
            HarmKind::SignaturesLost,
            "signatures no longer required",
            &exposed.signed,
        ),
        Loss::of_subjects(
            HarmKind::PolicyLost,
            "policy no longer enforced",
            &exposed.under_policy,
        ),
    ]
}

/// The names by which the user accepts that these values are not hidden.
pub fn hidden_scope(values: &ProtectedValues) -> Scope {
    let names = values.hidden.keys().map(entry_name);
    Scope::Names(BTreeSet::from_iter(names).into_iter().collect())
}

fn entry_name(value: &HiddenValue) -> String {
    match value {
        HiddenValue::Path(path) | HiddenValue::Original(path) => path.clone(),
        HiddenValue::UnlistedFields => "unlisted_fields".to_owned(),
    }
}

fn describe_value(value: &HiddenValue) -> String {
    match value {
        HiddenValue::Path(path) => path.clone(),
        HiddenValue::Original(path) => format!("the original {path}"),
        HiddenValue::UnlistedFields => "the fields that only or payload leaves out".to_owned(),
    }
}

pub(super) fn clause(loss: &str, mut names: Vec<String>) -> String {
    let omitted = names.len().saturating_sub(MAX_NAMED);
    names.truncate(MAX_NAMED);
    names.extend((omitted > 0).then(|| format!("and {omitted} more")));
    // Whoever may change the durable can write its record.
    on_one_line(&format!("{loss}: {}", names.join(", ")))
}

/// Each hidden value, such as `payload.email on orders.eu`.
pub fn describe_hidden(values: &ProtectedValues) -> Vec<String> {
    let describe = |(value, subjects): (&HiddenValue, &Vec<SubjectPattern>)| {
        let value = describe_value(value);
        if *subjects == [SubjectPattern::everything()] {
            value
        } else {
            format!("{value} on {}", describe_subjects(subjects).join(" and "))
        }
    };
    values.hidden.iter().map(describe).collect()
}

pub fn describe_subjects(subjects: &[SubjectPattern]) -> Vec<String> {
    if subjects == [SubjectPattern::everything()] {
        return vec!["all subjects".to_owned()];
    }
    subjects.iter().map(ToString::to_string).collect()
}
