//! Finds JSON Schemas for which the time of a check doubles with each level of a message.
//!
//! The validator follows each branch (`anyOf`, `oneOf`, `allOf`, `if`, `$ref` …) on its own. If two
//! branches lead back to the same place one level deeper, each level of a message doubles the time.
//! A message of some hundred bytes would take hours, and much memory. Such a schema is refused at
//! start. A branch for objects and one for arrays are harmless together: a value has one type, so
//! only one of them goes deeper.
//!
//! The search turns the schema into a graph, whose edges are nesting and references. A branch
//! *leads back* if it stays in its strongly connected component.

#![expect(
    clippy::indexing_slicing,
    reason = "numbers of nodes are indices of the list that gave them"
)]

mod expansion;

use std::collections::HashMap;

use jsonschema::{Uri, uri};
use percent_encoding::percent_decode_str;
use serde_json::Value;

pub(super) use self::expansion::{MAX_CHECKS, find_expansion};

/// The values of these keywords are data, not schemas.
const DATA_KEYWORDS: [&str; 4] = ["const", "enum", "default", "examples"];
/// The keys within these keywords are names, such as those of properties, and not keywords.
const NAME_KEYWORDS: [&str; 6] = [
    "properties",
    "patternProperties",
    "dependentSchemas",
    "dependencies",
    "$defs",
    "definitions",
];
/// The base URI of a schema without `$id`.
const DEFAULT_BASE: &str = "json-schema:///";

/// The JSON types that contain other values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Container {
    Object,
    Array,
}

/// The values to which a keyword applies its subschemas.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeywordScope {
    /// Every subschema checks the value itself, as with `allOf`.
    Itself,
    /// `then` and `else`: only one of the two checks the value itself.
    Consequence,
    /// The subschemas check the value's members, as with `properties`. These keywords divide the
    /// members among them, so each member is checked once.
    Children,
    /// The subschemas check members that other keywords check too, as with `contains`.
    ChildrenAgain,
}

impl KeywordScope {
    /// `None`: the keyword applies no schema to a value of this type.
    fn of(keyword: &str, container: Container) -> Option<Self> {
        match (keyword, container) {
            (
                "anyOf" | "oneOf" | "allOf" | "not" | "if" | "$ref" | "$dynamicRef"
                | "$recursiveRef",
                _,
            )
            | ("dependentSchemas" | "dependencies", Container::Object) => Some(Self::Itself),
            ("then" | "else", _) => Some(Self::Consequence),
            (
                "properties" | "additionalProperties" | "unevaluatedProperties",
                Container::Object,
            )
            | (
                "items" | "prefixItems" | "additionalItems" | "unevaluatedItems",
                Container::Array,
            ) => Some(Self::Children),
            ("patternProperties", Container::Object) | ("contains", Container::Array) => {
                Some(Self::ChildrenAgain)
            }
            _ => None,
        }
    }
}

/// These keywords hold several schemas that all apply.
const MULTI_SCHEMA_KEYWORDS: [&str; 6] = [
    "anyOf",
    "oneOf",
    "allOf",
    "dependentSchemas",
    "dependencies",
    "patternProperties",
];

/// The first place in the schema to which two of its own branches lead back, as a JSON pointer.
pub(super) fn find_doubling(schema: &Value) -> Option<String> {
    let graph = SchemaGraph::of(schema);
    let components = graph.components();
    let doubles = [Container::Object, Container::Array]
        .map(|container| graph.first_doubling(&components, container));
    doubles
        .into_iter()
        .flatten()
        .min()
        .map(|node| graph.nodes[node].pointer.clone())
}

/// An object or an array within the schema document.
struct SchemaNode<'a> {
    value: &'a Value,
    pointer: String,
    /// The URI that relative references start from: that of the nearest `$id`.
    base: Option<Uri<String>>,
    /// The nested and the referenced nodes, each as its key and its index in the graph.
    edges: Vec<(String, usize)>,
}

#[derive(Default)]
struct SchemaGraph<'a> {
    nodes: Vec<SchemaNode<'a>>,
    by_pointer: HashMap<String, usize>,
    /// The first node with each base URI: the schema that declares it.
    by_base: HashMap<String, usize>,
}

