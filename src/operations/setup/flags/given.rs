//! Decides what each flag of a repeated `jetsink run --propose-columns` means beside the saved file.
//!
//! A flag and the file can differ because either has changed, so the file has a checksum of each flag
//! that saved it. If the flag is the same, the user has edited the file, and the edit wins. Any other
//! flag overrides the file if it only says how the pipeline runs, and is otherwise refused.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use jetsink_base::input::{Input, SMALL_FILE};
use jetsink_jetstream::api::nanoseconds;
use jetsink_message::proposal::names::parameter_name;
use toml::Value;

use super::route::changes_route;
use super::saved_file::JobDifference;
use super::{Document, Draft, SavedFile};
use crate::setup::columns::{ExistingRow, ExplicitNull};

const RECORD_PURPOSE: &str =
    "With these checksums, jetsink tells your edits of this file from changed flags.";
const RECORD_LABEL: &str = "flags:";
/// The sections that say how a pipeline runs, and not what it stores.
const RUNNING_SECTIONS: [&str; 5] = ["admin.", "dead_letter.", "delivery.", "logging.", "nats."];
const DURABLE: &str = "consumer.durable";
const FILTERS: &str = "consumer.filter_subjects";
const CONDITION: &str = "transform.where";
const START_TIME: &str = "consumer.start_time";
const START_SEQUENCE: &str = "consumer.start_sequence";
const START_KEYS: [&str; 3] = ["consumer.deliver_policy", START_TIME, START_SEQUENCE];
const EXISTING_ROW: &str = "--existing-row";
const NULL_CLEARS: &str = "--null-clears";

/// What a command says beside its draft.
#[derive(Default)]
pub struct FurtherFlags {
    pub existing_row: Option<ExistingRow>,
    pub null: Option<ExplicitNull>,
    /// The text of `--since`, if it means another time at each repetition.
    pub moving_start: Option<String>,
    pub names_dead_letter: bool,
}

/// The flags of a command, as the settings that they would save. They have no secrets.
pub struct GivenFlags {
    command: SavedFile,
    further: FurtherFlags,
    /// By whole path, without defaults and without what variables set.
    settings: BTreeMap<String, Value>,
    /// By whole path, or by the name of a flag that has no setting.
    checksums: BTreeMap<String, String>,
}

/// The checksums of the flags that have saved a file. Empty if the file has none.
#[derive(Default)]
pub struct FlagRecord(BTreeSet<String>);

/// How a file runs beside the flags.
#[derive(Debug, Default, PartialEq)]
pub struct Agreed {
    /// The keys in which an edit of the file wins over an unchanged flag.
    pub edited: BTreeSet<String>,
    /// The flags that edited statements may not follow, in a file without checksums.
    pub unverified: BTreeSet<&'static str>,
    /// The values that override the file, by whole path.
    pub overrides: BTreeMap<String, Value>,
}

/// Why a file cannot run beside the flags.
#[derive(Debug, PartialEq)]
pub enum FlagConflict {
    Job(JobDifference),
    /// `--existing-row replace` beside a file that leaves the choice open.
    Undecided,
    Durable,
    OtherStart,
    /// These keys or flags say what is stored.
    Settings(Vec<String>),
}

impl FlagRecord {
    pub fn read(path: &Path) -> Self {
        Self::parse(&Input::File(path).text(SMALL_FILE).unwrap_or_default())
    }

    fn parse(text: &str) -> Self {
        let mut comments = text.lines().filter_map(|line| line.strip_prefix("# "));
        let checksums = comments.find_map(|comment| comment.strip_prefix(RECORD_LABEL));
        let checksums = checksums.unwrap_or_default().split_whitespace();
        Self(checksums.map(str::to_owned).collect())
    }

    fn is_missing(&self) -> bool {
        self.0.is_empty()
    }
}

impl GivenFlags {
    /// The `draft` must not be surveyed yet, because a survey changes it.
    pub fn new(draft: &Draft, further: FurtherFlags) -> Self {
        let document = draft.for_file();
        let is_set = |key| draft.assignments.iter().any(|given| given.path == key);
        let is_default = |key| match key {
            DURABLE => draft.is_durable_derived,
            "dead_letter.subject" => !further.names_dead_letter && !is_set(key),
            _ => !is_set(key),
        };
        let mut unstated = document.keys_of_variables();
        let defaults = [DURABLE, "dead_letter.subject", "consumer.mode"].into_iter();
        unstated.extend(defaults.filter(|key| is_default(*key)).map(str::to_owned));
        // Tokens reach the run in any case.
        unstated.push("consumer.accept".to_owned());
        Self::of_values(SavedFile::of_document(&document), &unstated, further)
    }

