//! Parses and compares the paths of the values that a transform rule changes with `hash`, `mask`,
//! `remove` and `set`, such as `payload.cards[*].number` or `headers["Authorization"]`.
//!
//! A path is a list of *steps*. `[*]` selects every item of an array, `..name` a key at any depth,
//! and `.~name` every spelling of a key in upper or lower case.

use jetsink_base::value::InvalidValue;
use jetsink_message::record::{PathStep, parse_step};

use super::edit::{EditStep, KeySearch};

/// The prefixes of the headers that a rule must not change. They identify the message, or their
/// values are also stored in other fields of the record.
const RESERVED_HEADERS: [&str; 4] = ["nats-", "nmqtt-", "jetsink-", "message-id"];

/// The values that `hash`, `mask` or `remove` changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum EditTarget {
    /// Values within the body. There is at least one step.
    Body(Vec<EditStep>),
    /// All values of the headers with this name, in any case.
    Header(String),
}

impl EditTarget {
    pub(super) fn parse(text: &str) -> Result<Self, InvalidValue> {
        if let Some(steps) = steps_after("payload", text) {
            if steps.iter().rev().skip(1).any(EditStep::is_at_any_depth) {
                return Err(InvalidValue::new(
                    "continues after ..name, which must be the last step",
                    "end the path with that key, like payload..email",
                ));
            }
            return Ok(Self::Body(steps));
        }
        let steps = steps_after("headers", text).unwrap_or_default();
        let [EditStep::Field(name)] = steps.as_slice() else {
            return Err(InvalidValue::new(
                "is not the path of a value in the payload, or of a header",
                "write it like payload.customer.email, payload.cards[*].number or headers[\"Authorization\"]",
            ));
        };
        if is_reserved_header(name) {
            return Err(InvalidValue::new(
                "names a header of NATS or jetsink, from which a record takes its id and metadata",
                "remove this path; to keep the header out of the destination, store only the payload or chosen columns",
            ));
        }
        if name.contains('*') {
            return Err(InvalidValue::new(
                "has a *, but header names cannot have wildcards",
                "list each header",
            ));
        }
        Ok(Self::Header(name.to_ascii_lowercase()))
    }

    /// The field at the end of these names.
    pub(super) fn of_fields(names: &[String]) -> Self {
        Self::Body(names.iter().cloned().map(EditStep::Field).collect())
    }

    /// Returns whether the target lies in the body, and has no `..name`.
    pub(super) fn is_at_fixed_depth(&self) -> bool {
        matches!(self, Self::Body(steps) if !steps.iter().any(EditStep::is_at_any_depth))
    }

    /// Returns whether the targets can select the same value, or one target a value within the
    /// other.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let can_meet =
            |one: &EditStep, other: &EditStep| one.includes(other) || other.includes(one);
        match (self, other) {
            (Self::Body(one), Self::Body(other)) => {
                one.iter()
                    .zip(other)
                    .all(|(one, other)| can_meet(one, other))
                    || leads_to(one, other, can_meet)
                    || leads_to(other, one, can_meet)
            }
            (Self::Header(_), _) | (_, Self::Header(_)) => self == other,
        }
    }

    /// The steps that lead from the value at `source` to this target. They are empty if the value
    /// lies at or within the target. `None` if it cannot have a part of the target.
    pub(super) fn rest_below(&self, source: &[EditStep]) -> Option<&[EditStep]> {
        let Self::Body(steps) = self else {
            return None;
        };
        if self.covers(&Self::Body(source.to_vec())) {
            return Some(&[]);
        }
        let fixed = steps.iter().take_while(|step| !step.is_at_any_depth());
        let mut pairs = fixed.zip(source);
        let shared = pairs.clone().count();
        let meets = pairs.all(|(one, other)| one.includes(other) || other.includes(one));
        steps.get(shared..).filter(|_| meets)
    }

    /// This target with `~` before each name.
    pub(super) fn in_any_case(&self) -> Self {
        match self {
            Self::Body(steps) => Self::Body(steps.iter().map(EditStep::in_any_case).collect()),
            Self::Header(_) => self.clone(),
        }
    }

    /// The names in a path into the body, apart from those with `~`.
    pub(super) fn plain_names(&self) -> impl Iterator<Item = &str> {
        let steps = match self {
            Self::Body(steps) => steps.as_slice(),
            Self::Header(_) => &[],
        };
        steps.iter().filter_map(EditStep::plain_name)
    }

    /// Returns whether every value that `other` selects is, or lies within, a value that this
    /// target selects.
    pub(super) fn covers(&self, other: &Self) -> bool {
        let covers = |one: &EditStep, other: &EditStep| {
            one.includes(other) && (one.is_at_any_depth() || !other.is_at_any_depth())
        };
        match (self, other) {
            (Self::Body(one), Self::Body(other)) => leads_to(one, other, covers),
            (Self::Header(_), _) | (_, Self::Header(_)) => self == other,
        }
    }
}