impl<'a> SchemaGraph<'a> {
    /// The root is the first node.
    fn of(schema: &'a Value) -> Self {
        let mut graph = Self::default();
        graph.add(schema, "", uri::from_str(DEFAULT_BASE).ok().as_ref(), false);
        graph.follow_references();
        graph
    }

    /// The nodes to which the edges of each node lead.
    fn successors(&self) -> Vec<Vec<usize>> {
        let of_node = |node: &SchemaNode<'_>| node.edges.iter().map(|(_, other)| *other).collect();
        self.nodes.iter().map(of_node).collect()
    }

    /// Adds `value` and all objects and arrays within it to the graph. Returns the index of its
    /// node. `has_names` says that `value` belongs to one of the [`NAME_KEYWORDS`].
    fn add(
        &mut self,
        value: &'a Value,
        pointer: &str,
        outer_base: Option<&Uri<String>>,
        has_names: bool,
    ) -> usize {
        let current = self.nodes.len();
        let id = value
            .get("$id")
            .or_else(|| value.get("id"))
            .and_then(Value::as_str);
        let base = id
            .and_then(|id| resolve(outer_base?, split_fragment(id).0))
            .or_else(|| outer_base.cloned());
        if let Some(base) = &base {
            self.by_base.entry(base.to_string()).or_insert(current);
        }
        self.by_pointer.insert(pointer.to_owned(), current);
        self.nodes.push(SchemaNode {
            value,
            pointer: pointer.to_owned(),
            base: base.clone(),
            edges: Vec::new(),
        });
        let inner: Vec<(String, &Value)> = match value {
            Value::Object(members) => members
                .iter()
                .filter(|(key, _)| has_names || !DATA_KEYWORDS.contains(&key.as_str()))
                .map(named)
                .collect(),
            Value::Array(elements) => elements
                .iter()
                .enumerate()
                .map(|(index, inner)| (index.to_string(), inner))
                .collect(),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Vec::new(),
        };
        for (key, inner) in inner
            .into_iter()
            .filter(|(_, inner)| inner.is_object() || inner.is_array())
        {
            let escaped = key.replace('~', "~0").replace('/', "~1");
            let inner_has_names = !has_names && NAME_KEYWORDS.contains(&key.as_str());
            let child = self.add(
                inner,
                &format!("{pointer}/{escaped}"),
                base.as_ref(),
                inner_has_names,
            );
            self.nodes[current].edges.push((key, child));
        }
        current
    }

    /// Adds an edge for each reference. A reference with an uncertain target gets an edge to the
    /// root.
    fn follow_references(&mut self) {
        for node in 0..self.nodes.len() {
            for keyword in ["$ref", "$dynamicRef", "$recursiveRef"] {
                let Some(reference) = self.nodes[node].value.get(keyword).and_then(Value::as_str)
                else {
                    continue;
                };
                let target = match keyword {
                    "$ref" => self.target(node, reference),
                    "$dynamicRef" => self
                        .outermost_anchor(reference)
                        .or_else(|| self.target(node, reference)),
                    _ => None,
                };
                self.nodes[node]
                    .edges
                    .push((keyword.to_owned(), target.unwrap_or(0)));
            }
        }
    }

