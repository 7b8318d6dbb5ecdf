//! A set of field paths as a tree, which finds the other fields of a JSON object.

use std::borrow::Cow;
use std::collections::BTreeMap;

use jetsink_base::json::Members;

use super::PathStep;

/// The listed fields of one object.
#[derive(Clone, Debug, Default)]
pub struct FieldTree {
    /// A path ends at the object, or indexes it as an array.
    is_whole: bool,
    fields: BTreeMap<String, Self>,
}

impl FieldTree {
    pub fn add(&mut self, steps: &[PathStep]) {
        match steps.split_first() {
            Some((PathStep::Field(name), rest)) => {
                self.fields.entry(name.clone()).or_default().add(rest);
            }
            Some((PathStep::Item(_), _)) | None => self.is_whole = true,
        }
    }

    pub const fn is_whole(&self) -> bool {
        self.is_whole
    }

    /// Returns whether it lists only some fields of the object, so that there can be others.
    pub fn is_partial(&self) -> bool {
        !self.is_whole && !self.fields.is_empty()
    }

    /// Calls `visit` with the keys and the value of each unlisted field of the `object`, and of the
    /// partly listed objects in it. A field that is `null` does not count.
    pub fn visit_others<'a>(
        &self,
        object: &'a str,
        visit: &mut impl FnMut(&[Cow<'a, str>], &'a str),
    ) {
        self.visit_within(object, &mut Vec::new(), visit);
    }

    fn visit_within<'a>(
        &self,
        object: &'a str,
        keys: &mut Vec<Cow<'a, str>>,
        visit: &mut impl FnMut(&[Cow<'a, str>], &'a str),
    ) {
        if !self.is_partial() {
            return;
        }
        for member in Members::of(object) {
            let Some(key) = member.name() else {
                return;
            };
            let listed = self.fields.get(&*key);
            if member.value == "null" || listed.is_some_and(Self::is_whole) {
                continue;
            }
            keys.push(key);
            match listed {
                Some(inner) => inner.visit_within(member.value, keys, visit),
                None => visit(keys, member.value),
            }
            keys.pop();
        }
    }
}
