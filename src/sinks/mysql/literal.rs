//! Values as SQL literals. Even in strict mode the server changes some values without an error, so
//! these are refused or cut here, the same way for MySQL and MariaDB.

use jetsink_base::json::{self, StringTracker};
use jetsink_sinks_table::{ColumnType, ColumnValue};

use super::types::TypeName;

/// How the values of a column are written.
#[derive(Debug)]
pub(super) enum Spelling {
    Plain,
    /// A `bit` column, whose numbers get no quotes: a text would be taken for the bits of its
    /// characters.
    Bits,
    /// A time with this many digits after the second. MySQL would round further digits, even into
    /// the next day, and MariaDB would cut them.
    Time(usize),
    /// In lower case and with hyphens, so that equal UUIDs are equal texts.
    Uuid,
    /// At most this many characters. The server would cut spaces beyond them.
    Characters(usize),
    /// A text of at most this many bytes.
    Bytes(usize),
    /// `Characters` in a `char` column of the key. The server would drop spaces at the end, and so
    /// take two keys for one.
    KeyCharacters(usize),
    /// At most this many bytes.
    Binary(usize),
    /// Exactly this many bytes, in a `binary` column of the key. The server would pad fewer with
    /// zeros.
    KeyBinary(usize),
    /// The list of an `enum` or `set`. The server would take another number for a position in it.
    Members(String),
    /// A year of four digits. The server would take 26 for 2026.
    Year,
    /// MySQL's `json`, which would turn a long integer into a float.
    BinaryJson,
}

/// Why the server would not store a value as it is. No text quotes the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unfit {
    #[error("the text is too long")]
    TooLong,
    #[error("the value does not have the column's length; for a UUID, set type = \"uuid\"")]
    WrongLength,
    #[error("the key ends with a space, which the type drops; to keep it, use a varchar column")]
    TrailingSpace,
    #[error(
        "the value is missing, and the column is NOT NULL; to store its default, set use_default = true"
    )]
    Missing,
    #[error("the value is not in the column's list")]
    NoMember,
    #[error("the year does not have four digits")]
    ShortYear,
    #[error("MySQL would round an integer of more than 64 bits; to keep it, use a longtext column")]
    LongInteger,
}

impl Spelling {
    /// For a column of the type `type_name`, whose values jetsink converts to `value_type`.
    pub(super) fn new(type_name: &str, value_type: &ColumnType) -> Self {
        let name = TypeName::parse(type_name);
        match name.family {
            "bit" => Self::Bits,
            "datetime" | "timestamp" | "time" => Self::Time(name.length()),
            "year" => Self::Year,
            "json" => Self::BinaryJson,
            "enum" | "set" => Self::Members(name.size.to_owned()),
            "binary" | "varbinary" => Self::Binary(name.length()),
            "char" | "varchar" if name.length() < 36 => Self::Characters(name.length()),
            _ if *value_type == ColumnType::Uuid => Self::Uuid,
            "char" | "varchar" => Self::Characters(name.length()),
            "tinytext" => Self::Bytes((1 << 8) - 1),
            "text" => Self::Bytes((1 << 16) - 1),
            "mediumtext" => Self::Bytes((1 << 24) - 1),
            _ => Self::Plain,
        }
    }

    /// As [`new`](Self::new), for a column of the key.
    pub(super) fn of_key(type_name: &str, value_type: &ColumnType) -> Self {
        match (
            TypeName::parse(type_name).family,
            Self::new(type_name, value_type),
        ) {
            ("char", Self::Characters(limit)) => Self::KeyCharacters(limit),
            ("binary", Self::Binary(length)) => Self::KeyBinary(length),
            (_, spelling) => spelling,
        }
    }

    /// Appends the literal.
    pub(super) fn write(&self, value: &ColumnValue<'_>, out: &mut Vec<u8>) -> Result<(), Unfit> {
        match value {
            ColumnValue::Null => out.extend_from_slice(b"NULL"),
            ColumnValue::Boolean(value) => out.push(b'0' + u8::from(*value)),
            ColumnValue::Number(number) if matches!(self, Self::Bits) => {
                out.extend_from_slice(number.as_bytes());
            }
            ColumnValue::Number(text)
            | ColumnValue::Text(text)
            | ColumnValue::Unchecked(text)
            | ColumnValue::Json(text) => {
                return self.write_text(text, out);
            }
            ColumnValue::Bytes(bytes) => {
                if matches!(self, Self::Binary(limit) if bytes.len() > *limit)
                    || matches!(self, Self::KeyBinary(length) if bytes.len() != *length)
                {
                    return Err(Unfit::WrongLength);
                }
                out.extend_from_slice(b"X'");
                json::write_hex(bytes, out);
                out.push(b'\'');
            }
            ColumnValue::Array(_) | ColumnValue::Map(_) => write_quoted(&value.to_json(), out),
        }
        Ok(())
    }