    /// Resolves a reference in the node `from`, by JSON pointer or by anchor, to the index of a
    /// node.
    fn target(&self, from: usize, reference: &str) -> Option<usize> {
        let (document, fragment) = split_fragment(reference);
        let base = Some(resolve(self.nodes[from].base.as_ref()?, document)?);
        let root = *self.by_base.get(base.as_ref()?.as_str())?;
        let fragment = percent_decode_str(fragment).decode_utf8().ok()?;
        if fragment.is_empty() || fragment.starts_with('/') {
            return self
                .by_pointer
                .get(&format!("{}{fragment}", self.nodes[root].pointer))
                .copied();
        }
        // Drafts 4 to 7 write an anchor as an id.
        let id = format!("#{fragment}");
        let names = [
            ("$anchor", &*fragment),
            ("$dynamicAnchor", &*fragment),
            ("$id", &*id),
            ("id", &*id),
        ];
        let is_named = |node: &SchemaNode<'_>| {
            names
                .iter()
                .any(|(keyword, name)| node.value[*keyword] == *name)
        };
        self.nodes
            .iter()
            .position(|node| node.base == base && is_named(node))
    }

    fn outermost_anchor(&self, reference: &str) -> Option<usize> {
        let (_, name) = split_fragment(reference);
        self.nodes
            .iter()
            .position(|node| node.value["$dynamicAnchor"] == name)
    }

    /// The strongly connected component of each node, by Kosaraju's algorithm.
    fn components(&self) -> Vec<usize> {
        let mut backwards = vec![Vec::new(); self.nodes.len()];
        for (current, node) in self.nodes.iter().enumerate() {
            node.edges
                .iter()
                .for_each(|(_, other)| backwards[*other].push(current));
        }
        let forwards = self.successors();
        let mut order = Vec::new();
        let mut visited = vec![false; self.nodes.len()];
        for start in 0..self.nodes.len() {
            visit(start, &forwards, &mut visited, &mut order);
        }
        let mut component = vec![0; self.nodes.len()];
        let mut visited = vec![false; self.nodes.len()];
        for (number, start) in order.into_iter().rev().enumerate() {
            let mut members = Vec::new();
            visit(start, &backwards, &mut visited, &mut members);
            members
                .into_iter()
                .for_each(|member| component[member] = number);
        }
        component
    }

    /// The first schema with two ways back to itself for a value of this type.
    fn first_doubling(&self, components: &[usize], container: Container) -> Option<usize> {
        // Each round strikes out the schemas that have no way back left, until none is struck out.
        let mut leads_back = vec![true; self.nodes.len()];
        let mut changed = true;
        while changed {
            changed = false;
            for node in (0..self.nodes.len()).rev() {
                if leads_back[node]
                    && self.recursive_branches(node, components, container, &leads_back) == 0
                {
                    leads_back[node] = false;
                    changed = true;
                }
            }
        }
        (0..self.nodes.len())
            .find(|node| self.recursive_branches(*node, components, container, &leads_back) > 1)
    }

    /// Counts the branches of the node `current` that check the same value and lead back to that
    /// node.
    fn recursive_branches(
        &self,
        current: usize,
        components: &[usize],
        container: Container,
        leads_back: &[bool],
    ) -> usize {
        let (mut branches, mut has_children, mut has_consequence) = (0, false, false);
        for (keyword, inner) in &self.nodes[current].edges {
            let Some(applies) = KeywordScope::of(keyword, container) else {
                continue;
            };
            // A value in this one can have any type.
            let goes_deeper = matches!(
                applies,
                KeywordScope::Children | KeywordScope::ChildrenAgain
            );
            let is_back = |schema: usize| {
                components[schema] == components[current] && (goes_deeper || leads_back[schema])
            };
            let count = if MULTI_SCHEMA_KEYWORDS.contains(&keyword.as_str()) {
                self.nodes[*inner]
                    .edges
                    .iter()
                    .filter(|(_, schema)| is_back(*schema))
                    .count()
            } else {
                usize::from(is_back(*inner))
            };
            match applies {
                KeywordScope::Itself | KeywordScope::ChildrenAgain => branches += count,
                KeywordScope::Children => has_children |= count > 0,
                KeywordScope::Consequence => has_consequence |= count > 0,
            }
        }
        branches + usize::from(has_children) + usize::from(has_consequence)
    }
}

fn split_fragment(reference: &str) -> (&str, &str) {
    reference.split_once('#').unwrap_or((reference, ""))
}

fn resolve(base: &Uri<String>, document: &str) -> Option<Uri<String>> {
    if document.is_empty() {
        Some(base.clone())
    } else {
        uri::resolve_against(&base.borrow(), document).ok()
    }
}

fn named<'a>((key, inner): (&String, &'a Value)) -> (String, &'a Value) {
    (key.clone(), inner)
}

