//! Checks the transform and the filters against a sink that keeps the newest message of each key.
//!
//! Such a table or index *mirrors* the current state. JetStream's mirror streams are unrelated.

use std::collections::BTreeSet;

use jetsink_base::subject::SubjectPattern;
use jetsink_base::value::Checks;
use jetsink_nats::ConsumerSettings;
use jetsink_runner::DeliverySettings;
use jetsink_sinks_contract::RecordKey;
use jetsink_stages::RuleContext;
use jetsink_stages::transform::TransformSettings;

use super::Settings;

/// Each restart during the wait for a migration delivers the waiting event again, and that must
/// never make it a dead letter.
const CRASH_LIMIT_OF_FOLLOWER: u64 = 1_000_000;

const ONE_SOURCE_TABLE: &str = "name the subject of one table in consumer.filter_subjects, such as \
    [\"shop.public.customers\"], or let a column of the key read the subject";

const SHARED_ROWS: &str =
    "rows of several source tables would replace each other where their keys are equal";

/// How many of Debezium's tables can write the row of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SourceTables {
    One,
    Listed,
    /// All that match a wildcard.
    Any,
    /// As `Any`, but only the key suggests that the messages are Debezium's.
    Undecoded,
}

/// `key` is `None` if the sink has none. `filters` are those of the durable.
pub(super) fn check(
    transform: &TransformSettings,
    filters: &[String],
    key: Option<RecordKey>,
    checks: &mut Checks<'_>,
) {
    let Some(key) = key else {
        for index in transform.rules_deleting_skipped() {
            checks.refuse(
                &format!("transform.rules[{index}].otherwise"),
                "a delete needs a table with key, or documents with id",
                "set key or id in the sink, or remove otherwise from the rule",
            );
        }
        return;
    };
    for index in transform.rules_leaving_old_rows() {
        checks.missing(
            &format!("transform.rules[{index}].otherwise"),
            "keep can skip the newest message of a key: set otherwise = \"delete\" to delete that key, or \
             otherwise = \"skip\" to keep its older values",
        );
    }
    if key.reads_change_event {
        checks.warn(
            "the key of the table reads before or after, so the messages look like Debezium events; use decode = \"debezium\", \
             or their decimals, JSON and times are not converted (docs/guides/table-recipes.md#debezium)",
        );
    }
    match source_tables(transform, filters, key) {
        SourceTables::One | SourceTables::Undecoded => {}
        // They can be shards of one table.
        SourceTables::Listed => checks.warn(format!("{SHARED_ROWS}: {ONE_SOURCE_TABLE}")),
        SourceTables::Any => {
            checks.refuse("consumer.filter_subjects", SHARED_ROWS, ONE_SOURCE_TABLE)
        }
    }
}

impl Settings {
    /// Returns whether the key reads events of Debezium without `decode`, and from any subjects that
    /// match a wildcard. Other publishers have `before` and `after` too, so users can accept that.
    pub fn may_mix_source_tables(&self) -> bool {
        let (transform, filters) = (&self.gate.transform, &self.consumer.filter_subjects);
        let key = self.sink_facts().key;
        key.is_some_and(|key| source_tables(transform, filters, key) == SourceTables::Undecoded)
    }
}

/// Adapts the other settings of a pipeline whose sink has `follow_source`.
pub(super) fn follow_source(
    consumer: &ConsumerSettings,
    delivery: &mut DeliverySettings,
    transform: &mut TransformSettings,
    rule_context: &mut RuleContext,
) {
    let has_one_subject =
        count_subjects(&[&SubjectPattern::everything()], &consumer.filter_subjects) == Some(1);
    transform.replica_events.placeholders = true;
    // Otherwise the table also has the rows of other source tables or other durables.
    transform.replica_events.truncates = has_one_subject && consumer.partitions.count.is_none();
    delivery.crash_limit = delivery.crash_limit.max(CRASH_LIMIT_OF_FOLLOWER);
    rule_context.note_all_fields_stored();
}

