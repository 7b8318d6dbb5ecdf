//! Checks the transform and the filters against a sink that keeps the newest message of each key.
//!
//! Such a table or index *mirrors* the current state. JetStream's mirror streams are unrelated.

use std::collections::BTreeSet;

use crate::base::subject::SubjectPattern;
use crate::base::value::Checks;
use crate::nats::ConsumerSettings;
use crate::runner::DeliverySettings;
use crate::sinks::RecordKey;
use crate::stages::RuleContext;
use crate::stages::transform::TransformSettings;

/// Each restart during the wait for a migration delivers the waiting event again, and that must
/// never make it a dead letter.
const CRASH_LIMIT_OF_FOLLOWER: u64 = 1_000_000;

const ONE_SOURCE_TABLE: &str = "name the subject of one table in consumer.filter_subjects, such as \
    [\"shop.public.customers\"], or let a column of the key read the subject";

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
        checks.warn(format!(
            "transform.rules[{index}].keep can skip the newest message of a key, and the sink then keeps the older values: add \
             otherwise = \"delete\" to the rule to delete that key, or otherwise = \"skip\" if that is intended"
        ));
    }
    if transform.filter_leaves_old_rows() {
        checks.warn(
            "transform.where (--where) can skip the newest message of a key, and the sink then keeps the older values: use a \
             rule with keep and otherwise instead (docs/guides/table-recipes.md#a-filter-that-ends-rows)",
        );
    }
    if key.reads_change_event {
        checks.warn(
            "the key of the table reads before or after, so the messages look like Debezium events; use decode = \"debezium\", \
             or their decimals, JSON and times are not converted (docs/guides/table-recipes.md#debezium)",
        );
    }
    if !key.separates_subjects {
        check_source_tables(transform, filters, key, checks);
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
fn check_source_tables(
    transform: &TransformSettings,
    filters: &[String],
    key: RecordKey,
    checks: &mut Checks<'_>,
) {
    let everything = SubjectPattern::everything();
    let mut decoded: Vec<_> = transform.debezium_subjects().collect();
    let is_decoded = !decoded.is_empty();
    if key.reads_change_event && !is_decoded {
        decoded.push(&everything);
    }
    let problem =
        "rows of several source tables would replace each other where their keys are equal";
    match count_subjects(&decoded, filters) {
        Some(0 | 1) => {}
        None if is_decoded => checks.refuse("consumer.filter_subjects", problem, ONE_SOURCE_TABLE),
        // A list of tables can be shards of one, and the columns without `decode` work as before.
        Some(_) | None => checks.warn(format!("{problem}: {ONE_SOURCE_TABLE}")),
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

#[cfg(feature = "sqlite")]
#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::config::{self, Environment};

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
        assert!(said("", rule, by_expression).unwrap().contains(SHARED_ROWS));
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
                .unwrap()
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
