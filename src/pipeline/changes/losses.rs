//! Compares a pipeline with a record, and words what the pipeline would lose. Does no I/O.

use std::fmt;

use super::record::{Authority, PipelineRecord};
use crate::base::subject::SubjectPattern;
use crate::base::text::{digested_name, on_one_line, shell_word};
use crate::config::{Location, Settings};
use crate::diagnostics::{Code, Finding};
use crate::jetstream::api::{ConsumerInfo, StreamInfo};
use crate::stages::protection::{HiddenValue, ProtectedValues, Protection};
use crate::stages::watch::ReachableSubjects;

const MAX_NAMED: usize = 10;

/// What one record has, and its successor lacks. Additions do not count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Losses {
    exposed: ProtectedValues,
    dropped_settings: Vec<String>,
    dropped_columns: Vec<String>,
    /// The columns that get another source.
    changed_columns: Vec<String>,
    /// The earlier and the present destination, as the log shows them.
    destinations: Option<(String, String)>,
    /// The earlier and the present working directory of a command with relative paths.
    directories: Option<(String, String)>,
}

/// A pipeline that loses something of its durable's record.
#[derive(Clone, Debug)]
pub(crate) struct PipelineChange {
    durable: String,
    recorded_file: Option<String>,
    pub(crate) losses: Losses,
    /// Whether the record stays after a run, so that the warning comes again.
    is_lasting: bool,
}

impl Losses {
    pub(super) fn between(
        recorded: &PipelineRecord,
        current: &PipelineRecord,
        reach: &ReachableSubjects,
    ) -> Self {
        let mut losses = Self::of_safeguards(recorded, current, reach);
        let mut remaining = recorded.columns.clone();
        for (name, source) in &current.columns {
            let earlier = remaining
                .remove(name)
                .or_else(|| remaining.remove(&digested_name(name)));
            if earlier.is_some_and(|earlier| earlier != *source) {
                losses.changed_columns.push(name.clone());
            }
        }
        if !current.follows_source {
            losses.dropped_columns = remaining.into_keys().collect();
        }
        if differ(recorded.directory.as_ref(), current.directory.as_ref()) {
            losses.directories = recorded.directory.clone().zip(current.directory.clone());
        }
        if differ(recorded.address.as_ref(), current.address.as_ref())
            || differ(recorded.environment.as_ref(), current.environment.as_ref())
        {
            losses.destinations = recorded
                .destination
                .clone()
                .zip(current.destination.clone());
        }
        losses
    }

    /// What `wanted` hides, encrypts or checks, and `actual` does not.
    pub(crate) fn of_protection(wanted: &Settings, actual: &Settings) -> Option<Self> {
        let reach = crate::pipeline::reach(actual, None, None);
        let exposed =
            Protection::of(&wanted.gate).exposed_by(&Protection::of(&actual.gate), &reach);
        (!exposed.is_empty()).then(|| Self {
            exposed,
            ..Self::default()
        })
    }

    /// The safeguards of the `recorded` pipeline that `current` lacks.
    pub(super) fn of_safeguards(
        recorded: &PipelineRecord,
        current: &PipelineRecord,
        reach: &ReachableSubjects,
    ) -> Self {
        Self {
            exposed: recorded.protection.exposed_by(&current.protection, reach),
            dropped_settings: Vec::from_iter(&recorded.sink_settings - &current.sink_settings),
            ..Self::default()
        }
    }

    /// Whether values are no longer hidden or encrypted.
    pub(crate) fn has_protection(&self) -> bool {
        !(self.exposed.hidden.is_empty() && self.exposed.encrypted.is_empty())
    }

    /// Whether protection, a check or a setting of the sink is lost.
    pub(super) fn has_safeguards(&self) -> bool {
        !(self.exposed.is_empty() && self.dropped_settings.is_empty())
    }

    pub(super) const fn has_columns(&self) -> bool {
        !(self.dropped_columns.is_empty() && self.changed_columns.is_empty())
    }
}

impl fmt::Display for Losses {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lists = [
            ("no longer hidden", describe_hidden(&self.exposed)),
            (
                "no longer encrypted",
                describe_subjects(&self.exposed.encrypted),
            ),
            (
                "signatures no longer required",
                describe_subjects(&self.exposed.signed),
            ),
            (
                "policy no longer enforced",
                describe_subjects(&self.exposed.under_policy),
            ),
            ("no longer set for the sink", self.dropped_settings.clone()),
            ("columns no longer written", self.dropped_columns.clone()),
            ("columns with another source", self.changed_columns.clone()),
        ];
        let mut clauses: Vec<_> = lists
            .into_iter()
            .filter(|(_, names)| !names.is_empty())
            .map(|(loss, names)| format!("{loss}: {}", first_names(names)))
            .collect();
        clauses.extend(self.destinations.iter().map(|(earlier, present)| {
            if earlier == present {
                format!(
                    "another path, query, topic, format, argument or variable in writing {present}"
                )
            } else {
                format!("writing {present}, and no longer {earlier}")
            }
        }));
        clauses.extend(self.directories.iter().map(|(earlier, present)| {
            format!(
                "the command's relative paths name files in {present}, and no longer in {earlier}"
            )
        }));
        // Whoever may change the durable can write its record.
        formatter.write_str(&on_one_line(&clauses.join("; ")))
    }
}

