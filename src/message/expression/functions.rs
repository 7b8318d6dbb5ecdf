//! The functions that an expression may call, and those that jetsink adds to `cel`.
//!
//! A function is listed only if its time and its result are linear in its arguments. That leaves
//! out `replace`, `join`, `format` and `indexOf` of the string extension.

use std::sync::{Arc, LazyLock};

use cel::common::ast::CallExpr;
use cel::common::functions::Function;
use cel::common::types::{
    CelBool, CelInt, CelList, CelMap, CelString, CelTimestamp, DYN_TYPE, INT_TYPE, STRING_TYPE,
};
use cel::common::value::{CowVal, Val};
use cel::{Context, DeclarationError, Env, ExecutionError};
use regex::{Regex, RegexBuilder};

use super::error::Mistake;
use super::meter::{Meter, steps_of};
use super::values::opaque_value;

/// `@charge(value, meter, steps)` gives the value, and charges its size and `steps` for each byte.
pub(super) const CHARGE: &str = "@charge";
/// `@iterate(range, meter, steps)` gives the items of a loop, and charges `steps` for each.
pub(super) const ITERATE: &str = "@iterate";
/// `@matches(text, pattern)`, with a compiled pattern.
pub(super) const MATCHES: &str = "@matches";

const MAX_PATTERN_BYTES: usize = 1 << 20;

/// A function, with the numbers of arguments that it takes as `f(…)` and as `x.f(…)`.
struct Signature {
    name: &'static str,
    global: &'static [usize],
    member: &'static [usize],
    example: &'static str,
}

const fn global(name: &'static str, example: &'static str) -> Signature {
    Signature {
        name,
        global: &[1],
        member: &[],
        example,
    }
}

const fn member(name: &'static str, member: &'static [usize], example: &'static str) -> Signature {
    Signature {
        name,
        global: &[],
        member,
        example,
    }
}

/// The parser expands these. It leaves one as a call if the arguments do not fit.
const fn parser_macro(name: &'static str, example: &'static str) -> Signature {
    member(name, &[], example)
}

const SIGNATURES: &[Signature] = &[
    global("bool", "bool(payload.flag)"),
    global("bytes", "bytes(payload.name)"),
    global("double", "double(payload.total)"),
    global("duration", "duration(\"90m\")"),
    global("int", "int(payload.count)"),
    global("string", "string(payload.id)"),
    global("timestamp", "timestamp(payload.created_at)"),
    global("timestamp_millis", "timestamp_millis(payload.created_ms)"),
    global("type", "type(payload.id) == string"),
    global("uint", "uint(payload.count)"),
    Signature {
        name: "size",
        global: &[1],
        member: &[0],
        example: "size(payload.items)",
    },
    Signature {
        name: "matches",
        global: &[2],
        member: &[1],
        example: "subject.matches(\"^orders\")",
    },
    member("contains", &[1], "subject.contains(\"eu\")"),
    member("endsWith", &[1], "subject.endsWith(\".eu\")"),
    member("startsWith", &[1], "subject.startsWith(\"orders.\")"),
    member("lowerAscii", &[0], "payload.name.lowerAscii()"),
    member("upperAscii", &[0], "payload.name.upperAscii()"),
    member("trim", &[0], "payload.name.trim()"),
    member("split", &[1, 2], "payload.email.split(\"@\")"),
    member("substring", &[1, 2], "payload.zip.substring(0, 2)"),
    member("getFullYear", &[0, 1], "timestamp.getFullYear()"),
    member("getMonth", &[0, 1], "timestamp.getMonth()"),
    member("getDate", &[0, 1], "timestamp.getDate()"),
    member("getDayOfMonth", &[0, 1], "timestamp.getDayOfMonth()"),
    member("getDayOfWeek", &[0, 1], "timestamp.getDayOfWeek()"),
    member("getDayOfYear", &[0, 1], "timestamp.getDayOfYear()"),
    member("getHours", &[0, 1], "timestamp.getHours()"),
    member("getMinutes", &[0, 1], "timestamp.getMinutes()"),
    member("getSeconds", &[0, 1], "timestamp.getSeconds()"),
    member("getMilliseconds", &[0, 1], "timestamp.getMilliseconds()"),
    parser_macro("has", "has(payload.customer.email)"),
    parser_macro("all", "payload.items.all(item, item.count > 0)"),
    parser_macro("exists", "payload.items.exists(item, item.count > 0)"),
    parser_macro("exists_one", "payload.items.exists_one(item, item.gift)"),
    parser_macro("filter", "payload.items.filter(item, item.count > 0)"),
    parser_macro("map", "payload.items.map(item, item.sku)"),
];

/// Refuses an unknown function, and a wrong number of arguments.
pub(super) fn check(call: &CallExpr) -> Result<(), Mistake> {
    let name = call.func_name.as_str();
    // The parser names operators with signs that no identifier has, such as `_+_`.
    let is_operator = name.contains(|sign: char| "+-*/%<>=!&|?[@".contains(sign));
    if is_operator {
        return Ok(());
    }
    let Some(signature) = SIGNATURES.iter().find(|known| known.name == name) else {
        return Err(Mistake::UnknownFunction {
            nearest: nearest(name),
        });
    };
    let counts = match call.target {
        Some(_) => signature.member,
        None => signature.global,
    };
    if counts.contains(&call.args.len()) {
        Ok(())
    } else {
        Err(Mistake::Arguments {
            example: signature.example,
        })
    }
}

