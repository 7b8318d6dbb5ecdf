//! The mapping of jetsink, and how much of it an index gets.
//!
//! The *siblings* of an index are all indices that match the setting `index`.

use std::collections::BTreeMap;

use jetsink_message::record::RecordContent;
use serde_json::{Map, Value, json};

use super::cluster::Cluster;
use super::document::TIME_FIELD;
use super::error::RequestError;
use super::mapping::Mapping;
use super::settings::Search;
use super::{ElasticsearchSettings, index_name, payload_text, plain_mapping};

/// The fields of a full record that hold one short text or several.
const KEYWORDS: [&str; 7] = [
    "subject",
    "stream",
    "message_id",
    "idempotency_key",
    "priority",
    "classification",
    "labels",
];
/// The fields that are stored but not indexed. Publishers choose their shape.
const UNINDEXED: [&str; 7] = [
    "payload",
    "headers",
    "mission_metadata",
    "security_labels",
    "original",
    "mqtt",
    "payload_omitted",
];
const TYPED: [(&str, &str); 5] = [
    ("stream_sequence", "long"),
    ("timestamp", "date_nanos"),
    (TIME_FIELD, "date"),
    ("transformed", "boolean"),
    ("deleted", "boolean"),
];
/// So many characters never exceed the 32766 bytes of a term.
const MAX_KEYWORD_CHARACTERS: usize = 8191;
const SIBLINGS_FILTER: &str = "error,*.mappings._meta.created_by,*.mappings.properties.*.type";

type Properties = Map<String, Value>;

/// How an index is named in requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// By its own name.
    Plain,
    /// By an alias or a data stream.
    Member,
}

/// Whether jetsink writes a field of this name itself.
pub(super) fn is_builtin(name: &str) -> bool {
    KEYWORDS.contains(&name)
        || UNINDEXED.contains(&name)
        || TYPED.iter().any(|(typed, _)| *typed == name)
}

/// The body of a component template: the whole mapping of jetsink, or only the types of `fields`.
pub(super) fn component_template(settings: &ElasticsearchSettings, only_fields: bool) -> Value {
    let mappings = if only_fields {
        json!({ "properties": declared_properties(settings) })
    } else {
        json!({ "_meta": meta(), "properties": all_properties(settings) })
    };
    json!({ "template": { "mappings": mappings } })
}

/// What jetsink adds to the mapping of an index. It never changes a field that is mapped.
pub(super) async fn find(
    cluster: &Cluster,
    settings: &ElasticsearchSettings,
    mapping: &Mapping,
    role: Role,
) -> Result<Option<Mapping>, RequestError> {
    let mut siblings = Vec::new();
    if depends_on_siblings(settings, mapping, role) {
        let pattern = index_name::pattern(&settings.index);
        let query = [("filter_path", SIBLINGS_FILTER)];
        let indices: BTreeMap<String, Value> = cluster.get(&[&pattern, "_mapping"], &query).await?;
        siblings.extend(indices.values().filter_map(Mapping::within));
    }
    Ok(decide(settings, mapping, role, &siblings))
}

fn depends_on_siblings(settings: &ElasticsearchSettings, mapping: &Mapping, role: Role) -> bool {
    if mapping.is_created_by_jetsink() || (role == Role::Plain && mapping.is_empty()) {
        return false;
    }
    let mut fields = settings.fields.iter();
    (mapping.has_only_defaults() && names_searched_values(settings))
        || fields
            .any(|(name, field)| field.declared_type().is_none() && mapping.type_of(name).is_none())
}

/// Without such a setting, only a dynamic mapping lets anybody search the payload.
fn names_searched_values(settings: &ElasticsearchSettings) -> bool {
    !settings.fields.is_empty() || settings.search == Search::Payload
}

/// `siblings` are the mappings of all indices of the setting `index`. Searches and dashboards rely
/// on them, so a new index continues what they have.
fn decide(
    settings: &ElasticsearchSettings,
    mapping: &Mapping,
    role: Role,
    siblings: &[Mapping],
) -> Option<Mapping> {
    if settings.record != RecordContent::Full {
        return (role == Role::Plain && mapping.is_empty()).then(plain_mapping::new);
    }
    let siblings_allow_full_mapping = siblings.iter().any(Mapping::is_created_by_jetsink)
        || siblings.iter().all(Mapping::has_only_defaults);
    let gets_full_mapping = match role {
        Role::Plain => mapping.is_empty(),
        Role::Member => {
            mapping.has_only_defaults()
                && names_searched_values(settings)
                && siblings_allow_full_mapping
        }
    };
    let mut properties = declared_properties(settings);
    if gets_full_mapping {
        properties = all_properties(settings);
    } else if mapping.is_created_by_jetsink() {
        properties.extend(builtin_properties());
    } else {
        properties.retain(|name, _| !is_left_to_cluster(settings, name, siblings));
    }
    properties.retain(|name, _| mapping.type_of(name).is_none());
    if properties.is_empty() {
        return None;
    }
    Some(Mapping::new(match (gets_full_mapping, role) {
        (false, _) => json!({ "properties": properties }),
        (true, Role::Plain) => {
            json!({ "_meta": meta(), "dynamic": false, "properties": properties })
        }
        // Other programs can write to the same alias or data stream.
        (true, Role::Member) => json!({ "_meta": meta(), "properties": properties }),
    }))
}

