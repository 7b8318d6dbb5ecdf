//! The mapping that jetsink gives an index, and what it needs to know about other mappings.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};

use serde_json::{Value, json};

use super::ElasticsearchSettings;
use super::cluster::Cluster;
use super::document::TIME_FIELD;
use super::error::RequestError;
use crate::message::record::RecordContent;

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

/// The mapping of an index.
pub(super) struct Mapping(Value);

/// Whether jetsink writes a field of this name itself.
pub(super) fn is_builtin(name: &str) -> bool {
    KEYWORDS.contains(&name)
        || UNINDEXED.contains(&name)
        || TYPED.iter().any(|(typed, _)| *typed == name)
}

fn property(kind: &str) -> Value {
    if kind == "keyword" {
        json!({ "type": kind, "ignore_above": MAX_KEYWORD_CHARACTERS })
    } else {
        json!({ "type": kind })
    }
}

impl Mapping {
    /// Reads the mapping of a concrete index.
    pub(super) async fn read(cluster: &Cluster, index: &str) -> Result<Self, RequestError> {
        let response: Value = cluster.get(&[index, "_mapping"], &[]).await?;
        let mapping = response.get(index).and_then(|index| index.get("mappings"));
        Ok(Self(mapping.cloned().ok_or(RequestError::OtherServer)?))
    }

    /// What jetsink must add: its whole mapping to an index without one, or new `fields` to an index
    /// that has its mapping. It never changes another mapping.
    pub(super) fn additions(&self, settings: &ElasticsearchSettings) -> Option<Value> {
        let is_empty = self.0.as_object().is_some_and(serde_json::Map::is_empty);
        let is_ours = self.0.pointer("/_meta/created_by") == Some(&json!("jetsink"));
        if settings.record != RecordContent::Full || !(is_empty || is_ours) {
            return None;
        }
        let mut properties = serde_json::Map::new();
        for name in KEYWORDS {
            properties.insert(name.into(), property("keyword"));
        }
        for name in UNINDEXED {
            properties.insert(name.into(), json!({ "type": "object", "enabled": false }));
        }
        for (name, kind) in TYPED {
            properties.insert(name.into(), property(kind));
        }
        for (name, field) in &settings.fields {
            if name != TIME_FIELD {
                properties.insert(name.clone(), property(&field.kind));
            }
        }
        properties.retain(|name, _| self.property(name).is_none());
        if properties.is_empty() {
            None
        } else if is_empty {
            let meta = json!({ "created_by": "jetsink" });
            Some(json!({ "_meta": meta, "dynamic": false, "properties": properties }))
        } else {
            Some(json!({ "properties": properties }))
        }
    }

    /// Whether publishers can add fields to it.
    pub(super) fn is_dynamic(&self, content: RecordContent) -> bool {
        let adds_fields = |object: &Value| {
            let setting = object.get("dynamic")?.as_str();
            Some(!matches!(setting, Some("false" | "strict")))
        };
        let at_root = adds_fields(&self.0).unwrap_or(true);
        let within = |name| match self.property(name) {
            None => at_root,
            Some(field) => {
                let kind = field.get("type").and_then(Value::as_str);
                matches!(kind, None | Some("object" | "nested"))
                    && field.get("enabled") != Some(&Value::Bool(false))
                    && adds_fields(field).unwrap_or(at_root)
            }
        };
        match content {
            RecordContent::Payload => at_root,
            RecordContent::Full => within("payload") || within("headers"),
        }
    }

    fn property(&self, name: &str) -> Option<&Value> {
        self.0.get("properties")?.get(name)
    }
}

/// Whether a document has more than `limit` different fields, counting objects too.
pub(super) fn has_more_fields(document: &[u8], limit: usize) -> bool {
    // Each field has a colon or a dot after its name, so most documents need no parse.
    if memchr::memchr2_iter(b':', b'.', document)
        .nth(limit)
        .is_none()
    {
        return false;
    }
    let Ok(document) = serde_json::from_slice::<Value>(document) else {
        return false;
    };
    let hasher = RandomState::new();
    let mut paths = HashSet::new();
    let mut pending = vec![(0, &document)];
    while let Some((parent, value)) = pending.pop() {
        for item in value.as_array().into_iter().flatten() {
            pending.push((parent, item));
        }
        for (name, child) in value.as_object().into_iter().flatten() {
            let mut path = parent;
            // The cluster reads `a.b` as an object with a field.
            for part in name.split('.') {
                path = hasher.hash_one((path, part));
                paths.insert(path);
            }
            if paths.len() > limit {
                return true;
            }
            pending.push((path, child));
        }
    }
    false
}
