//! Converts one value of a message (a [`MessageValue`]) to the type of its column, or says why it
//! does not fit.

use std::borrow::Cow;

use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine as _, alphabet};
use jetsink_base::json;
use jetsink_base::text::is_uuid;
use jetsink_base::value::ColumnOptions;
use jetsink_message::record::payload::PayloadWriter;
use jetsink_message::record::{JsonBody, PayloadMode};

use super::duration::duration;
use super::number::{ExtraDigits, Number};
use super::{ColumnValue, ConversionError, Repertoire, TextRules, time};
use crate::column_type::{ColumnType, Elements, TupleElement};
use crate::rows::MessageValue;
use crate::storable::{has_escaped_nul, write_storable_payload};

const TRUE: [&str; 6] = ["true", "t", "yes", "y", "on", "1"];
const FALSE: [&str; 6] = ["false", "f", "no", "n", "off", "0"];
const NOT_FINITE: [&str; 3] = ["nan", "inf", "infinity"];

/// The column's options and the database's rules, which a conversion needs besides the type.
#[derive(Clone, Copy)]
pub(super) struct CastContext<'a> {
    pub(super) options: &'a ColumnOptions,
    pub(super) rules: TextRules,
    /// The column is in the row key or in a unique index.
    pub(super) is_key: bool,
    pub(super) extra_digits: ExtraDigits,
}