fn nearest(name: &str) -> Option<&'static str> {
    let name = name.to_lowercase();
    let distances = SIGNATURES.iter().map(|known| {
        let distance = strsim::damerau_levenshtein(&name, &known.name.to_lowercase());
        (distance, known.name)
    });
    let (distance, nearest) = distances.min()?;
    (distance * 3 <= name.len()).then_some(nearest)
}

/// The functions, without variables.
pub(super) fn root_context() -> &'static Context<'static, 'static> {
    static ROOT: LazyLock<Context<'static, 'static>> = LazyLock::new(|| {
        // Only a name that `cel` has too makes it fail, and the tests of this module with it.
        Context::with_env(Arc::new(environment().unwrap_or_default()))
    });
    &ROOT
}

fn environment() -> Result<Env, DeclarationError> {
    let mut environment = Env::stdlib();
    environment.add_extension(cel::extensions::strings)?;
    let added: [(&str, _, Function); 4] = [
        (CHARGE, vec![DYN_TYPE, DYN_TYPE, INT_TYPE], charge),
        (ITERATE, vec![DYN_TYPE, DYN_TYPE, INT_TYPE], iterate),
        (MATCHES, vec![STRING_TYPE, DYN_TYPE], matches),
        ("timestamp_millis", vec![INT_TYPE], timestamp_millis),
    ];
    for (name, arguments, function) in added {
        environment.add_overload(name, name, arguments, function)?;
    }
    Ok(environment)
}

type Outcome<'b, 'v> = Result<CowVal<'b, 'v>, ExecutionError>;

/// The cause does not matter: [`Failure`](super::Failure) drops the text of every error.
fn unusable() -> ExecutionError {
    ExecutionError::function_error("", "")
}

fn charge<'b, 'v>(arguments: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    metered(arguments, |value, steps_per_byte| {
        let text = value.downcast_ref::<CelString<'_>>();
        let bytes = text.map_or(0, |text| text.inner().len());
        bytes.saturating_mul(steps_per_byte) + steps_of(value)
    })
}

fn iterate<'b, 'v>(arguments: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    let range = metered(arguments, |range, steps_per_item| {
        let items = range.as_sizer().map_or(0, |range| *range.size().inner());
        usize::try_from(items).map_or(0, |items| items.saturating_mul(steps_per_item))
    })?;
    let Some(map) = range.downcast_ref::<CelMap<'_>>() else {
        return Ok(range);
    };
    // The order of a hash map changes from run to run, and a message has one result.
    let mut keys: Vec<_> = map.inner().keys().collect();
    keys.sort();
    let keys: Vec<_> = keys
        .iter()
        .map(|key| key.inner().clone_as_boxed())
        .collect();
    Ok(CowVal::owned(CelList::from(keys)))
}

/// Takes the arguments `(value, meter, steps)`, and gives the value if the meter allows its cost.
fn metered<'b, 'v>(
    arguments: Vec<CowVal<'b, 'v>>,
    cost: impl FnOnce(&(dyn Val + 'v), usize) -> usize,
) -> Outcome<'b, 'v> {
    let [value, meter, steps] = arguments.try_into().map_err(|_| unusable())?;
    let meter = meter.downcast_ref::<Meter>().ok_or_else(unusable)?;
    let steps = steps.downcast_ref::<CelInt>().ok_or_else(unusable)?;
    let steps = usize::try_from(*steps.inner()).map_err(|_| unusable())?;
    meter
        .charge(cost(value.as_ref(), steps))
        .map_err(|_| unusable())?;
    Ok(value)
}

#[expect(clippy::needless_pass_by_value, reason = "`cel` sets the signature")]
fn matches<'b, 'v>(arguments: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    let [text, pattern] = arguments.as_slice() else {
        return Err(unusable());
    };
    let text = text.downcast_ref::<CelString<'_>>().ok_or_else(unusable)?;
    let Pattern(regex) = pattern.downcast_ref().ok_or_else(unusable)?;
    Ok(CowVal::owned(CelBool::from(regex.is_match(text.inner()))))
}

#[expect(clippy::needless_pass_by_value, reason = "`cel` sets the signature")]
fn timestamp_millis<'b, 'v>(arguments: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    /// The years 1 to 9999, which a timestamp of CEL covers.
    const RANGE: std::ops::Range<i64> = -62_135_596_800_000..253_402_300_800_000;
    let millis = arguments.first().and_then(|first| first.downcast_ref());
    let time = millis
        .map(CelInt::inner)
        .filter(|millis| RANGE.contains(millis))
        .and_then(|millis| chrono::DateTime::from_timestamp_millis(*millis))
        .ok_or_else(unusable)?;
    Ok(CowVal::owned(CelTimestamp::from(time.fixed_offset())))
}

/// A compiled regular expression. Its search takes linear time.
#[derive(Clone, Debug)]
pub(super) struct Pattern(Regex);

opaque_value!(Pattern);

impl Pattern {
    pub(super) fn compile(pattern: &str) -> Result<Self, Mistake> {
        let regex = RegexBuilder::new(pattern)
            .size_limit(MAX_PATTERN_BYTES)
            .build();
        regex.map(Self).map_err(|_| Mistake::InvalidPattern)
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}
