//! Implements the transform step `only`: keeps the JSON values at the listed paths, and drops all
//! other values.

use jetsink_base::json::Members;

use super::{EditError, EditStep};

/// Returns the document with only the values at `paths`, and the objects and arrays around them.
/// The paths must not contain `..name`, the search at any depth.
pub(in crate::transform) fn only(json: &str, paths: &[&[EditStep]]) -> Result<String, EditError> {
    let mut kept = String::new();
    copy(json, paths, &mut kept)?;
    Ok(kept)
}

/// Appends the parts of `json` that `paths` select to `out`. The paths are relative to `json`.
fn copy(json: &str, paths: &[&[EditStep]], out: &mut String) -> Result<(), EditError> {
    let steps: Option<Vec<_>> = paths.iter().map(|path| path.split_first()).collect();
    // A path that ends here keeps the whole value.
    let Some(steps) = steps else {
        out.push_str(json);
        return Ok(());
    };
    let mut has_members = false;
    for (step, _) in &steps {
        has_members |= step.leads_into(json)?;
    }
    // The value has nothing to drop: it is `null`, a boolean or empty.
    if !has_members {
        out.push_str(json);
        return Ok(());
    }

    let is_object = json.starts_with('{');
    out.push(if is_object { '{' } else { '[' });
    let mut separator = "";
    for (index, member) in Members::of(json).enumerate() {
        let selecting = steps
            .iter()
            .filter(|(step, _)| step.selects(index, &member));
        let inner_paths: Vec<_> = selecting.map(|(_, rest)| *rest).collect();
        if !inner_paths.is_empty() {
            let key = json.get(member.span.start..member.value_start());
            out.extend([separator, key.unwrap_or_default()]);
            copy(member.value, &inner_paths, out)?;
            separator = ",";
        }
    }
    out.push(if is_object { '}' } else { ']' });
    Ok(())
}
