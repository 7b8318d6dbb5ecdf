//! The mapping of a new index for plain documents.
//!
//! The cluster would map each field by its first value: after a price of 10, it searches and sums
//! 4.99 as 4, and after a text that looks like a date, it refuses other text.

use serde_json::{Value, json};

use super::additions::property;
use super::mapping::Mapping;

/// The name of the dynamic template by which jetsink recognizes such an index.
const INTEGERS_TEMPLATE: &str = "jetsink_integers";

pub(super) fn new() -> Mapping {
    let template = |detected: &str, mapping: Value| {
        let mapping = with_keyword(mapping);
        json!({ "match_mapping_type": detected, "mapping": mapping })
    };
    let date = json!({ "type": "date", "ignore_malformed": true });
    Mapping::new(json!({
        "dynamic_templates": [
            { INTEGERS_TEMPLATE: template("long", property("double")) },
            { "jetsink_fractions": template("double", property("double")) },
            { "jetsink_dates": template("date", date) },
        ],
    }))
}

/// Whether the index got its mapping from [`new`].
pub(super) fn is_in(mapping: &Mapping) -> bool {
    let templates = mapping.as_json().get("dynamic_templates");
    let mut templates = templates.and_then(Value::as_array).into_iter().flatten();
    templates.any(|template| template.get(INTEGERS_TEMPLATE).is_some())
}

/// A field for integers that a `double` would round. It refuses a fraction instead of cutting it.
pub(super) fn exact_integer() -> Value {
    with_keyword(json!({ "type": "long", "coerce": false }))
}

/// The subfield finds a value as it was written, whatever the field's type makes of it.
fn with_keyword(mut field: Value) -> Value {
    if let Some(field) = field.as_object_mut() {
        field.insert("fields".into(), json!({ "keyword": property("keyword") }));
    }
    field
}