    fn of_values(command: SavedFile, unstated: &[String], further: FurtherFlags) -> Self {
        let mut settings = command.settings();
        settings.retain(|key, _| !unstated.contains(key));
        // To leave out one of these flags is a choice too.
        let optional = [FILTERS, CONDITION, &command.sink_path("key")].map(str::to_owned);
        let mut texts = BTreeMap::from(optional.map(|key| (key, String::new())));
        for (key, value) in &settings {
            texts.insert(key.clone(), value.to_string());
        }
        if let Some(text) = &further.moving_start {
            texts.insert(START_TIME.to_owned(), text.clone());
        }
        let choice = further.existing_row.map_or("", ExistingRow::as_str);
        texts.insert(EXISTING_ROW.to_owned(), choice.to_owned());
        let clears = further.null != Some(ExplicitNull::Keeps);
        texts.insert(NULL_CLEARS.to_owned(), clears.to_string());
        let checksums = texts.into_iter().map(|(key, text)| {
            let checksum = crc32fast::hash(format!("{key}={text}").as_bytes());
            (key, format!("{checksum:08x}"))
        });
        Self {
            checksums: checksums.collect(),
            command,
            further,
            settings,
        }
    }

    /// Whether the flags have rules that can hide or encrypt values.
    pub fn has_rules(&self) -> bool {
        self.command.has_rules()
    }

    /// Adds the checksums to the opening comment of a new file.
    pub fn record_in(&self, document: &mut Document) {
        let opening = document.section("");
        opening.comment(RECORD_PURPOSE);
        opening.comment(&self.record());
    }

    fn record(&self) -> String {
        let checksums = Vec::from_iter(self.checksums.values().map(String::as_str));
        format!("{RECORD_LABEL} {}", checksums.join(" "))
    }

    /// Compares the flags with the file of their pipeline.
    pub fn compare(&self, saved: &SavedFile, record: &FlagRecord) -> Result<Agreed, FlagConflict> {
        self.compare_except(saved, record, &[])
    }

    /// As [`compare`](Self::compare), with one of the files of `--table '*'`.
    pub fn compare_subject(
        &self,
        saved: &SavedFile,
        record: &FlagRecord,
    ) -> Result<Agreed, FlagConflict> {
        let table = self.command.sink_path("table");
        let fitting = [
            saved.is_selected_by(&self.command).then_some(FILTERS),
            saved.fits_pattern_of(&self.command).then_some(&*table),
        ];
        self.compare_except(
            saved,
            record,
            &Vec::from_iter(fitting.into_iter().flatten()),
        )
    }

    /// The file is known to follow the flags in the `fitting` keys.
    fn compare_except(
        &self,
        saved: &SavedFile,
        record: &FlagRecord,
        fitting: &[&str],
    ) -> Result<Agreed, FlagConflict> {
        let is_unchanged = |key: &str| {
            let checksum = self.checksums.get(key);
            checksum.is_some_and(|checksum| record.0.contains(checksum))
        };
        let (choice, null) = (self.further.existing_row, self.further.null);
        if choice == Some(ExistingRow::Replace)
            && saved.is_undecided()
            && !is_unchanged(EXISTING_ROW)
        {
            return Err(FlagConflict::Undecided);
        }
        let is_excused = |difference: JobDifference| {
            let key = self.key_of(difference);
            key.is_some_and(|key| is_unchanged(&key) || fitting.contains(&key.as_str()))
        };
        let mut differences = saved.job_differences(&self.command, choice, null);
        differences.retain(|difference| !is_excused(*difference));
        if let Some(difference) = differences.first() {
            return Err(FlagConflict::Job(*difference));
        }
        let mut agreed = Agreed::default();
        let mut refused = Vec::new();
        for (flag, difference) in saved.unverified_flags(&self.command, choice, null) {
            if record.is_missing() {
                agreed.unverified.insert(flag);
            } else if !is_excused(difference) {
                refused.push(flag.to_owned());
            }
        }
        let in_file = saved.settings();
        for (key, wanted) in &self.settings {
            if fitting.contains(&key.as_str()) || covers(in_file.get(key), wanted) {
                continue;
            }
            let is_moving = key == START_TIME && self.further.moving_start.is_some();
            if is_unchanged(key) {
                // A proposal for an existing durable saves no start.
                let was_left_out = START_KEYS.contains(&key.as_str()) && !in_file.contains_key(key);
                if !(is_moving || was_left_out || saved.has_statements_for(key)) {
                    agreed.edited.insert(key.clone());
                }
            } else if self.is_part_of_job(key) {
                // The differences of the job have decided this.
            } else if is_about_running(key) {
                agreed.overrides.insert(key.clone(), wanted.clone());
            } else if record.is_missing() && has_column(&in_file, key) {
                agreed.edited.insert(key.clone());
            } else if !(record.is_missing() && is_moving && !self.starts_earlier(&in_file)) {
                refused.push(key.clone());
            }
        }
        if refused.iter().any(|key| START_KEYS.contains(&key.as_str())) {
            return Err(FlagConflict::OtherStart);
        }
        if refused.iter().any(|key| key == DURABLE) {
            return Err(FlagConflict::Durable);
        }
        if refused.is_empty() {
            Ok(agreed)
        } else {
            Err(FlagConflict::Settings(refused))
        }
    }

