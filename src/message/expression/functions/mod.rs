//! The functions that an expression may call (docs/reference/expressions.md#functions).
//!
//! The time of each is linear in its arguments and its result. One whose result can outgrow its
//! arguments charges the meter for it.

mod call;
mod convert;
mod csv;
mod encoding;
mod math;
mod patterns;
mod strings;
pub(super) mod time;

use std::ops::RangeInclusive;

use jetsink_base::text;
use regex::Regex;

pub(super) use self::call::Call;
use super::error::{Failure, Mistake};
use super::value::Value;

type Outcome<'a> = Result<Value<'a>, Failure>;
type Implementation = for<'call, 'a> fn(&Call<'call, 'a>) -> Outcome<'a>;

pub(super) struct Function {
    pub(super) name: &'static str,
    /// Whether it is written `x.f(…)`, and not `f(…)`.
    has_receiver: bool,
    /// The number of arguments in the parentheses.
    arity: RangeInclusive<usize>,
    example: &'static str,
    pub(super) run: Implementation,
    /// What the second argument is, counting the receiver, if it must be a literal.
    pub(super) constant: Option<Constant>,
    /// Whether it can take far longer than a scan of the body.
    pub(super) is_heavy: bool,
}

/// An argument that is checked once, with the expression.
#[derive(Clone, Copy)]
pub(super) enum Constant {
    Pattern,
    /// A pattern with at most one group.
    PatternForOneValue,
    PatternWithNames,
    TimeFormat,
}

impl Constant {
    /// `literal` is `None` if the argument is computed. Gives the pattern, if it is one.
    pub(super) fn check(self, literal: Option<&str>) -> Result<Option<Regex>, Mistake> {
        if matches!(self, Self::TimeFormat) {
            let is_valid = literal.is_some_and(time::is_format);
            return is_valid.then_some(None).ok_or(Mistake::TimeFormat);
        }
        let pattern = patterns::compile(literal.ok_or(Mistake::ComputedPattern)?)?;
        let groups = pattern.captures_len() - 1; // Capture 0 is the whole match.
        let has_names = pattern.capture_names().any(|name| name.is_some());
        match self {
            Self::PatternForOneValue if groups > 1 => Err(Mistake::SeveralGroups),
            Self::PatternWithNames if !has_names => Err(Mistake::NoNamedGroup),
            Self::Pattern
            | Self::PatternForOneValue
            | Self::PatternWithNames
            | Self::TimeFormat => Ok(Some(pattern)),
        }
    }
}

const fn global(
    name: &'static str,
    arity: RangeInclusive<usize>,
    example: &'static str,
    run: Implementation,
) -> Function {
    Function {
        name,
        has_receiver: false,
        arity,
        example,
        run,
        constant: None,
        is_heavy: false,
    }
}

const fn member(
    name: &'static str,
    arity: RangeInclusive<usize>,
    example: &'static str,
    run: Implementation,
) -> Function {
    let mut function = global(name, arity, example, run);
    function.has_receiver = true;
    function
}

impl Function {
    const fn heavy(mut self) -> Self {
        self.is_heavy = true;
        self
    }

    const fn with(mut self, constant: Constant) -> Self {
        self.constant = Some(constant);
        self
    }
}

fn all() -> impl Iterator<Item = &'static Function> {
    let groups = [
        convert::FUNCTIONS,
        csv::FUNCTIONS,
        encoding::FUNCTIONS,
        math::FUNCTIONS,
        patterns::FUNCTIONS,
        strings::FUNCTIONS,
        time::FUNCTIONS,
    ];
    groups.into_iter().flatten()
}

/// What the parser or the compiler expands, with an example. It stays a call if its arguments do
/// not fit.
const MACROS: [(&str, &str); 9] = [
    ("has", "has(payload.customer.email)"),
    ("all", "payload.items.all(item, item.count > 0)"),
    ("exists", "payload.items.exists(item, item.count > 0)"),
    ("exists_one", "payload.items.exists_one(item, item.gift)"),
    ("filter", "payload.items.filter(item, item.count > 0)"),
    ("map", "payload.items.map(item, item.sku)"),
    ("coalesce", "coalesce(payload.note, \"none\")"),
    ("or", "payload.?note.or(payload.?comment)"),
    ("orValue", "payload.?note.orValue(\"none\")"),
];

/// Names of other languages, in lower case and without `_`, and the function for each here.
const SYNONYMS: [(&[&str], &str); 11] = [
    (&["default", "ifnull", "nvl"], "coalesce"),
    (&["len", "length"], "size"),
    (&["lower", "lowercase", "tolowercase"], "lowerAscii"),
    (&["upper", "uppercase", "touppercase"], "upperAscii"),
    (&["json", "parsejson", "json.parse"], "json.decode"),
    (&["encodejson", "json.stringify"], "json.encode"),
    (&["parsecsv"], "csv.decode"),
    (&["parseregex"], "regex.captures"),
    (
        &["parsetimestamp", "strptime", "timezone", "zone"],
        "timestamp",
    ),
    (&["max", "math.max"], "math.greatest"),
    (&["min", "math.min"], "math.least"),
];

/// The name of each function and macro, with an example.
pub(super) fn examples() -> impl Iterator<Item = (&'static str, &'static str)> {
    let functions = all().map(|function| (function.name, function.example));
    functions.chain(MACROS)
}

/// Whether this function is called without a receiver.
pub(super) fn is_global(name: &str) -> bool {
    ["has", "coalesce"].contains(&name)
        || all().any(|function| function.name == name && !function.has_receiver)
}

/// An example of each function that has this word in its name, or that other languages call so. The
/// word is in lower case, and an empty one gives all functions.
pub fn function_examples(word: &str) -> Vec<&'static str> {
    let word = word.replace('_', "");
    let synonym = SYNONYMS
        .iter()
        .find(|(others, _)| others.contains(&word.as_str()));
    let matching = examples().filter(|(name, _)| {
        name.to_lowercase().replace('_', "").contains(&word)
            || synonym.is_some_and(|(_, meant)| meant == name)
    });
    matching.map(|(_, example)| example).collect()
}

/// Refuses an unknown function, and a wrong number of arguments.
pub(super) fn find(
    name: &str,
    has_receiver: bool,
    arguments: usize,
) -> Result<&'static Function, Mistake> {
    let found = all().find(|function| {
        function.name == name
            && function.has_receiver == has_receiver
            && function.arity.contains(&arguments)
    });
    found.ok_or_else(|| match examples().find(|(known, _)| *known == name) {
        Some((name, example)) => Mistake::Arguments { name, example },
        None => Mistake::UnknownFunction {
            name: name.to_owned(),
            nearest: nearest(name),
        },
    })
}

fn nearest(name: &str) -> Option<&'static str> {
    let name = name.to_lowercase().replace('_', "");
    let mut synonyms = SYNONYMS.into_iter();
    if let Some((_, known)) = synonyms.find(|(others, _)| others.contains(&name.as_str())) {
        return Some(known);
    }
    let distances = examples().map(|(known, _)| {
        let full = known.to_lowercase();
        let short = full.rsplit('.').next().unwrap_or_default();
        let distance = text::typos(&name, &full);
        (distance.min(text::typos(&name, short)), known)
    });
    let (distance, nearest) = distances.min()?;
    let max_typos = name.len() / 3;
    (distance <= max_typos).then_some(nearest)
}
