//! What jetsink needs to know about the mapping of an index.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};

use jetsink_message::record::RecordContent;
use serde_json::{Map, Value};

use super::cluster::Cluster;
use super::document::TIME_FIELD;
use super::error::RequestError;
use super::{ElasticsearchSettings, payload_text};

/// Types that take the same values and the same searches.
const FAMILIES: [&[&str]; 2] = [
    &["keyword", "constant_keyword", "wildcard"],
    &["text", "match_only_text"],
];

#[derive(Default)]
pub(super) struct Mapping(Value);

impl Mapping {
    pub(super) const fn new(json: Value) -> Self {
        Self(json)
    }

    /// The mapping in the description of an index or a template.
    pub(super) fn within(description: &Value) -> Option<Self> {
        description.get("mappings").cloned().map(Self)
    }

    /// Reads the mapping of a concrete index, which `name` stands for. Credentials can be limited to
    /// an alias, whose response has the mappings of all its indices.
    pub(super) async fn read(
        cluster: &Cluster,
        name: &str,
        index: &str,
    ) -> Result<Self, RequestError> {
        let response: Value = match cluster.get(&[index, "_mapping"], &[]).await {
            Err(error) if error.is_forbidden() && name != index => {
                cluster.get(&[name, "_mapping"], &[]).await?
            }
            response => response?,
        };
        let mapping = response.get(index).and_then(Self::within);
        mapping.ok_or(RequestError::OtherServer)
    }

    pub(super) const fn as_json(&self) -> &Value {
        &self.0
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.as_object().is_none_or(Map::is_empty)
    }

    /// Whether it has no more than the cluster gives each index of a data stream.
    pub(super) fn has_only_defaults(&self) -> bool {
        let mut parts = self.0.as_object().into_iter().flatten();
        parts.all(|(key, value)| {
            let mut names = value.as_object().into_iter().flat_map(Map::keys);
            key == "_data_stream_timestamp"
                || (key == "properties" && names.all(|name| name == TIME_FIELD))
        })
    }

    pub(super) fn is_created_by_jetsink(&self) -> bool {
        self.0.pointer("/_meta/created_by").and_then(Value::as_str) == Some("jetsink")
    }

    pub(super) fn has_payload_text(&self) -> bool {
        let kind = self.type_of(payload_text::FIELD);
        kind.is_some_and(|kind| is_same_type(kind, "text"))
    }

    /// The type of a field, whose name can have dots. For a field within a value that is not an
    /// object, such as one of the type `flattened`, it is the type of that value.
    pub(super) fn type_of(&self, name: &str) -> Option<&str> {
        let mut object = &self.0;
        let mut rest = name;
        loop {
            let properties = object.get("properties")?;
            // With `subobjects: false`, the name of a property has dots.
            if let Some(field) = properties.get(rest) {
                return Some(type_of_property(field));
            }
            let (parent, within) = rest.split_once('.')?;
            object = properties.get(parent)?;
            let kind = type_of_property(object);
            if !matches!(kind, "object" | "nested" | "passthrough") {
                return Some(kind);
            }
            rest = within;
        }
    }

    /// The fields that have another type than the settings declare, in words.
    pub(super) fn conflicts(&self, settings: &ElasticsearchSettings) -> Option<String> {
        let mut conflicts = Vec::new();
        for (name, field) in &settings.fields {
            if name != TIME_FIELD
                && let Some(declared) = field.declared_type()
                && let Some(mapped) = self.type_of(name)
                && !is_same_type(mapped, declared)
            {
                conflicts.push(format!("{name} is {mapped} instead of {declared}"));
            }
        }
        (!conflicts.is_empty()).then(|| conflicts.join(", "))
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
            RecordContent::Payload | RecordContent::Raw => at_root,
            RecordContent::Full => within("payload") || within("headers"),
        }
    }

    fn property(&self, name: &str) -> Option<&Value> {
        self.0.get("properties")?.get(name)
    }
}

fn type_of_property(property: &Value) -> &str {
    let kind = property.get("type").and_then(Value::as_str);
    kind.unwrap_or("object")
}

fn is_same_type(mapped: &str, declared: &str) -> bool {
    let has_both = |family: &[&str]| family.contains(&mapped) && family.contains(&declared);
    mapped == declared
        || (mapped == "date_nanos" && declared == "date")
        || FAMILIES.into_iter().any(has_both)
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
