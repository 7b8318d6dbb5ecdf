//! `item` and `item_index`: the paths that only the expressions of a table with `rows` have.

use std::borrow::Cow;

use crate::record::{PathStep, follow, parse_step};

const ITEM: &str = "item";
const ITEM_INDEX: &str = "item_index";

/// One item of an array.
#[derive(Clone, Copy)]
pub struct Item<'a> {
    /// From 0.
    pub index: usize,
    /// Strict JSON, as it is written.
    pub json: &'a str,
}

/// A path such as `item.sku`, or `item_index`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ItemPath {
    pub(super) text: String,
    target: Target,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Target {
    Index,
    Within(Vec<PathStep>),
}

impl ItemPath {
    /// `None` if the text is anything else.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let target = if text == ITEM_INDEX {
            Target::Index
        } else {
            let mut rest = text.strip_prefix(ITEM)?;
            let mut steps = Vec::new();
            while !rest.is_empty() {
                let (step, after) = parse_step(rest).ok()??;
                steps.push(step);
                rest = after;
            }
            Target::Within(steps)
        };
        Some(Self {
            text: text.to_owned(),
            target,
        })
    }

    pub fn is_index(&self) -> bool {
        self.target == Target::Index
    }

    /// The steps into the item; `None` for its index.
    pub fn steps(&self) -> Option<&[PathStep]> {
        match &self.target {
            Target::Index => None,
            Target::Within(steps) => Some(steps),
        }
    }

    /// The JSON at this path, if the item has it.
    pub fn find<'a>(&self, item: Item<'a>) -> Option<Cow<'a, str>> {
        match &self.target {
            Target::Index => Some(item.index.to_string().into()),
            Target::Within(steps) => follow(item.json, steps).map(Cow::from),
        }
    }
}
