//! The settings that would leave wrong rows in a mirror, and that no other setting permits.
//! Does no I/O.

use jetsink_config::Settings;
use jetsink_sinks_contract::deletes::CollectionDelete;

use super::acceptance::Scope;
use super::harm::{Harm, HarmKind};

pub(super) fn harms(settings: &Settings) -> Vec<Harm> {
    let mut harms = Vec::new();
    let has_key = settings.sink_facts().key.is_some();
    if has_key && settings.gate.transform.filter_leaves_old_rows() {
        harms.push(Harm {
            kind: HarmKind::OldRowsKept,
            scope: Scope::Lasting,
            seen: "transform.where (--where) can skip the newest message of a key, and the sink would keep the older values"
                .to_owned(),
            remedy: "to delete such a key, use a rule with keep and otherwise = \"delete\" instead \
                (docs/guides/table-recipes.md#a-filter-that-ends-rows)"
                .to_owned(),
        });
    }
    if settings.may_mix_source_tables() {
        harms.push(Harm {
            kind: HarmKind::SourceTablesMixed,
            scope: Scope::Lasting,
            seen: "the key reads change events of any subject, so rows of several source tables would replace each \
                other where their keys are equal"
                .to_owned(),
            remedy: "name the subject of one table in consumer.filter_subjects, or let a column of the key read \
                the subject"
                .to_owned(),
        });
    }
    if let Some(CollectionDelete { seen, remedy }) = settings.sink_facts().deletes.of_collection {
        harms.push(Harm {
            kind: HarmKind::DeletesAll,
            scope: Scope::Lasting,
            seen,
            remedy,
        });
    }
    harms
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use jetsink_config::{self as config, Environment};

    use super::*;

    #[test]
    fn only_a_filter_or_a_wildcard_that_can_leave_a_wrong_row_is_a_harm() {
        use HarmKind::{OldRowsKept, SourceTablesMixed};
        let by_payload = "transform.where = 'payload.paid'";
        let by_subject = "transform.where = 'tokens[1] == \"eu\"'";
        let by_wildcard = "consumer.filter_subjects = ['shop.*']";
        let by_list = "consumer.filter_subjects = ['shop.a', 'shop.b']";
        for (line, key, id, expected) in [
            (by_payload, "'id'", "payload.id", Some(OldRowsKept)),
            (by_payload, "", "payload.id", None),
            (by_subject, "'id'", "payload.id", None),
            (
                by_wildcard,
                "'id'",
                "payload.after.id",
                Some(SourceTablesMixed),
            ),
            (by_wildcard, "'id'", "payload.id", None),
            (by_list, "'id'", "payload.after.id", None),
        ] {
            let text = format!(
                "nats.servers = ['nats://127.0.0.1:1']\nconsumer.stream = 'S'\nconsumer.durable = 'd'\n{line}
                 sink.type = 'sqlite'
                 sink.sqlite = {{ path = '/db', table = 't', key = [{key}], columns.id = '{id}' }}"
            );
            let loaded = config::parse(&text, Path::new("t.toml"), &Environment::with([]));
            let found = harms(&loaded.unwrap().settings).pop();
            assert_eq!(found.map(|harm| harm.kind), expected, "{text}");
        }
    }
}