pub(super) fn is_reserved_header(name: &str) -> bool {
    let folded = name.to_ascii_lowercase();
    let mut prefixes = RESERVED_HEADERS.iter();
    prefixes.any(|reserved| folded.starts_with(reserved))
}

/// Returns whether `outer` selects the value at `inner` or one of its ancestors. `fits` compares
/// two steps.
fn leads_to(
    outer: &[EditStep],
    inner: &[EditStep],
    fits: impl Fn(&EditStep, &EditStep) -> bool,
) -> bool {
    let mut inner = inner.iter();
    outer.iter().all(|step| {
        if step.is_at_any_depth() {
            inner.any(|other| fits(step, other))
        } else {
            inner.next().is_some_and(|other| fits(step, other))
        }
    })
}

/// Parses a key of `set`, such as `region` or `payload.customer.region`, into its field names.
pub(super) fn field_names(key: &str) -> Result<Vec<String>, InvalidValue> {
    if !key.is_empty() && !key.contains(['.', '[']) {
        return Ok(vec![key.to_owned()]);
    }
    let name = |step| match step {
        EditStep::Field(name) => Some(name),
        EditStep::Item(_) | EditStep::EveryItem | EditStep::Search(_) => None,
    };
    steps_after("payload", key)
        .and_then(|steps| steps.into_iter().map(name).collect())
        .ok_or_else(|| {
            InvalidValue::new(
                "is neither the name of a field nor a path through objects of the payload",
                "write it like region, or like \"payload.customer.region\" with its quotes",
            )
        })
}

/// Parses the steps that follow `root` in `text`. Returns `None` if the path is invalid, has
/// another root, or has no steps.
fn steps_after(root: &str, text: &str) -> Option<Vec<EditStep>> {
    let mut rest = text.strip_prefix(root)?;
    let mut steps = Vec::new();
    while !rest.is_empty() {
        let (step, after) = if let Some(after) = rest.strip_prefix("[*]") {
            (EditStep::EveryItem, after)
        } else if rest.starts_with("..") || rest.starts_with(".~") {
            parse_search(rest)?
        } else {
            let (step, after) = parse_step(rest).ok()??;
            (step.into(), after)
        };
        steps.push(step);
        rest = after;
    }
    (!steps.is_empty()).then_some(steps)
}

/// Parses a leading `..name`, `.~name` or `..~name`, and returns the step and the remaining text.
/// The name can also stand in brackets.
fn parse_search(text: &str) -> Option<(EditStep, &str)> {
    let deep = text.strip_prefix("..");
    let rest = deep.or_else(|| text.strip_prefix('.'))?;
    let folded = rest.strip_prefix('~');
    let rest = folded.unwrap_or(rest);
    // Rewrite the name as an ordinary step, so that `parse_step` can read it.
    let dot = if rest.starts_with('[') { "" } else { "." };
    let plain = format!("{dot}{rest}");
    let (PathStep::Field(name), after) = parse_step(&plain).ok()?? else {
        return None;
    };
    let search = KeySearch {
        name,
        at_any_depth: deep.is_some(),
        in_any_case: folded.is_some(),
    };
    Some((
        EditStep::Search(search),
        rest.get(rest.len().checked_sub(after.len())?..)?,
    ))
}
