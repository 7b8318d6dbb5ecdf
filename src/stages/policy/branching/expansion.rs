//! Finds JSON Schemas whose references multiply without any recursion. With forty definitions that
//! each apply the next one twice, the validator checks one value a trillion times.
//!
//! The *cost* of a schema is the most subschemas that it applies along one path through a payload.
//! Two properties that share a definition cost no more than one, since each has its own value.

use serde_json::Value;

use super::{Container, KeywordScope, NAME_KEYWORDS, SchemaGraph, visit};

/// The cost assumes that no branch fails early, so the limit leaves room for wide, nested unions.
pub(in crate::policy) const MAX_CHECKS: u64 = 10_000_000;

/// The cost of one schema for each type of value. Any other value costs at most as much.
#[derive(Clone, Copy, Default)]
struct Cost {
    of_object: u64,
    of_array: u64,
}

impl Cost {
    const fn of(self, container: Container) -> u64 {
        match container {
            Container::Object => self.of_object,
            Container::Array => self.of_array,
        }
    }

    fn of_any(self) -> u64 {
        self.of_object.max(self.of_array)
    }
}

/// If the schema costs more than [`MAX_CHECKS`], the innermost place that does, as a JSON pointer.
pub(in crate::policy) fn find_expansion(schema: &Value) -> Option<String> {
    let graph = SchemaGraph::of(schema);
    let count = graph.nodes.len();
    let mut order = Vec::new();
    visit(0, &graph.successors(), &mut vec![false; count], &mut order);
    // A recursive reference has no cost yet, and so adds none. The search for doubling judges it.
    let mut costs = vec![Cost::default(); count];
    for node in &order {
        costs[*node] = Cost {
            of_object: graph.cost(*node, Container::Object, &costs),
            of_array: graph.cost(*node, Container::Array, &costs),
        };
    }
    let is_excessive = |node: &usize| costs[*node].of_any() > MAX_CHECKS;
    let place = order.into_iter().find(is_excessive)?;
    is_excessive(&0).then(|| graph.nodes[place].pointer.clone())
}

impl SchemaGraph<'_> {
    fn cost(&self, node: usize, container: Container, costs: &[Cost]) -> u64 {
        let (mut sum, mut child, mut consequence) = (1_u64, 0, 0);
        for (keyword, inner) in &self.nodes[node].edges {
            // A name is a string, so it leads to no recursion, but it can multiply.
            let of_names = (keyword == "propertyNames").then_some(KeywordScope::Children);
            let Some(scope) = KeywordScope::of(keyword, container).or(of_names) else {
                continue;
            };
            for schema in self.subschemas(keyword, *inner) {
                let cost = costs[schema];
                match scope {
                    KeywordScope::Itself => sum = sum.saturating_add(cost.of(container)),
                    KeywordScope::ChildrenAgain => sum = sum.saturating_add(cost.of_any()),
                    KeywordScope::Children => child = child.max(cost.of_any()),
                    KeywordScope::Consequence => consequence = consequence.max(cost.of(container)),
                }
            }
        }
        sum.saturating_add(child).saturating_add(consequence)
    }

    /// The schemas in the value of a keyword: a list of them, a map, or the value itself.
    fn subschemas(&self, keyword: &str, value: usize) -> Vec<usize> {
        let node = &self.nodes[value];
        if node.value.is_array() || NAME_KEYWORDS.contains(&keyword) {
            node.edges.iter().map(|(_, schema)| *schema).collect()
        } else {
            vec![value]
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Map, json};

    use super::*;

    /// Definitions of which each is `level`, given a reference to the next one.
    fn chain(length: usize, level: fn(&Value) -> Value) -> Value {
        let reference = |number: usize| json!({ "$ref": format!("#/$defs/d{number}") });
        let levels =
            (0..length).map(|number| (format!("d{number}"), level(&reference(number + 1))));
        let mut definitions = Map::from_iter(levels);
        definitions.insert(format!("d{length}"), json!({ "type": "object" }));
        json!({ "$ref": "#/$defs/d0", "$defs": definitions })
    }

    #[test]
    fn definitions_that_each_check_one_value_twice_are_found() {
        let levels: [fn(&Value) -> Value; 5] = [
            |next| json!({ "allOf": [next, next] }),
            |next| json!({ "anyOf": [next, { "not": next }] }),
            |next| json!({ "if": next, "then": next }),
            |next| json!({ "items": next, "contains": next }),
            |next| json!({ "allOf": [{ "properties": { "a": next } }, { "properties": { "a": next } }] }),
        ];
        for level in levels {
            let example = level(&json!({}));
            let place = find_expansion(&chain(40, level));
            assert!(place.unwrap().starts_with("/$defs/d"), "{example}");
            assert!(find_expansion(&chain(100, level)).is_some(), "{example}");
            assert_eq!(find_expansion(&chain(8, level)), None, "{example}");
        }
    }

    #[test]
    fn references_for_different_values_and_recursion_cost_little() {
        let levels: [fn(&Value) -> Value; 5] = [
            |next| json!({ "properties": { "left": next, "right": next } }),
            |next| json!({ "prefixItems": [next, next], "items": next }),
            |next| json!({ "anyOf": [{ "items": next }, { "additionalProperties": next }] }),
            |next| json!({ "if": { "type": "array" }, "then": next, "else": next }),
            |next| json!({ "properties": { "root": { "$ref": "#" }, "next": next } }),
        ];
        for level in levels {
            let example = level(&json!({}));
            assert_eq!(find_expansion(&chain(40, level)), None, "{example}");
        }
        let mut unused = chain(40, |next| json!({ "allOf": [next, next] }));
        unused["$ref"] = json!("#/$defs/d39");
        assert_eq!(find_expansion(&unused), None);
    }
}
