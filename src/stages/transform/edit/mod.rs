//! Sets, replaces and removes values in JSON. The edits work on the text, so that all other values
//! keep their order and spelling. A *member* is a field of an object or an item of an array.
//!
//! The input is [strict](jetsink_base::json::strict) JSON without white space around it. Each edit
//! is one pass, which copies the text and splices the changes in. A parameter `start` is the offset
//! of a nested value in the whole document.

mod case;
mod only;

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::ops::Range;

use jetsink_base::json::{self, Member, Members};
use jetsink_message::record::PathStep;

pub(super) use self::case::{CaseExceptions, folded, has_same_letters};
use self::case::{Selection, Selector};
pub(super) use self::only::only;

/// One step of a path into a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum EditStep {
    Field(String),
    Item(usize),
    /// `[*]`
    EveryItem,
    Search(KeySearch),
}

/// A step that can match several fields: `..name` at any depth, `.~name` in upper or lower case,
/// and `..~name` both.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeySearch {
    pub(super) name: String,
    /// Only the last step of a path can have this.
    pub(super) at_any_depth: bool,
    pub(super) in_any_case: bool,
}

impl KeySearch {
    fn finds(&self, name: &str) -> bool {
        name == self.name || (self.in_any_case && has_same_letters(name, &self.name))
    }
}

impl From<PathStep> for EditStep {
    fn from(step: PathStep) -> Self {
        match step {
            PathStep::Field(name) => Self::Field(name),
            PathStep::Item(index) => Self::Item(index),
        }
    }
}

/// Why a document cannot be edited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum EditError {
    /// A value on the path has the wrong type. Ignoring it could leave data unmasked, such as JSON
    /// within a string.
    #[error("the payload has {found} where the path needs {needed}")]
    Mismatch {
        found: &'static str,
        needed: &'static str,
    },
    #[error("the result is too large")]
    TooLarge,
}

/// The document after an edit.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Edited {
    /// `None` if nothing has changed.
    pub(super) json: Option<String>,
    /// The number of values that the path has matched.
    pub(super) matches: usize,
}

/// Replaces each value at the path by the JSON that `replacement` gives for it. `null` stays.
pub(super) fn replace<Text: AsRef<str>>(
    json: &str,
    path: &[EditStep],
    exceptions: &CaseExceptions,
    max_bytes: usize,
    replacement: impl Fn(&str) -> Text,
) -> Result<Edited, EditError> {
    let mut splicer = Splicer::new(json, max_bytes);
    let mut matches = 0;
    visit(json, 0, path, exceptions, &mut |value, start| {
        matches += 1;
        if value == "null" {
            return Ok(());
        }
        splicer.splice(start..start + value.len(), replacement(value).as_ref())
    })?;
    splicer.finish(matches)
}

/// Removes each member at the path.
pub(super) fn remove(
    json: &str,
    path: &[EditStep],
    exceptions: &CaseExceptions,
) -> Result<Edited, EditError> {
    let mut splicer = Splicer::new(json, usize::MAX);
    let mut matches = 0;
    if let Some((last, parents)) = path.split_last() {
        visit(json, 0, parents, exceptions, &mut |parent, start| {
            if last.leads_into(parent)? {
                matches += remove_members(parent, start, last, exceptions, &mut splicer)?;
            }
            Ok(())
        })?;
    }
    splicer.finish(matches)
}

/// Sets the field that these names lead to. A new field comes last in its object. An object on
/// the way that is missing or `null` is created.
pub(super) fn set(
    json: &str,
    names: &[String],
    value: &str,
    max_bytes: usize,
) -> Result<String, EditError> {
    let (span, text) = assignment(json, 0, names, value)?;
    let mut splicer = Splicer::new(json, max_bytes);
    splicer.splice(span, &text)?;
    Ok(splicer.finish(1)?.json.unwrap_or_default())
}

/// Whether the field to which the names lead exists, and is not `null`.
pub(super) fn has_value(json: &str, names: &[String]) -> Result<bool, EditError> {
    let path: Vec<_> = names.iter().cloned().map(EditStep::Field).collect();
    let exceptions = CaseExceptions {
        exact_names: names.to_vec(),
        reserved_keys: Vec::new(),
    };
    let mut has_value = false;
    visit(json, 0, &path, &exceptions, &mut |value, _| {
        has_value |= value != "null";
        Ok(())
    })?;
    Ok(has_value)
}

