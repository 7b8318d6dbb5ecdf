//! Tries the rules and columns of a configuration on recent messages, without consuming them.
//!
//! This is the dry run of `jetsink check --connect`. The runner's *trial* is something else: a real
//! write after a failure.
//!
//! A sample cannot prove a mistake, so the findings are informational, except for the warnings of
//! the table check. They contain counts and field paths, but never a value from a message.

mod fields;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use jetsink_base::error::chain;
use jetsink_base::reason::ReasonCode;
use jetsink_base::text::counted;
use jetsink_config::Settings;
use jetsink_delivery::Rejection;
use jetsink_diagnostics::{Code, Finding, LEDGER_STEPS};
use jetsink_disposition::Refusal;
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_message::record::Record;
use jetsink_nats::Connection;
use jetsink_sinks_contract::{RowCheck, TableOutline};
use jetsink_stages::GateError;
use jetsink_stages::watch::{MatchKind, MatchReport, SubjectRule, subject_rules};

use self::fields::SampledPaths;
use super::preview::{PreviewKeys, PreviewOutcome, PreviewStages, Previewer, SinkCheck};
use super::sample::{self, SampleRequest};

/// The stages count path matches exactly only for their first messages. The sample stays below that
/// limit.
const SAMPLE_MESSAGES: u64 = 500;
/// With a slow link or large messages, the sample has the newest that were read in this time.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Previews recent messages that match `filters`, and returns the findings. `tables` checks their
/// rows against the tables in the database.
pub async fn run(
    connection: &Connection,
    settings: &Settings,
    filters: Vec<String>,
    tables: RowCheck,
) -> Vec<Finding> {
    // The caller reports keys and schemas that cannot be read.
    let Ok(mut trial) = SampleTrial::open(settings) else {
        return Vec::new();
    };
    trial.tables = tables;
    let consumer = &settings.consumer;
    let source = SourceNames::shared(&consumer.stream, &consumer.durable);
    let selection = SampleRequest {
        stream: &consumer.stream,
        filters,
        is_partitioned: consumer.partitions.count.is_some(),
        messages: SAMPLE_MESSAGES,
    };
    let reading = sample::read_within(SAMPLE_TIMEOUT, connection, selection, |message| {
        let envelope = message.into_envelope(&source, 1);
        if !envelope.looks_like_a_marker() {
            trial.add(envelope);
        }
    });
    let why_none = match reading.await {
        Ok(true) => "the stream has no message for this durable".to_owned(),
        Err(error) => chain(&error),
        Ok(false) => format!("no message was read within {SAMPLE_TIMEOUT:?}"),
    };
    if trial.all.messages() == 0 {
        if !trial.has_work() {
            return Vec::new();
        }
        let seen = format!("the rules and paths were not tried on any message: {why_none}");
        return vec![Finding::info(Code::SampleMissing, seen)];
    }
    trial.findings()
}

/// Previews sampled messages and accumulates their statistics.
struct SampleTrial {
    previewer: Previewer,
    tables: RowCheck,
    has_ledger: bool,
    table_warnings: Vec<Finding>,
    /// The subjects that go to each table, if no column stores the subject; otherwise `None`.
    dropped_subjects: Option<BTreeMap<String, BTreeSet<String>>>,
    all: SampleCounts,
    rules: Vec<(SubjectRule, SampleCounts)>,
    /// For each reason code, the number of its messages and the detail of the first.
    rejections: BTreeMap<&'static str, (u64, String)>,
    rows: u64,
    /// The number of NULLs in each column, in the order of the table.
    nulls: Vec<(String, u64)>,
    /// The fields before and after the transform.
    fields: SampledPaths,
}

#[derive(Clone, Copy, Default)]
struct SampleCounts {
    kept: u64,
    skipped: u64,
    rejected: u64,
}