    /// `None` for a difference that no edit excuses: the command's secrets must not go to a server that
    /// it has not named.
    fn key_of(&self, difference: JobDifference) -> Option<String> {
        Some(match difference {
            JobDifference::Stream | JobDifference::Server | JobDifference::Destination => {
                return None;
            }
            JobDifference::Subjects => FILTERS.to_owned(),
            JobDifference::Condition => CONDITION.to_owned(),
            JobDifference::Table => self.command.sink_path("table"),
            JobDifference::Key => self.command.sink_path("key"),
            JobDifference::ExistingRow => EXISTING_ROW.to_owned(),
            JobDifference::Nulls => NULL_CLEARS.to_owned(),
        })
    }

    fn is_part_of_job(&self, key: &str) -> bool {
        [
            FILTERS,
            "nats.servers",
            &self.command.sink_path("table"),
            &self.command.sink_path("key"),
        ]
        .contains(&key)
    }

    fn starts_earlier(&self, in_file: &BTreeMap<String, Value>) -> bool {
        let time = |settings: &BTreeMap<String, Value>| {
            settings.get(START_TIME)?.as_str().map(nanoseconds)
        };
        let times = time(&self.settings).zip(time(in_file));
        times.is_some_and(|(wanted, saved)| wanted < saved)
    }
}

fn is_about_running(key: &str) -> bool {
    let is_running = RUNNING_SECTIONS.iter().any(|name| key.starts_with(name));
    let names_variable = key.starts_with("sink.") && key.ends_with(".password_env");
    (is_running || names_variable) && !changes_route(key)
}

/// Whether the file has what a flag asks for. A proposal adds options to a column.
fn covers(saved: Option<&Value>, wanted: &Value) -> bool {
    match (saved, wanted.as_table()) {
        (Some(Value::Table(saved)), Some(wanted)) => wanted
            .iter()
            .all(|(option, value)| saved.get(option) == Some(value)),
        (Some(from), Some(wanted)) => wanted.len() == 1 && wanted.get("from") == Some(from),
        (saved, _) => saved == Some(wanted),
    }
}