/// Calls `found` with each value at the path, up to a value of the wrong type on the way.
pub(super) fn for_each_value(json: &str, path: &[EditStep], mut found: impl FnMut(&str)) {
    let exceptions = CaseExceptions::default();
    _ = visit(json, 0, path, &exceptions, &mut |value, _| {
        found(value);
        Ok(())
    });
}

/// Calls `found` with each value at the path and its position, in the order of the text.
fn visit(
    json: &str,
    start: usize,
    path: &[EditStep],
    exceptions: &CaseExceptions,
    found: &mut dyn FnMut(&str, usize) -> Result<(), EditError>,
) -> Result<(), EditError> {
    let Some((step, rest)) = path.split_first() else {
        return found(json, start);
    };
    if !step.leads_into(json)? {
        return Ok(());
    }
    let mut selector = Selector::new(step, json, exceptions);
    for (index, member) in Members::of(json).enumerate() {
        let start = start + member.value_start();
        if let Some(selection) = selector.select(index, &member) {
            visit(member.value, start, rest, exceptions, found)?;
            if step.selects_only_one(selection) {
                break;
            }
        } else if step.descends_into(&member) {
            visit(member.value, start, path, exceptions, found)?;
        }
    }
    Ok(())
}

/// Like [`remove_members`], for a step that can select any number of members.
fn remove_found(
    container: &str,
    start: usize,
    search: &EditStep,
    exceptions: &CaseExceptions,
    splicer: &mut Splicer<'_>,
) -> Result<usize, EditError> {
    let mut removed = 0;
    let mut has_kept_one = false;
    let mut previous_end = 0;
    let mut selector = Selector::new(search, container, exceptions);
    let mut members = Members::of(container).enumerate().peekable();
    while let Some((index, member)) = members.next() {
        if selector.select(index, &member).is_some() {
            // Remove one comma too: the preceding comma if an earlier member stays, else the
            // following.
            let span = match members.peek() {
                _ if has_kept_one => previous_end..member.span.end,
                Some((_, next)) => member.span.start..next.span.start,
                None => member.span.clone(),
            };
            splicer.splice(start + span.start..start + span.end, "")?;
            removed += 1;
        } else {
            has_kept_one = true;
            if search.descends_into(&member) {
                let start = start + member.value_start();
                removed += remove_found(member.value, start, search, exceptions, splicer)?;
            }
        }
        previous_end = member.span.end;
    }
    Ok(removed)
}

/// Removes the members that `step` selects in the container at `start`. Returns their number.
fn remove_members(
    container: &str,
    start: usize,
    step: &EditStep,
    exceptions: &CaseExceptions,
    splicer: &mut Splicer<'_>,
) -> Result<usize, EditError> {
    if matches!(step, EditStep::Search(_)) {
        return remove_found(container, start, step, exceptions, splicer);
    }
    if *step == EditStep::EveryItem {
        let items = Members::of(container).count();
        if items > 0 {
            splicer.splice(start + 1..start + container.len() - 1, "")?;
        }
        return Ok(items);
    }
    let mut selector = Selector::new(step, container, exceptions);
    let mut members = Members::of(container).enumerate();
    let mut previous_end = None;
    while let Some((index, member)) = members.next() {
        let Some(selection) = selector.select(index, &member) else {
            previous_end = Some(member.span.end);
            continue;
        };
        if !step.selects_only_one(selection) {
            return remove_found(container, start, step, exceptions, splicer);
        }
        // The range includes one comma if other members stay.
        let span = match (members.next(), previous_end) {
            (Some((_, next)), _) => member.span.start..next.span.start,
            (None, Some(previous_end)) => previous_end..member.span.end,
            (None, None) => member.span,
        };
        splicer.splice(start + span.start..start + span.end, "")?;
        return Ok(1);
    }
    Ok(0)
}

/// Returns the byte range that [`set`] must replace, and the replacement.
fn assignment(
    json: &str,
    start: usize,
    names: &[String],
    value: &str,
) -> Result<(Range<usize>, String), EditError> {
    let whole = start..start + json.len();
    let Some((name, rest)) = names.split_first() else {
        return Ok((whole, value.to_owned()));
    };
    if json == "null" {
        return Ok((whole, nested(names, value).into_owned()));
    }
    if !json.starts_with('{') {
        return Err(mismatch(json, "an object"));
    }
    let mut last_end = None;
    for member in Members::of(json) {
        if member.name().as_deref() == Some(name) {
            return assignment(member.value, start + member.value_start(), rest, value);
        }
        last_end = Some(member.span.end);
    }
    let end = start + last_end.unwrap_or(1);
    let comma = if last_end.is_some() { "," } else { "" };
    let field = [comma, &json::quoted(name), ":", &nested(rest, value)].concat();
    Ok((end..end, field))
}