    fn write_text(&self, text: &str, out: &mut Vec<u8>) -> Result<(), Unfit> {
        match self {
            Self::Time(digits) => write_time(text, *digits, out),
            Self::Uuid => write_uuid(text, out),
            Self::Characters(limit) | Self::KeyCharacters(limit)
                if text.len() > *limit && text.chars().count() > *limit =>
            {
                return Err(Unfit::TooLong);
            }
            Self::KeyCharacters(_) if text.ends_with(' ') => return Err(Unfit::TrailingSpace),
            // Without a space at its end the server decides, since it knows the character set.
            Self::Bytes(limit) if text.len() > *limit && text.ends_with(char::is_whitespace) => {
                return Err(Unfit::TooLong);
            }
            Self::Members(list) if is_position(text) && !list.contains(&format!("'{text}'")) => {
                return Err(Unfit::NoMember);
            }
            Self::Year if text.len() != 4 => return Err(Unfit::ShortYear),
            Self::BinaryJson if has_long_integer(text) => return Err(Unfit::LongInteger),
            Self::Plain
            | Self::Bits
            | Self::Characters(_)
            | Self::KeyCharacters(_)
            | Self::Binary(_)
            | Self::KeyBinary(_)
            | Self::Bytes(_)
            | Self::Members(_)
            | Self::Year
            | Self::BinaryJson => write_quoted(text.as_bytes(), out),
        }
        Ok(())
    }
}

/// A quote is doubled, not escaped, so no text can end the literal in any `sql_mode`.
pub(super) fn write_quoted(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'\'');
    let mut start = 0;
    for special in memchr::memchr2_iter(b'\'', b'\\', text) {
        out.extend_from_slice(text.get(start..=special).unwrap_or_default());
        start = special;
    }
    out.extend_from_slice(text.get(start..).unwrap_or_default());
    out.push(b'\'');
}

/// Appends a time, cut to `digits` after the second. `text` is in UTC, as the session is.
fn write_time(text: &str, digits: usize, out: &mut Vec<u8>) {
    let text = text.strip_suffix('Z').unwrap_or(text);
    let is_digits = |fraction: &str| fraction.bytes().all(|digit| digit.is_ascii_digit());
    let end = match text.split_once('.') {
        Some((whole, fraction)) if is_digits(fraction) => {
            whole.len() + digits + usize::from(digits > 0)
        }
        Some(_) | None => text.len(),
    };
    let kept = text.get(..end).unwrap_or(text);
    let start = out.len();
    write_quoted(kept.as_bytes(), out);
    if let Some(separator @ b'T') = out.get_mut(start + "'2026-12-26".len()) {
        *separator = b' ';
    }
}

fn write_uuid(text: &str, out: &mut Vec<u8>) {
    out.push(b'\'');
    for (index, digit) in text.bytes().filter(u8::is_ascii_hexdigit).enumerate() {
        if matches!(index, 8 | 12 | 16 | 20) {
            out.push(b'-');
        }
        out.push(digit.to_ascii_lowercase());
    }
    out.push(b'\'');
}

fn is_position(text: &str) -> bool {
    text.trim_ascii().parse::<i128>().is_ok()
}

/// Whether valid JSON has an integer that does not fit into 64 bits.
fn has_long_integer(json: &str) -> bool {
    let is_long = |token: &str| {
        let digits = token.strip_prefix('-').unwrap_or(token);
        digits.len() >= 19
            && digits.bytes().all(|digit| digit.is_ascii_digit())
            && token.parse::<i64>().is_err()
            && token.parse::<u64>().is_err()
    };
    let mut strings = StringTracker::default();
    let ends_token = |character: char| {
        strings.is_inside(u8::try_from(character).unwrap_or(u8::MAX))
            || !matches!(character, '0'..='9' | '-' | '+' | '.' | 'e' | 'E')
    };
    json.split(ends_token).any(is_long)
}