/// Whether the key is that of a column which the file has, perhaps as a parameter of its statements.
fn has_column(in_file: &BTreeMap<String, Value>, key: &str) -> bool {
    key.split_once(".columns.").is_some_and(|(sink, name)| {
        let parameter = format!("{sink}.columns.{}", parameter_name(name));
        in_file.contains_key(key) || in_file.contains_key(&parameter)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINE: &str = "nats.servers = ['a:1']\nconsumer.stream = 'S'\nsink.type = 'db'\n\
        sink.db.path = '/db'\nsink.db.table = 't'\n";
    const COLUMN: &str = "sink.db.columns.total = { from = 'payload.total', type = 'integer' }";

    fn file(more: &str) -> SavedFile {
        SavedFile::parse(&format!("{LINE}{more}")).unwrap()
    }

    fn flags(more: &str, moving_start: Option<&str>) -> GivenFlags {
        let further = FurtherFlags {
            moving_start: moving_start.map(str::to_owned),
            ..FurtherFlags::default()
        };
        GivenFlags::of_values(file(more), &[], further)
    }

    fn record(flags: &GivenFlags) -> FlagRecord {
        FlagRecord::parse(&format!("# A file.\r\n# {}\r\n", flags.record()))
    }

    fn start(day: u8) -> String {
        format!("consumer.start_time = '2026-03-{day:02}T00:00:00Z'")
    }

    #[test]
    fn an_edit_wins_over_an_unchanged_flag() {
        for (flag, edited) in [
            (COLUMN, &*COLUMN.replace("integer", "decimal")),
            ("delivery.batch_size = 5", "delivery.batch_size = 6"),
            ("consumer.durable = 'a'", "consumer.durable = 'b'"),
            ("transform.where = 'a'", "transform.where = 'a && b'"),
            ("sink.db.key = ['id']", "sink.db.key = ['id', 'n']"),
        ] {
            let line = flags(flag, None);
            let agreed = line.compare(&file(edited), &record(&line)).unwrap();
            assert_eq!(
                (agreed.edited.len(), agreed.overrides.len()),
                (1, 0),
                "{flag}"
            );
        }
        let line = flags("", None);
        let added = file("transform.where = 'a'\nconsumer.filter_subjects = ['a']");
        assert_eq!(line.compare(&added, &record(&line)), Ok(Agreed::default()));
    }

    #[test]
    fn a_changed_flag_overrides_only_how_the_pipeline_runs() {
        let saved = record(&flags("", None));
        let compare = |flag| flags(flag, None).compare(&file(""), &saved);
        let agreed = compare("admin.listen = 'a:2'").unwrap();
        assert_eq!(Vec::from_iter(agreed.overrides.keys()), ["admin.listen"]);
        let refused = |key: &str| FlagConflict::Settings(vec![key.to_owned()]);
        for (flag, conflict) in [
            ("consumer.durable = 'b'", FlagConflict::Durable),
            ("consumer.start_sequence = 4", FlagConflict::OtherStart),
            (
                "transform.where = 'a'",
                FlagConflict::Job(JobDifference::Condition),
            ),
            ("nats.domain = 'hub'", refused("nats.domain")),
            (COLUMN, refused("sink.db.columns.total")),
        ] {
            assert_eq!(compare(flag), Err(conflict), "{flag}");
        }
        let agreeing = flags(COLUMN, None).compare(&file(COLUMN), &saved);
        assert_eq!(agreeing, Ok(Agreed::default()));
    }

    #[test]
    fn a_relative_start_is_compared_by_its_text() {
        let saved = file(&start(10));
        let first = record(&flags(&start(10), Some("2d")));
        let compare = |day, text, record| flags(&start(day), Some(text)).compare(&saved, record);
        assert_eq!(compare(20, "2d", &first), Ok(Agreed::default()));
        assert_eq!(compare(20, "1d", &first), Err(FlagConflict::OtherStart));
        let none = FlagRecord::default();
        assert_eq!(compare(20, "2d", &none), Ok(Agreed::default()));
        for record in [&first, &none] {
            let wider = compare(5, "7d", record);
            assert_eq!(wider, Err(FlagConflict::OtherStart));
        }
    }

    #[test]
    fn a_file_without_checksums_keeps_its_edited_column() {
        let edited = file(&COLUMN.replace("integer", "decimal"));
        let none = FlagRecord::default();
        assert!(flags(COLUMN, None).compare(&edited, &none).is_ok());
        assert!(flags(COLUMN, None).compare(&file(""), &none).is_err());
    }

    #[test]
    fn the_file_of_a_subject_must_fit_the_filter_and_the_pattern() {
        let saved = file("consumer.filter_subjects = ['a.b']");
        for (table, filter, difference) in [
            ("*", "a.>", None),
            ("t*", ">", None),
            ("new_*", "a.>", Some(JobDifference::Table)),
            ("*", "c.>", Some(JobDifference::Subjects)),
        ] {
            let line = format!("{LINE}consumer.filter_subjects = ['{filter}']");
            let line = SavedFile::parse(&line.replace("'t'", &format!("'{table}'"))).unwrap();
            let line = GivenFlags::of_values(line, &[], FurtherFlags::default());
            let compared = line.compare_subject(&saved, &FlagRecord::default());
            assert_eq!(
                compared.err(),
                difference.map(FlagConflict::Job),
                "{table} {filter}"
            );
        }
    }
}