/// Depth-first search: appends each unvisited node that `start` leads to.
fn visit(start: usize, edges: &[Vec<usize>], visited: &mut [bool], post_order: &mut Vec<usize>) {
    if visited[start] {
        return;
    }
    visited[start] = true;
    let mut stack = vec![(start, 0)];
    while let Some((node, next)) = stack.last_mut() {
        match edges[*node].get(*next) {
            Some(other) => {
                *next += 1;
                if !visited[*other] {
                    visited[*other] = true;
                    stack.push((*other, 0));
                }
            }
            None => {
                post_order.push(*node);
                stack.pop();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_property_can_have_the_name_of_a_keyword_for_data() {
        for name in DATA_KEYWORDS {
            let branch = json!({ "properties": { name: { "$ref": "#" } } });
            let schema = json!({ "anyOf": [branch, branch] });
            assert!(find_doubling(&schema).is_some(), "{name}");
            assert_eq!(find_doubling(&branch), None);
            let data = json!({ "properties": { "properties": { name: schema } } });
            assert_eq!(find_doubling(&data), None, "{name}");
        }
    }

    #[test]
    fn two_branches_that_lead_back_are_found() {
        let kind = |name: &str| {
            json!({ "type": "object", "properties": { "op": { "const": name },
            "left": { "$ref": "#/$defs/node" }, "right": { "$ref": "#/$defs/node" } } })
        };
        let expression = json!({ "$defs": { "node": { "oneOf": [kind("and"), kind("or"), { "type": "integer" }] } },
                                 "$ref": "#/$defs/node" });
        assert_eq!(find_doubling(&expression).as_deref(), Some("/$defs/node"));
        for schema in [
            json!({ "anyOf": [{ "items": { "$ref": "#" } }, { "prefixItems": [{ "$ref": "#" }] }] }),
            json!({ "properties": { "a": { "$ref": "#" } }, "patternProperties": { "^a": { "$ref": "#" } } }),
            json!({ "items": { "$ref": "#" }, "contains": { "$ref": "#" } }),
            json!({ "anyOf": [{ "$ref": "#" }, { "$ref": "#" }] }),
            json!({ "anyOf": [{ "$ref": "#/$defs/a" }, { "items": { "properties": { "a": { "$ref": "#" } } } }],
                    "$defs": { "a": { "allOf": [{ "items": { "$ref": "#" } }] } } }),
            json!({ "$id": "http://example.com/a/", "$ref": "b.json", "$defs": { "b": { "$id": "b.json",
                    "$defs": { "n": { "items": { "$ref": "#/$defs/n" }, "contains": { "$ref": "/a/b.json#/$defs/n" } } } } } }),
            json!({ "$id": "tree", "allOf": [{ "not": { "items": { "$ref": "tree" } } }, { "items": { "$recursiveRef": "#" } }] }),
            json!({ "$defs": { "n": { "$anchor": "n", "if": { "items": { "$ref": "#n" } }, "then": { "items": { "$ref": "#n" } } } } }),
        ] {
            assert!(find_doubling(&schema).is_some(), "{schema}");
        }
    }

    #[test]
    fn one_way_back_is_fine_and_so_is_no_way() {
        for schema in [
            json!(true),
            json!({ "anyOf": [{ "items": { "$ref": "#" } }, { "additionalProperties": { "$ref": "#" } }] }),
            json!({ "oneOf": [{ "$ref": "#/$defs/list" }, { "$ref": "#/$defs/map" }], "$defs": {
                    "list": { "items": { "$ref": "#" } }, "map": { "patternProperties": { "": { "$ref": "#" } } } } }),
            json!({ "$id": "http://example.com/order.json", "$ref": "part.json", "properties": { "part": {
                    "$id": "part.json", "$defs": { "body": {} }, "$ref": "#/$defs/body" } } }),
            json!({ "anyOf": [{ "$ref": "#/$defs/a" }, { "$ref": "#/$defs/b" }], "$defs": { "a": {}, "b": {} } }),
            json!({ "oneOf": [{ "type": "null" }, { "properties": { "left": { "$ref": "#" }, "right": { "$ref": "#" } } }] }),
            json!({ "properties": { "next": { "anyOf": [{ "$ref": "#" }, { "type": "null" }] } } }),
            json!({ "if": { "type": "array" }, "then": { "items": { "$ref": "#" } }, "else": { "properties": { "a": { "$ref": "#" } } } }),
            json!({ "const": { "anyOf": [{ "$ref": "#" }, { "$ref": "#" }] } }),
        ] {
            assert_eq!(find_doubling(&schema), None, "{schema}");
        }
    }
}
