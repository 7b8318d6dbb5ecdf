//! Matches the names of a path in another letter case, so that a producer that writes `Email` does
//! not escape the mask of `email`. That happens only in an object that lacks the exact key.

use jetsink_base::json::{Member, Members};

use super::{EditStep, KeySearch};

/// The exceptions of one path from matching in another letter case.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::transform) struct CaseExceptions {
    /// The names in the path that match only exactly.
    pub(in crate::transform) exact_names: Vec<String>,
    /// The keys that belong to another path or step of the rule.
    pub(in crate::transform) reserved_keys: Vec<String>,
}

/// How a step selects a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Selection {
    AsWritten,
    InOtherCase,
}

/// Applies one step to the members of one container.
pub(super) struct Selector<'a> {
    step: &'a EditStep,
    container: &'a str,
    exceptions: &'a CaseExceptions,
    /// Looked up at the first key in another case, so that other objects need only one pass.
    has_exact_key: Option<bool>,
}

impl<'a> Selector<'a> {
    pub(super) const fn new(
        step: &'a EditStep,
        container: &'a str,
        exceptions: &'a CaseExceptions,
    ) -> Self {
        Self {
            step,
            container,
            exceptions,
            has_exact_key: None,
        }
    }

    pub(super) fn select(&mut self, index: usize, member: &Member<'_>) -> Option<Selection> {
        let Some(name) = self.step.plain_name() else {
            return self
                .step
                .selects(index, member)
                .then_some(Selection::AsWritten);
        };
        let key = member.name()?;
        if key == name {
            return Some(Selection::AsWritten);
        }
        let CaseExceptions {
            exact_names,
            reserved_keys,
        } = self.exceptions;
        if !has_same_letters(name, &key)
            || exact_names.iter().any(|exact| exact == name)
            || reserved_keys.iter().any(|reserved| *reserved == key)
        {
            return None;
        }
        let container = self.container;
        let has_exact_key = self.has_exact_key.get_or_insert_with(|| {
            Members::of(container).any(|other| other.name().as_deref() == Some(name))
        });
        (!*has_exact_key).then_some(Selection::InOtherCase)
    }
}

impl EditStep {
    /// The name that the step looks for, unless it has `~`.
    pub(in crate::transform) fn plain_name(&self) -> Option<&str> {
        match self {
            Self::Field(name)
            | Self::Search(KeySearch {
                name,
                in_any_case: false,
                ..
            }) => Some(name),
            Self::Search(_) | Self::Item(_) | Self::EveryItem => None,
        }
    }

    /// This step with `~` before its name.
    pub(in crate::transform) fn in_any_case(&self) -> Self {
        match self.plain_name() {
            Some(name) => Self::Search(KeySearch {
                name: name.to_owned(),
                at_any_depth: self.is_at_any_depth(),
                in_any_case: true,
            }),
            None => self.clone(),
        }
    }
}

/// Whether the names differ at most in the case of their letters.
pub(in crate::transform) fn has_same_letters(one: &str, other: &str) -> bool {
    if one.is_ascii() && other.is_ascii() {
        return one.eq_ignore_ascii_case(other);
    }
    folded(one).eq(folded(other))
}

/// The letters that all spellings of a name share.
pub(in crate::transform) fn folded(name: &str) -> impl Iterator<Item = char> {
    name.chars().flat_map(char::to_lowercase)
}
