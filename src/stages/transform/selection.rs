//! The setting `only` of a transform rule: the payload fields to keep. All other fields are
//! dropped, except for the fields that the rule's `set` writes.

use jetsink_base::value::{Checks, InvalidValue};
use jetsink_message::expression::Outline;
use jetsink_message::record::{FieldPath, PathStep};

use super::edit::{self, EditError, EditStep};
use super::settings::FieldAssignment;
use super::target::EditTarget;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeptFields {
    /// The paths of `only`, as they are written in the configuration.
    pub(super) paths: Vec<String>,
    /// The parsed paths of all kept fields, from `only` and from `set`.
    steps: Vec<Vec<EditStep>>,
}

impl KeptFields {
    /// Validates the `paths` of `only` in the rule at the configuration path `rule`. Returns `None`
    /// if the list is empty, which keeps all fields.
    pub(super) fn read(
        rule: &str,
        paths: &[String],
        set: &[FieldAssignment],
        checks: &mut Checks<'_>,
    ) -> Option<Self> {
        let fields = |names: &[String]| names.iter().cloned().map(EditStep::Field).collect();
        let mut steps: Vec<Vec<EditStep>> = set.iter().map(|field| fields(&field.names)).collect();
        for (index, path) in paths.iter().enumerate() {
            match steps_of(path) {
                Ok(path) => steps.push(path),
                Err(InvalidValue { what, remedy }) => {
                    checks.refuse(&format!("{rule}.only[{index}]"), what, remedy);
                }
            }
        }
        (!paths.is_empty()).then(|| Self {
            paths: paths.to_vec(),
            steps,
        })
    }

    /// Keeps the payload's values at these paths. Of an array, it keeps all items.
    pub(super) fn of(paths: &[FieldPath]) -> Self {
        let name = |step: &PathStep| match step {
            PathStep::Field(name) => Some(EditStep::Field(name.clone())),
            PathStep::Item(_) => None,
        };
        let steps = paths.iter().filter_map(FieldPath::payload_steps);
        let steps = steps.map(|steps| Vec::from_iter(steps.iter().map_while(name)));
        Self {
            paths: paths.iter().map(ToString::to_string).collect(),
            steps: steps.filter(|steps| !steps.is_empty()).collect(),
        }
    }

    /// Returns the JSON with only the kept fields.
    pub(super) fn apply(&self, json: &str) -> Result<String, EditError> {
        if self.steps.is_empty() {
            return Ok("{}".to_owned());
        }
        let paths: Vec<_> = self.steps.iter().map(Vec::as_slice).collect();
        edit::only(json, &paths)
    }

    /// Returns whether a value at `target` can survive this step. Headers always do.
    pub(super) fn can_keep(&self, target: &EditTarget) -> bool {
        let EditTarget::Body(steps) = target else {
            return true;
        };
        let mut kept = self.steps.iter().cloned().map(EditTarget::Body);
        steps.iter().any(EditStep::is_at_any_depth) || kept.any(|kept| kept.overlaps(target))
    }

    /// Returns the paths for the search for misspelt fields. That search has no wildcards, so `[*]`
    /// becomes `[0]`.
    pub(super) fn outline(&self) -> Outline {
        let paths = self.paths.iter().map(|path| path.replace("[*]", "[0]"));
        let paths: Vec<_> = paths
            .filter_map(|path| FieldPath::parse(&path).ok())
            .collect();
        Outline::of_paths(&paths)
    }
}

/// Parses one path of `only`.
fn steps_of(path: &str) -> Result<Vec<EditStep>, InvalidValue> {
    let example = "write it like payload.id, payload.customer.name or payload.items[*].sku";
    let Ok(EditTarget::Body(steps)) = EditTarget::parse(path) else {
        return Err(InvalidValue::new(
            "is not the path of a value in the payload",
            example,
        ));
    };
    let is_unfit = |step: &EditStep| matches!(step, EditStep::Item(_)) || step.is_at_any_depth();
    if steps.iter().any(is_unfit) {
        return Err(InvalidValue::new(
            "has a numbered item or a key at any depth, which are not supported here",
            example,
        ));
    }
    Ok(steps)
}