impl CastContext<'_> {
    /// Converts a value to the `target` type. A missing value becomes NULL.
    pub(super) fn convert_to<'a>(
        &self,
        target: &ColumnType,
        field: MessageValue<'a>,
    ) -> Result<ColumnValue<'a>, ConversionError> {
        let text = match field {
            MessageValue::Missing => return Ok(ColumnValue::Null),
            MessageValue::Body { bytes, is_json } => {
                return self.convert_payload(target, JsonBody::with_validity(bytes, is_json));
            }
            MessageValue::Text(text) | MessageValue::String(text) | MessageValue::Json(text) => {
                text
            }
        };
        let is_json = matches!(field, MessageValue::Json(_));
        // Strict JSON also has a limited depth.
        let as_json = || {
            if is_json {
                Some(text)
            } else {
                json::strict(text.as_bytes())
            }
        };
        match target {
            ColumnType::Text | ColumnType::Other | ColumnType::Flexible(_) => self.text(text),
            ColumnType::Bytes => self.bytes(text),
            ColumnType::Json => self.refuse_nul(json_value(field, text)),
            _ if text.is_empty() => Err(ConversionError::Empty),
            ColumnType::Integer(range) => match text {
                "true" => Ok(ColumnValue::Number("1".into())),
                "false" => Ok(ColumnValue::Number("0".into())),
                _ => self.number(text, |number| number.integer(*range)),
            },
            ColumnType::Decimal(None) => self.number(text, |number| Ok(number.json())),
            ColumnType::Decimal(Some(digits)) => self.number(text, |number| {
                Ok(number.decimal(*digits, self.extra_digits)?.into())
            }),
            ColumnType::Float32 | ColumnType::Float64 if is_not_finite(text) => {
                Ok(ColumnValue::Text(text.into()))
            }
            ColumnType::Float32 => self.number(text, Number::float32),
            ColumnType::Float64 => self.number(text, Number::float64),
            ColumnType::Boolean => match boolean(text) {
                Some(value) => Ok(ColumnValue::Boolean(value)),
                None => self.unknown_spelling(text, ConversionError::NotBoolean),
            },
            ColumnType::Timestamp(limits) => {
                self.refuse_nul(time::timestamp(text, is_json, limits, self)?)
            }
            ColumnType::Date(limits) => self.refuse_nul(time::date(text, is_json, limits, self)?),
            ColumnType::Duration(kind) => {
                self.refuse_nul(duration(text, is_json, *kind, self.options.unit)?)
            }
            ColumnType::Uuid if is_uuid_spelling(text) => Ok(ColumnValue::Text(text.into())),
            ColumnType::Uuid => self.unknown_spelling(text, ConversionError::NotUuid),
            ColumnType::Array(elements) => match as_json().and_then(json::items) {
                Some(items) => self.array(&items, elements),
                None if is_json => Err(ConversionError::NotArray),
                None => self.unknown_spelling(text, ConversionError::NotArray),
            },
            ColumnType::Map(map) => {
                let entries = as_json()
                    .and_then(json::fields)
                    .ok_or(ConversionError::NotObject)?
                    .into_iter();
                let entries = entries.map(|(key, value)| {
                    if let Some(range) = map.keys {
                        self.convert_to(&ColumnType::Integer(range), MessageValue::Text(&key))?;
                    }
                    Ok((key.into_owned(), self.element(value, &map.values)?))
                });
                entries.collect::<Result<_, _>>().map(ColumnValue::Map)
            }
            ColumnType::Tuple(elements) => {
                let json = as_json().ok_or(ConversionError::NotTuple)?;
                let converted = self.tuple(json, elements)?;
                // The stored keys are as the database has read their JSON.
                Ok(if self.is_key {
                    ColumnValue::Json(json.into())
                } else {
                    converted
                })
            }
        }
    }

    /// Turns a value of a declared type into text, for a database column that holds text.
    pub(super) fn stored_as_text<'a>(
        &self,
        value: ColumnValue<'a>,
    ) -> Result<ColumnValue<'a>, ConversionError> {
        let bytes = match value {
            ColumnValue::Null | ColumnValue::Text(_) => return Ok(value),
            // The database does not validate a text column, so nothing would check this value.
            ColumnValue::Unchecked(_) => return Err(ConversionError::NotDeclaredType),
            ColumnValue::Number(text) | ColumnValue::Json(text) => {
                return Ok(ColumnValue::Text(text));
            }
            ColumnValue::Bytes(bytes) => bytes,
            ColumnValue::Boolean(_) | ColumnValue::Array(_) | ColumnValue::Map(_) => {
                value.to_json().into()
            }
        };
        if self.rules.repertoire == Repertoire::AnyBytes {
            return Ok(ColumnValue::Bytes(bytes));
        }
        let text = String::from_utf8(bytes.into_owned()).map_err(|_| ConversionError::NotUtf8)?;
        self.refuse_nul(ColumnValue::Text(text.into()))
    }

    /// Converts the whole payload. Text and bytes take it unchanged. Other types read it as one
    /// JSON value, or else as text.
    fn convert_payload<'a>(
        &self,
        target: &ColumnType,
        body: JsonBody<'a>,
    ) -> Result<ColumnValue<'a>, ConversionError> {
        let takes_bytes = match target {
            ColumnType::Bytes => !self.options.is_base64(),
            ColumnType::Text => self.rules.repertoire == Repertoire::AnyBytes,
            ColumnType::Json => {
                return Ok(ColumnValue::Json(
                    enveloped(&body, PayloadMode::JsonOrEnvelope).into(),
                ));
            }
            ColumnType::Integer(_)
            | ColumnType::Decimal(_)
            | ColumnType::Float32
            | ColumnType::Float64
            | ColumnType::Boolean
            | ColumnType::Timestamp(_)
            | ColumnType::Date(_)
            | ColumnType::Duration(_)
            | ColumnType::Uuid
            | ColumnType::Array(_)
            | ColumnType::Map(_)
            | ColumnType::Tuple(_)
            | ColumnType::Flexible(_)
            | ColumnType::Other => false,
        };
        if takes_bytes {
            return Ok(ColumnValue::Bytes(body.bytes().into()));
        }
        let text = std::str::from_utf8(body.bytes()).map_err(|_| ConversionError::NotUtf8);
        if matches!(target, ColumnType::Text | ColumnType::Other) {
            // A payload that is no valid text is still stored, encoded in a JSON envelope.
            let in_envelope = |_| {
                Ok(ColumnValue::Text(
                    enveloped(&body, PayloadMode::BytesEnvelope).into(),
                ))
            };
            return text.and_then(|text| self.text(text)).or_else(in_envelope);
        }
        match body.skipping_byte_order_mark().text() {
            Some(json) => self.convert_json(target, json),
            None => self.convert_to(target, MessageValue::Text(text?.trim_ascii())),
        }
    }

    /// Converts a value that is still written as JSON.
    fn convert_json(
        &self,
        target: &ColumnType,
        json: &str,
    ) -> Result<ColumnValue<'static>, ConversionError> {
        let value = match json::string(json) {
            Some(text) if text.is_empty() && self.options.empty_is_null => ColumnValue::Null,
            Some(text) => self
                .convert_to(target, MessageValue::String(&text))?
                .into_owned(),
            None if json == "null" => ColumnValue::Null,
            None => self
                .convert_to(target, MessageValue::Json(json))?
                .into_owned(),
        };
        Ok(value)
    }

    fn array(
        &self,
        items: &[&str],
        elements: &Elements,
    ) -> Result<ColumnValue<'static>, ConversionError> {
        let items = items.iter().map(|item| self.element(item, elements));
        items.collect::<Result<_, _>>().map(ColumnValue::Array)
    }

    /// Converts an array by position, or an object by name. What happens to missing and unknown
    /// names is left to the database.
    fn tuple(
        &self,
        json: &str,
        elements: &[TupleElement],
    ) -> Result<ColumnValue<'static>, ConversionError> {
        if let Some(items) = json::items(json).filter(|items| items.len() == elements.len()) {
            let pairs = elements.iter().zip(items);
            let items = pairs.map(|(element, item)| self.convert_json(&element.column_type, item));
            return items.collect::<Result<_, _>>().map(ColumnValue::Array);
        }
        let entry = |(name, value): (Cow<'_, str>, &str)| {
            let element = elements.iter().find(|element| element.name == name);
            let column_type = element.map_or(&ColumnType::Json, |element| &element.column_type);
            Ok((name.into_owned(), self.convert_json(column_type, value)?))
        };
        let fields = json::fields(json).ok_or(ConversionError::NotTuple)?;
        let entries = fields.into_iter().map(entry);
        entries.collect::<Result<_, _>>().map(ColumnValue::Map)
    }

    /// Converts one element of an array or a map. A nested array is a further dimension, if the
    /// type allows that.
    fn element(
        &self,
        json: &str,
        elements: &Elements,
    ) -> Result<ColumnValue<'static>, ConversionError> {
        let is_dimension = elements.any_dimensions && elements.column_type != ColumnType::Json;
        if is_dimension && let Some(items) = json::items(json) {
            // PostgreSQL would store `[[], []]` as `[]`.
            if items.is_empty() {
                return Err(ConversionError::EmptyDimension);
            }
            return self.array(&items, elements);
        }
        let value = self.convert_json(&elements.column_type, json)?;
        if value == ColumnValue::Null && !elements.nullable {
            return Err(ConversionError::NullElement);
        }
        Ok(value)
    }

    /// Parses a number, and lets `fit` check and format it for the column.
    fn number<'a>(
        &self,
        text: &'a str,
        fit: impl FnOnce(&Number<'a>) -> Result<Cow<'a, str>, ConversionError>,
    ) -> Result<ColumnValue<'a>, ConversionError> {
        match Number::parse(text) {
            Some(number) => fit(&number.unless_padded()?).map(ColumnValue::Number),
            // PostgreSQL also reads `0x1F`, `1_000` and `NaN`.
            None if is_not_finite(text)
                || text.contains(|character: char| character.is_ascii_digit()) =>
            {
                self.unknown_spelling(text, ConversionError::NotNumber)
            }
            None => Err(ConversionError::NotNumber),
        }
    }

    fn bytes<'a>(&self, text: &'a str) -> Result<ColumnValue<'a>, ConversionError> {
        if self.options.is_base64() {
            return decode_base64(text).map(|bytes| ColumnValue::Bytes(bytes.into()));
        }
        let is_hex = |digits: &str| {
            digits.len().is_multiple_of(2) && digits.bytes().all(|digit| digit.is_ascii_hexdigit())
        };
        // `\x00ff` is PostgreSQL's own spelling of bytes.
        if self.rules.validates && text.strip_prefix("\\x").is_some_and(is_hex) {
            return Ok(ColumnValue::Unchecked(text.into()));
        }
        Ok(ColumnValue::Bytes(text.as_bytes().into()))
    }

    fn text<'a>(&self, text: &'a str) -> Result<ColumnValue<'a>, ConversionError> {
        self.refuse_nul(ColumnValue::Text(text.into()))
    }

    /// Passes a text that jetsink cannot parse to the database, if the database validates it.
    fn unknown_spelling<'a>(
        &self,
        text: &'a str,
        mismatch: ConversionError,
    ) -> Result<ColumnValue<'a>, ConversionError> {
        if self.rules.validates {
            self.refuse_nul(ColumnValue::Unchecked(text.into()))
        } else {
            Err(mismatch)
        }
    }

    /// Refuses a NUL character here, since the database would not name the column.
    fn refuse_nul<'a>(&self, value: ColumnValue<'a>) -> Result<ColumnValue<'a>, ConversionError> {
        let has_nul = || match &value {
            ColumnValue::Text(text) | ColumnValue::Unchecked(text) => text.contains('\0'),
            ColumnValue::Json(json) => json.contains('\\') && has_escaped_nul(json.as_bytes()),
            ColumnValue::Null
            | ColumnValue::Boolean(_)
            | ColumnValue::Number(_)
            | ColumnValue::Bytes(_)
            | ColumnValue::Array(_)
            | ColumnValue::Map(_) => false,
        };
        if self.rules.repertoire == Repertoire::Utf8WithoutNul && has_nul() {
            return Err(ConversionError::Nul);
        }
        Ok(value)
    }
}