/// Whether a field without a `type` has had another type than the default so far.
fn is_left_to_cluster(settings: &ElasticsearchSettings, name: &str, siblings: &[Mapping]) -> bool {
    let Some(field) = settings.fields.get(name) else {
        return false;
    };
    let types: Vec<_> = siblings
        .iter()
        .filter_map(|sibling| sibling.type_of(name))
        .collect();
    field.declared_type().is_none() && !types.is_empty() && !types.contains(&field.mapped_type())
}

fn meta() -> Value {
    json!({ "created_by": "jetsink" })
}

fn all_properties(settings: &ElasticsearchSettings) -> Properties {
    let mut properties = builtin_properties();
    properties.extend(declared_properties(settings));
    if settings.search == Search::Payload {
        properties.insert(payload_text::FIELD.into(), property("text"));
    }
    properties
}

fn builtin_properties() -> Properties {
    let mut properties = Properties::new();
    for name in KEYWORDS {
        properties.insert(name.into(), property("keyword"));
    }
    for name in UNINDEXED {
        properties.insert(name.into(), json!({ "type": "object", "enabled": false }));
    }
    for (name, kind) in TYPED {
        properties.insert(name.into(), property(kind));
    }
    properties
}

/// The cluster makes objects of a dotted name.
fn declared_properties(settings: &ElasticsearchSettings) -> Properties {
    let fields = settings.fields.iter();
    fields
        .filter(|(name, _)| *name != TIME_FIELD)
        .map(|(name, field)| (name.clone(), property(field.mapped_type())))
        .collect()
}

pub(super) fn property(kind: &str) -> Value {
    if kind == "keyword" {
        json!({ "type": kind, "ignore_above": MAX_KEYWORD_CHARACTERS })
    } else {
        json!({ "type": kind })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIELDS: &str = "fields.n = { from = 'payload.n' }\n\
        fields.'order.total' = { from = 'payload.total', type = 'double' }";

    /// The names that an index behind an alias gets.
    fn added(keys: &str, mapping: &Value, siblings: &[&Value]) -> Vec<String> {
        let settings = toml::from_str(keys).unwrap();
        let mapping = Mapping::new(mapping.clone());
        let mut read = Vec::new();
        if depends_on_siblings(&settings, &mapping, Role::Member) {
            read.extend(siblings.iter().map(|&json| Mapping::new(json.clone())));
        }
        let Some(added) = decide(&settings, &mapping, Role::Member, &read) else {
            return Vec::new();
        };
        let properties = added.as_json()["properties"].as_object().unwrap();
        properties.keys().cloned().collect()
    }

    #[test]
    fn a_blank_index_continues_what_older_indices_have() {
        let blank = json!({ "properties": { "@timestamp": { "type": "date" } } });
        let dynamic = json!({ "properties": { "n": { "type": "long" } } });
        let ours = json!({ "_meta": meta() });
        let is_whole = |names: Vec<String>| names.contains(&"payload".to_owned());
        assert!(is_whole(added(FIELDS, &blank, &[&blank])));
        assert!(is_whole(added(FIELDS, &blank, &[&ours, &dynamic])));
        assert_eq!(added(FIELDS, &blank, &[&dynamic]), ["order.total"]);
        assert!(added("", &blank, &[&blank]).is_empty());
    }

    #[test]
    fn another_mapping_gets_only_the_declared_fields_that_it_lacks() {
        let order = json!({ "properties": { "total": { "type": "long" } } });
        let theirs = json!({ "properties": { "order": order } });
        let keys = format!("search = 'payload'\n{FIELDS}");
        assert_eq!(added(&keys, &theirs, &[&theirs]), ["n"]);
    }

    #[test]
    fn an_existing_index_does_not_get_the_payload_text() {
        let ours = json!({ "_meta": meta(), "properties": builtin_properties() });
        assert!(added("search = 'payload'", &ours, &[]).is_empty());
    }
}