/// Wraps `value` in one object for each name: `a` and `b` give `{"a":{"b":value}}`.
fn nested<'a>(names: &[String], value: &'a str) -> Cow<'a, str> {
    names.iter().rev().fold(value.into(), |inner, name| {
        format!("{{{}:{inner}}}", json::quoted(name)).into()
    })
}

fn mismatch(json: &str, needed: &'static str) -> EditError {
    let found = match json.as_bytes().first() {
        Some(b'{') => "an object",
        Some(b'[') => "an array",
        Some(b'"') => "a string",
        Some(b't' | b'f') => "a boolean",
        Some(_) | None => "a number",
    };
    EditError::Mismatch { found, needed }
}

impl EditStep {
    pub(super) const fn is_at_any_depth(&self) -> bool {
        matches!(
            self,
            Self::Search(KeySearch {
                at_any_depth: true,
                ..
            })
        )
    }

    /// Returns whether this step selects every member that `other` selects.
    pub(super) fn includes(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::EveryItem, Self::Item(_)) => true,
            (Self::Search(search), Self::Field(name)) => search.finds(name),
            (Self::Search(search), Self::Search(other)) => {
                search.finds(&other.name) && (search.in_any_case || !other.in_any_case)
            }
            (one, other) => one == other,
        }
    }

    /// Whether the step selects no further member of a container after this one.
    fn selects_only_one(&self, selection: Selection) -> bool {
        selection == Selection::AsWritten && matches!(self, Self::Field(_) | Self::Item(_))
    }

    /// Whether the search goes on within a member that it does not name.
    fn descends_into(&self, member: &Member<'_>) -> bool {
        self.is_at_any_depth() && member.value.starts_with(['{', '['])
    }

    /// Whether the value has members of the kind that this step names.
    ///
    /// # Errors
    /// The value is of another kind and can hide data, as JSON within a string does.
    fn leads_into(&self, json: &str) -> Result<bool, EditError> {
        let (bracket, needed) = match self {
            Self::Search(search) if search.at_any_depth && json.starts_with('[') => {
                return Ok(true);
            }
            Self::Field(_) | Self::Search(_) => ('{', "an object"),
            Self::Item(_) | Self::EveryItem => ('[', "an array"),
        };
        match json {
            _ if json.starts_with(bracket) => Ok(true),
            "null" | "true" | "false" | "\"\"" => Ok(false),
            _ if json.starts_with(['{', '[']) && Members::of(json).next().is_none() => Ok(false),
            _ => Err(mismatch(json, needed)),
        }
    }

    fn selects(&self, index: usize, member: &Member<'_>) -> bool {
        match self {
            Self::Field(name) => member.name().as_deref() == Some(name),
            Self::Item(wanted) => index == *wanted,
            Self::EveryItem => true,
            Self::Search(search) => member.name().is_some_and(|name| search.finds(&name)),
        }
    }
}

/// Copies a text, and replaces parts of it from left to right.
struct Splicer<'json> {
    source: &'json str,
    /// `None` until the first change.
    output: Option<String>,
    /// The source is copied or replaced up to here.
    position: usize,
    max_bytes: usize,
}

impl<'json> Splicer<'json> {
    const fn new(source: &'json str, max_bytes: usize) -> Self {
        Self {
            source,
            output: None,
            position: 0,
            max_bytes,
        }
    }

    fn splice(&mut self, span: Range<usize>, text: &str) -> Result<(), EditError> {
        let kept = self.source.get(self.position..span.start);
        let kept = kept.unwrap_or_default();
        let output = self
            .output
            .get_or_insert_with(|| String::with_capacity(self.source.len() + text.len()));
        if output.len() + kept.len() + text.len() > self.max_bytes {
            return Err(EditError::TooLarge);
        }
        output.push_str(kept);
        output.push_str(text);
        self.position = span.end;
        Ok(())
    }

    fn finish(mut self, matches: usize) -> Result<Edited, EditError> {
        if self.output.is_some() {
            let end = self.source.len();
            self.splice(end..end, "")?;
        }
        Ok(Edited {
            json: self.output,
            matches,
        })
    }
}