/// Converts a value for a JSON column. Plain text, such as a header, stays as it is if it is valid
/// JSON, and otherwise becomes a JSON string.
fn json_value<'a>(field: MessageValue<'a>, text: &'a str) -> ColumnValue<'a> {
    match field {
        MessageValue::Json(_) => ColumnValue::Json(text.into()),
        MessageValue::Text(_) if json::strict(text.as_bytes()).is_some() => {
            ColumnValue::Json(text.into())
        }
        MessageValue::Text(_)
        | MessageValue::String(_)
        | MessageValue::Body { .. }
        | MessageValue::Missing => {
            ColumnValue::Json(serde_json::Value::from(text).to_string().into())
        }
    }
}

/// Returns the payload as JSON that every database accepts, wrapped in a JSON envelope if
/// necessary.
fn enveloped(body: &JsonBody<'_>, mode: PayloadMode) -> String {
    let mut json = Vec::new();
    // Only the mode `json_only` refuses a payload.
    drop(write_storable_payload(
        &mut PayloadWriter::new(mode),
        body,
        &mut json,
    ));
    String::from_utf8(json).unwrap_or_default()
}

fn boolean(text: &str) -> Option<bool> {
    let is_one_of = |words: [&str; 6]| {
        words
            .iter()
            .any(|word| word.eq_ignore_ascii_case(text.trim_ascii()))
    };
    is_one_of(TRUE)
        .then_some(true)
        .or_else(|| is_one_of(FALSE).then_some(false))
}

fn is_not_finite(text: &str) -> bool {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    NOT_FINITE
        .iter()
        .any(|word| word.eq_ignore_ascii_case(unsigned))
}

/// Returns whether the text is a UUID, with or without hyphens.
fn is_uuid_spelling(text: &str) -> bool {
    is_uuid(text)
        || (text.len() == 32 && text.bytes().all(|character| character.is_ascii_hexdigit()))
}

/// Accepts either alphabet, with or without padding, as the JSON of Protobuf allows.
fn decode_base64(text: &str) -> Result<Vec<u8>, ConversionError> {
    const CONFIG: GeneralPurposeConfig =
        GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
    const STANDARD: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, CONFIG);
    const URL_SAFE: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, CONFIG);
    STANDARD
        .decode(text)
        .or_else(|_| URL_SAFE.decode(text))
        .map_err(|_| ConversionError::NotBase64)
}