impl SampleTrial {
    fn open(settings: &Settings) -> Result<Self, GateError> {
        let rules = subject_rules(&settings.gate).into_iter();
        let table = settings.sink.table_outline();
        Ok(Self {
            previewer: Previewer::open(settings, PreviewStages::All, PreviewKeys::SignaturesOnly)?,
            tables: RowCheck::default(),
            has_ledger: settings.sink_facts().has_ledger(),
            table_warnings: Vec::new(),
            dropped_subjects: table
                .filter(TableOutline::drops_subject)
                .map(|_| BTreeMap::new()),
            all: SampleCounts::default(),
            rules: rules.map(|rule| (rule, SampleCounts::default())).collect(),
            rejections: BTreeMap::new(),
            rows: 0,
            nulls: Vec::new(),
            fields: SampledPaths::default(),
        })
    }

    /// Whether the configuration has any rule or field path to try.
    fn has_work(&self) -> bool {
        !self.rules.is_empty() || !self.previewer.readings().is_empty()
    }

    /// Previews one message, and counts its outcome, its matching rules and its NULLs.
    fn add(&mut self, envelope: Envelope) {
        self.fields.add_headers(&envelope.headers);
        self.fields.add_body(&envelope.payload);
        let subject = envelope.subject.clone();
        let mut preview = self.previewer.preview(envelope, SinkCheck::DeclaredTypes);
        if let PreviewOutcome::Stored(stored) = &preview.outcome
            && let Some(table) = stored.rows.as_ref().and_then(|rows| rows.table.as_ref())
            && let Err(refusal) = self.try_in_table(table, &stored.record)
        {
            preview.outcome = PreviewOutcome::Refused(Rejection::of_refusal(refusal));
        }
        if let Some(body) = &preview.plain_body {
            self.fields.add_body(body);
        }
        self.all.add(&preview.outcome);
        // After an exclusive rule has matched, the later rules of its section do not apply.
        let mut decided_section = None;
        for (rule, outcomes) in &mut self.rules {
            if decided_section != Some(rule.section) && rule.subject.matches(&subject) {
                outcomes.add(&preview.outcome);
                decided_section = rule.is_exclusive().then_some(rule.section);
            }
        }
        match preview.outcome {
            PreviewOutcome::Stored(stored) => {
                for row in stored.rows.unwrap_or_default().rows {
                    self.rows += 1;
                    // With `follow_source`, the rows can have different columns.
                    for cell in row {
                        let is_null = u64::from(cell.value.is_none());
                        match self.nulls.iter_mut().find(|(name, _)| *name == cell.column) {
                            Some((_, nulls)) => *nulls += is_null,
                            None => self.nulls.push((cell.column, is_null)),
                        }
                    }
                }
            }
            PreviewOutcome::Skipped => {}
            PreviewOutcome::Rejected(rejection) | PreviewOutcome::Refused(rejection) => {
                let entry = self.rejections.entry(rejection.reason.as_str());
                entry.or_insert((0, rejection.detail)).0 += 1;
            }
        }
    }

    /// Checks the record against the table's real columns, and notes the warnings and the subject.
    fn try_in_table(&mut self, table: &str, record: &Record) -> Result<(), Refusal> {
        // With `sql`, no table has the name that the rows have.
        let warnings = if self.has_ledger {
            self.tables.try_first(record)?
        } else {
            self.tables.try_record(table, record)?
        };
        for warning in warnings {
            if !self.table_warnings.contains(&warning) {
                self.table_warnings.push(warning);
            }
        }
        if let Some(tables) = &mut self.dropped_subjects {
            let subjects = tables.entry(table.to_owned()).or_default();
            subjects.insert(record.subject.to_string());
        }
        Ok(())
    }

