//! base64, SHA-256, and JSON within strings.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use jetsink_base::json;
use jetsink_base::text::sha256_hex;

use super::{Call, Function, Outcome, convert, global};
use crate::expression::error::Failure;
use crate::expression::meter::steps_of;
use crate::expression::output::to_json;
use crate::expression::value::Value;

/// Each entry has a name, the number of arguments in parentheses, an example and the code.
pub(super) static FUNCTIONS: &[Function] = &[
    global(
        "base64.encode",
        1..=1,
        "base64.encode(bytes(payload.name))",
        base64_encode,
    ),
    global(
        "base64.decode",
        1..=1,
        "string(base64.decode(payload.data))",
        base64_decode,
    ),
    global(
        "json.decode",
        1..=1,
        "json.decode(payload.details)",
        json_decode,
    ),
    global("json.encode", 1..=1, "json.encode(payload.items)", |call| {
        call.metered_string(to_json(call.unparsed(0)?)?)
    }),
    global(
        "json.flatten",
        1..=2,
        "json.flatten(payload.customer, \"_\")",
        flatten,
    )
    .heavy(),
    global("sha256", 1..=1, "sha256(payload.email)", sha256),
];

fn sha256<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let Value::Bytes(bytes) = convert::bytes(call)? else {
        return Err(call.mismatch());
    };
    call.meter.charge_text(bytes.len())?;
    call.metered_string(sha256_hex(&bytes))
}

fn base64_encode<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let Value::Bytes(bytes) = convert::bytes(call)? else {
        return Err(call.mismatch());
    };
    call.metered_string(STANDARD.encode(bytes))
}

fn base64_decode<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let text = call.text(0)?;
    let bytes = STANDARD
        .decode(&*text)
        .or_else(|_| STANDARD_NO_PAD.decode(&*text));
    let bytes = bytes.map_err(|_| call.unusable("the string is not standard base64"))?;
    Ok(Value::Bytes(bytes.into()))
}

fn json_decode<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let text = if let Value::Bytes(bytes) = call.unparsed(0)? {
        let text = String::from_utf8(bytes.to_vec());
        text.map_err(|_| call.unusable("the bytes are not UTF-8"))?
            .into()
    } else {
        call.text(0)?
    };
    let json = json::strict(text.as_bytes());
    let json = json.ok_or_else(|| call.unusable("the text is not strict JSON"))?;
    Ok(Value::Json(text.part(json)))
}

/// Joins the keys of nested maps. Lists and empty maps stay values.
fn flatten<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let Value::Map(entries) = call.parsed(0)? else {
        return Err(call.mismatch());
    };
    let separator = call.if_given(1, Call::text)?;
    let mut flattener = Flattener {
        call,
        separator: separator.as_deref().unwrap_or("."),
        flat: Vec::new(),
    };
    flattener.add("", &entries)?;
    Value::map(flattener.flat)
}

struct Flattener<'run, 'a> {
    call: &'run Call<'run, 'a>,
    separator: &'run str,
    flat: Vec<(Value<'a>, Value<'a>)>,
}

impl<'a> Flattener<'_, 'a> {
    fn add(&mut self, prefix: &str, entries: &[(Value<'a>, Value<'a>)]) -> Result<(), Failure> {
        let meter = self.call.meter;
        for (key, value) in entries {
            let Value::String(key) = key else {
                return Err(self.call.unusable("a key is not a string"));
            };
            // Each key repeats the prefix, and each level reads its value again.
            meter.charge_text(prefix.len() + key.len())?;
            meter.charge(steps_of(value))?;
            let name = [prefix, key].concat();
            if value.type_name() == "map"
                && let Value::Map(inner) = value.clone().parsed(meter)?
                && !inner.is_empty()
            {
                self.add(&(name + self.separator), &inner)?;
            } else {
                self.flat.push((Value::string(name), value.clone()));
            }
        }
        Ok(())
    }
}