impl PipelineChange {
    /// `None` if the durable has no record, or if these settings lose nothing of it.
    pub(super) fn of(
        settings: &Settings,
        stream: Option<&StreamInfo>,
        durable: &ConsumerInfo,
    ) -> Option<Self> {
        Self::of_record(&PipelineRecord::of(settings), settings, stream, durable)
    }

    /// As [`of`](Self::of), with the `current` record of these settings.
    pub(super) fn of_record(
        current: &PipelineRecord,
        settings: &Settings,
        stream: Option<&StreamInfo>,
        durable: &ConsumerInfo,
    ) -> Option<Self> {
        let recorded = PipelineRecord::read(durable).filter(|_| !settings.consumer.watches())?;
        let reach = crate::pipeline::reach(settings, stream, Some(durable));
        Self::between(
            &settings.consumer.durable,
            &recorded,
            current,
            &settings.location,
            &reach,
        )
    }

    /// `location` is that of the `current` pipeline.
    pub(super) fn between(
        durable: &str,
        recorded: &PipelineRecord,
        current: &PipelineRecord,
        location: &Location,
        reach: &ReachableSubjects,
    ) -> Option<Self> {
        let mut losses = Losses::between(recorded, current, reach);
        // Whoever names a durable has chosen its position for the new destination, unless the name
        // has come with a copy of a file.
        let is_other_file = differ(recorded.file.as_ref(), current.file.as_ref());
        if !(location.derives(durable) || is_other_file) {
            losses.destinations = None;
        }
        (losses != Losses::default()).then(|| Self {
            durable: durable.to_owned(),
            recorded_file: recorded.file.as_deref().map(on_one_line),
            is_lasting: recorded.outlasts(&losses, Authority::of(location)),
            losses,
        })
    }

    /// Why flags that lose protection may not repair or fill.
    pub(crate) fn refusal(&self) -> String {
        format!(
            "{self}. Nothing was written. Repeat the flags of the pipeline that set transform.rules and \
             encryption.rules, or use its configuration file"
        )
    }

    /// The warning of a start, a reload or a check.
    pub(crate) fn finding(&self, location: &Location) -> Finding {
        let mut remedy = match (&self.recorded_file, self.is_lasting) {
            _ if self.losses.directories.is_some() => {
                "if that is a mistake, start jetsink in the earlier directory".to_owned()
            }
            (Some(file), true) => format!("if that is a mistake, use -c {}", shell_word(file)),
            _ if location.flags.is_some() => "if that is a mistake, correct the flags".to_owned(),
            _ => "if that is a mistake, correct the configuration".to_owned(),
        };
        if self.losses.destinations.is_some() {
            remedy.push_str(match location.flags {
                Some(_) => ". A second job needs its own --durable",
                None => ". A second pipeline needs its own consumer.durable",
            });
            remedy.push_str(", or each gets only some messages");
        }
        if self.is_lasting {
            let command = location.command_with_file("consumer apply --yes");
            remedy.push_str(&format!(". To accept the change, {command}"));
        } else if location.flags.is_some() {
            remedy.push_str(". A run records the change, so the next run is quiet");
        } else {
            remedy.push_str(
                ". A run or jetsink consumer apply records the change, so the next run is quiet",
            );
        }
        Finding::warning(Code::PipelineChanged, self.to_string(), remedy)
    }
}

impl fmt::Display for PipelineChange {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (durable, losses) = (&self.durable, &self.losses);
        let file = self.recorded_file.as_ref();
        let file = file.map(|file| format!(" from {file}")).unwrap_or_default();
        write!(
            formatter,
            "the pipeline differs from what durable {durable} has recorded{file} ({losses})"
        )
    }
}

/// Whether both records have a value, and the values differ.
fn differ(earlier: Option<&String>, present: Option<&String>) -> bool {
    earlier.is_some() && present.is_some() && earlier != present
}

/// Each hidden value, such as `payload.email on orders.eu`.
pub(crate) fn describe_hidden(values: &ProtectedValues) -> Vec<String> {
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

pub(crate) fn describe_subjects(subjects: &[SubjectPattern]) -> Vec<String> {
    if subjects == [SubjectPattern::everything()] {
        return vec!["all subjects".to_owned()];
    }
    subjects.iter().map(ToString::to_string).collect()
}

fn first_names(mut names: Vec<String>) -> String {
    let omitted = names.len().saturating_sub(MAX_NAMED);
    names.truncate(MAX_NAMED);
    names.extend((omitted > 0).then(|| format!("and {omitted} more")));
    names.join(", ")
}
