//! Compares a pipeline with a record, and words what the pipeline would lose. Does no I/O.

use jetsink_base::subject::SubjectPattern;
use jetsink_base::text::{on_one_line, shell_word};
use jetsink_config::{DroppedRules, Settings};
use jetsink_stages::protection::{HiddenValue, ProtectedValues, Protection};
use jetsink_stages::watch::ReachableSubjects;

use super::destination::{differ, other_directory};
use super::harm::{Harm, HarmKind};
use super::record::PipelineRecord;

const MAX_NAMED: usize = 10;

/// Values that one pipeline protects and another does not, as a kind, a label and their names.
type Exposure = (HarmKind, &'static str, Vec<String>);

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

    // A file drops a column on purpose, but flags and proposals easily lack one.
    let is_provisional = current.flags || settings.location.is_fresh_proposal;
    let columns = current.lacking_columns(recorded);
    if is_provisional && !recorded.flags && !columns.is_empty() {
        let loss = "columns no longer written, or with another source";
        harms.push(Harm {
            kind: HarmKind::ColumnsLost,
            mark: columns.join("\n"),
            seen: difference(&origin, loss, columns),
            remedy: file.map_or(remedy, |file| format!("use -c {}", shell_word(&file))),
        });
    }
    let unset = Vec::from_iter(&recorded.variables & &current.unset_variables);
    if !unset.is_empty() {
        harms.push(Harm {
            kind: HarmKind::VariableUnset,
            mark: unset.join("\n"),
            seen: difference(&origin, "variables of the command no longer set", unset),
            remedy: format!(
                "set them, or remove them from sink.{}.pass_environment",
                settings.sink.name()
            ),
        });
    }
    harms.extend(other_directory(&recorded.target, &current.target));
    harms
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
    let exposed =
        |reach: &ReachableSubjects| recorded.protection.exposed_by(&current.protection, reach);
    // The marks leave out the stream's subjects, which can change and which not every user may read.
    let marks = marks(&exposed(&ReachableSubjects::default()));
    let mut lists = Vec::from_iter(exposures(&exposed(reach)).into_iter().zip(marks));
    let dropped = dropped_settings(recorded, current, settings);
    let loss = "no longer set";
    lists.push(((HarmKind::SettingLost, loss, dropped.clone()), dropped));
    lists.retain(|((_, _, names), _)| !names.is_empty());

    let mut harms = Vec::new();
    for ((kind, loss, names), mark) in lists {
        harms.push(Harm {
            kind,
            mark: mark.join("\n"),
            seen: difference(origin, loss, names),
            remedy: remedy.to_owned(),
        });
    }
    if differ(&recorded.hash_key, &current.hash_key) {
        harms.push(Harm {
            kind: HarmKind::HashKeyChanged,
            mark: recorded.hash_key.clone().unwrap_or_default(),
            seen: format!(
                "the pipeline differs from {origin} (another hash key, so one value would get two hashes)"
            ),
            remedy: "use the earlier key".to_owned(),
        });
    }
    harms
}

/// A setting is not lost if the transform now has its effect, or if only its spaces differ.
fn dropped_settings(
    recorded: &PipelineRecord,
    current: &PipelineRecord,
    settings: &Settings,
) -> Vec<String> {
    let compact = |text: &String| text.replace(char::is_whitespace, "");
    let mut kept = Vec::from_iter(current.sink_settings.iter().map(compact));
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
        let paths = skipped.paths.join(", ");
        harms.push(Harm {
            kind: HarmKind::MaskSkipped,
            mark: format!("{subject}\n{paths}"),
            seen: format!(
                "transform.rules[{first}] (subject {subject}) applies instead of transform.rules[{later}] \
                 (subject {later_subject}), and does not hide {paths}"
            ),
            remedy: "repeat these paths in the first rule".to_owned(),
        });
    }
    harms
}

/// What the flag `--set` drops of the protection in the `written` file.
pub(super) fn of_overrides(
    written: &Settings,
    actual: &Settings,
    reach: &ReachableSubjects,
) -> Vec<Harm> {
    let exposed = Protection::of(&written.gate).exposed_by(&Protection::of(&actual.gate), reach);
    let lists = exposures(&exposed).into_iter().zip(marks(&exposed));
    lists
        .filter(|((_, _, names), _)| !names.is_empty())
        .map(|((kind, loss, names), mark)| Harm {
            kind,
            mark: mark.join("\n"),
            seen: format!("--set replaces rules of the file ({})", clause(loss, names)),
            remedy: "repeat them in --set".to_owned(),
        })
        .collect()
}

pub(super) fn of_dropped_rules(dropped: &DroppedRules) -> Harm {
    Harm {
        kind: HarmKind::SharedRuleLost,
        mark: format!("{}\n{}", dropped.section, dropped.lost.join("\n")),
        seen: dropped.to_string(),
        remedy: "repeat the rules of that file here".to_owned(),
    }
}

/// What `wanted` hides, encrypts or checks, and `actual` does not.
pub fn lost_protection(wanted: &Settings, actual: &Settings) -> Option<String> {
    let reach = crate::reach(actual, None, None);
    let exposed = Protection::of(&wanted.gate).exposed_by(&Protection::of(&actual.gate), &reach);
    let clauses: Vec<_> = exposures(&exposed)
        .into_iter()
        .filter(|(_, _, names)| !names.is_empty())
        .map(|(_, loss, names)| clause(loss, names))
        .collect();
    (!clauses.is_empty()).then(|| clauses.join("; "))
}

fn exposures(exposed: &ProtectedValues) -> [Exposure; 4] {
    [
        (
            HarmKind::MaskLost,
            "no longer hidden",
            describe_hidden(exposed),
        ),
        (
            HarmKind::EncryptionLost,
            "no longer encrypted",
            describe_subjects(&exposed.encrypted),
        ),
        (
            HarmKind::SignaturesLost,
            "signatures no longer required",
            describe_subjects(&exposed.signed),
        ),
        (
            HarmKind::PolicyLost,
            "policy no longer enforced",
            describe_subjects(&exposed.under_policy),
        ),
    ]
}

/// What identifies each of the [`exposures`], whatever their wording.
fn marks(exposed: &ProtectedValues) -> [Vec<String>; 4] {
    let texts =
        |subjects: &[SubjectPattern]| Vec::from_iter(subjects.iter().map(ToString::to_string));
    let hidden = exposed.hidden.iter().map(|(value, subjects)| {
        let path = match value {
            HiddenValue::Path(path) | HiddenValue::Original(path) => path,
            HiddenValue::UnlistedFields => "*",
        };
        format!("{path} {}", texts(subjects).join(" "))
    });
    [
        hidden.collect(),
        texts(&exposed.encrypted),
        texts(&exposed.signed),
        texts(&exposed.under_policy),
    ]
}

fn difference(origin: &str, loss: &str, names: Vec<String>) -> String {
    format!(
        "the pipeline differs from {origin} ({})",
        clause(loss, names)
    )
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
        let value = match value {
            HiddenValue::Path(path) => path.clone(),
            HiddenValue::Original(path) => format!("the original {path}"),
            HiddenValue::UnlistedFields => "the fields that only or payload leaves out".to_owned(),
        };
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