/// Debezium gives each table a subject, and equal keys of two tables would share a row.
fn source_tables(
    transform: &TransformSettings,
    filters: &[String],
    key: RecordKey,
) -> SourceTables {
    if key.separates_subjects {
        return SourceTables::One;
    }
    let everything = SubjectPattern::everything();
    let mut decoded: Vec<_> = transform.debezium_subjects().collect();
    let is_decoded = !decoded.is_empty();
    if key.reads_change_event && !is_decoded {
        decoded.push(&everything);
    }
    match count_subjects(&decoded, filters) {
        Some(0 | 1) => SourceTables::One,
        Some(_) => SourceTables::Listed,
        None if is_decoded => SourceTables::Any,
        None => SourceTables::Undecoded,
    }
}

/// How many subjects match both a rule and a filter. `None` if wildcards leave that open.
fn count_subjects(rules: &[&SubjectPattern], filters: &[String]) -> Option<usize> {
    let filters = filters.iter().flat_map(|text| SubjectPattern::parse(text));
    let mut filters: Vec<_> = filters.collect();
    if filters.is_empty() {
        filters.push(SubjectPattern::everything());
    }
    let mut subjects = BTreeSet::new();
    for &rule in rules {
        for filter in filters.iter().filter(|filter| filter.overlaps(rule)) {
            let literal = [rule, filter].into_iter().find(|side| side.is_literal())?;
            subjects.insert(literal.as_str());
        }
    }
    Some(subjects.len())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::{self as config, Environment};

    const ID: &str = "key = ['id']\ncolumns.id = 'payload.id'";
    const DEBEZIUM: &str = "decode = 'debezium'";
    const SHARED_ROWS: &str = "several source tables";

    /// The error, or the warnings about mirrors.
    fn said(filters: &str, rule: &str, table: &str) -> Result<String, String> {
        let text = format!(
            "nats.servers = ['nats://127.0.0.1:1']
             consumer = {{ stream = 'S', durable = 'd', filter_subjects = [{filters}] }}
             [[transform.rules]]\n{rule}
             [sink]\ntype = 'sqlite'
             [sink.sqlite]\npath = '/db'\ntable = 't'\n{table}"
        );
        let loaded = config::parse(&text, Path::new("t.toml"), &Environment::with([]));
        let mut warnings = loaded.map_err(|error| error.to_string())?.settings.warnings;
        warnings.retain(|warning| warning.contains("key"));
        Ok(warnings.join("\n"))
    }

    #[test]
    fn source_tables_cannot_share_a_key_unnoticed() {
        for filters in ["", "'shop.>'"] {
            assert!(
                said(filters, DEBEZIUM, ID)
                    .unwrap_err()
                    .contains(SHARED_ROWS)
            );
        }
        assert!(
            said("'a', 'b'", DEBEZIUM, ID)
                .unwrap()
                .contains(SHARED_ROWS)
        );
        let with_subject = "key = ['id', 't']\ncolumns = { id = 'payload.id', t = 'tokens[2]' }";
        assert_eq!(said("", DEBEZIUM, with_subject).unwrap(), "");
        assert_eq!(said("'a'", DEBEZIUM, ID).unwrap(), "");
        assert_eq!(
            said("", "subject = 'a'\ndecode = 'debezium'", ID).unwrap(),
            ""
        );
        assert_eq!(said("", DEBEZIUM, "").unwrap(), "");

        let by_expression = "key = ['id']\ncolumns.id = 'payload.after.id'";
        let rule = "keep = 'payload != \"\"'";
        let warning = said("'a'", rule, by_expression).unwrap();
        assert!(
            warning.contains("use decode") && !warning.contains('\n'),
            "{warning}"
        );
    }

    #[test]
    fn keep_with_a_key_must_say_what_happens_to_the_old_row() {
        let keep = "keep = 'payload.consent'";
        assert!(
            said("", keep, ID)
                .unwrap_err()
                .contains("otherwise = \"delete\"")
        );
        assert_eq!(said("", keep, "").unwrap(), "");
        assert_eq!(said("", "keep = 'tokens[0] == \"a\"'", ID).unwrap(), "");
        assert_eq!(
            said("", &format!("{keep}\notherwise = 'skip'"), ID).unwrap(),
            ""
        );
        let deleting = format!("{keep}\notherwise = 'delete'");
        assert_eq!(said("", &deleting, ID).unwrap(), "");
        assert!(
            said("", &deleting, "")
                .unwrap_err()
                .contains("a table with key")
        );
        assert!(
            said("", "otherwise = 'delete'", ID)
                .unwrap_err()
                .contains("no keep")
        );
    }
}