    /// Returns the statistics, followed by the possible mistakes in the configuration.
    fn findings(&self) -> Vec<Finding> {
        let sampled = counted(self.all.messages(), "sampled message");
        let mut counts = vec![format!("{sampled}: {}", self.all)];
        let mut mismatches = Vec::new();
        let mut refusals = Vec::new();
        for (reason, (count, detail)) in &self.rejections {
            if *reason == ReasonCode::MaskBypassed.as_str() {
                refusals.push(Finding::refusal(
                    Code::SubjectUnmasked,
                    format!("the pipeline would hold at {count} of {sampled}: {detail}"),
                    "hide the path that the value has after payload too",
                ));
                continue;
            }
            mismatches.push(format!(
                "{count} of {sampled} would be rejected as {reason}, such as: {detail}"
            ));
        }
        for (rule, outcomes) in &self.rules {
            let rule = format!("{}: subject {}", rule.key(), rule.subject);
            match outcomes.messages() {
                0 => mismatches.push(format!("{rule} matched none of {sampled}")),
                matched => counts.push(format!("{rule} matched {matched}: {outcomes}")),
            }
        }
        let mut readings = self.previewer.readings();
        readings
            .retain(|reading| reading.role != MatchKind::Subject && reading.counts.examined > 0);
        for reading in &readings {
            if reading.counts.matched == 0 {
                mismatches.push(self.without_match(reading));
            } else {
                counts.extend(describe_matches(reading));
            }
        }
        if self.rows > 0 {
            let nulls = self
                .nulls
                .iter()
                .map(|(column, nulls)| format!("{column} {nulls}"));
            let nulls = nulls.collect::<Vec<_>>().join(", ");
            counts.push(format!("NULLs in {}: {nulls}", counted(self.rows, "row")));
        }
        let unmapped = self.previewer.fields_without_column();
        let problem = if unmapped.are_in_payload {
            "a field has no column, and is stored only within the payload"
        } else {
            "a field has no column, and is not stored"
        };
        for line in unmapped.lines {
            counts.push(if self.has_ledger {
                format!("{problem}; {LEDGER_STEPS}. The line is: {line}")
            } else {
                format!("{problem}; run jetsink columns --add, or add: {line}")
            });
        }
        let tables = self.dropped_subjects.iter().flatten();
        for (table, subjects) in tables.filter(|(_, subjects)| subjects.len() > 1) {
            mismatches.push(format!(
                "the sampled messages have {} subjects, and no column of table {table} keeps them; \
                 to store them, add: subject = {{ from = \"subject\", type = \"text\" }}",
                subjects.len()
            ));
        }
        let counts = counts
            .into_iter()
            .map(|text| Finding::info(Code::Sample, text));
        let mismatches = mismatches
            .into_iter()
            .map(|text| Finding::info(Code::SampleMismatch, text));
        counts
            .chain(mismatches)
            .chain(refusals)
            .chain(self.table_warnings.clone())
            .collect()
    }

    /// Describes a path or condition that matched no message, and suggests a similar field for a
    /// path.
    fn without_match(&self, reading: &MatchReport) -> String {
        let text = reading.without_match(&counted(reading.counts.examined, "sampled message"));
        if matches!(reading.role, MatchKind::Keep | MatchKind::Condition) {
            return text;
        }
        match self.fields.nearest(&reading.target) {
            Some(field) => format!("{text}; a similar field is {field}"),
            None => text,
        }
    }
}

/// Describes how often a path or condition matched.
fn describe_matches(reading: &MatchReport) -> Option<String> {
    let MatchReport {
        key,
        target,
        counts,
        ..
    } = reading;
    let messages = format!(
        "{} of {}",
        counts.matched,
        counted(counts.examined, "message")
    );
    match reading.role {
        // The line of the rule has these counts.
        MatchKind::Subject | MatchKind::Keep => None,
        MatchKind::Condition => Some(format!("{key}: {target} is true for {messages}")),
        MatchKind::Read | MatchKind::ReadInBranch => {
            Some(format!("{key}: {target} is in {messages}"))
        }
        MatchKind::Hide => {
            let values = counted(counts.values, "value");
            Some(format!("{key}: {target} hides {values} in {messages}"))
        }
    }
}

impl SampleCounts {
    const fn add(&mut self, outcome: &PreviewOutcome) {
        match outcome {
            PreviewOutcome::Stored(_) => self.kept += 1,
            PreviewOutcome::Skipped => self.skipped += 1,
            PreviewOutcome::Rejected(_) | PreviewOutcome::Refused(_) => self.rejected += 1,
        }
    }

    const fn messages(&self) -> u64 {
        self.kept + self.skipped + self.rejected
    }
}

impl fmt::Display for SampleCounts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            kept,
            skipped,
            rejected,
        } = self;
        write!(
            formatter,
            "{kept} kept, {skipped} skipped, {rejected} rejected"
        )
    }
}
