//! The names of the columns that jetsink proposes for the fields of messages.

use jetsink_base::text::on_one_line;

/// PostgreSQL cuts names at 63 bytes. This leaves room for a number.
const MAX_NAME_BYTES: usize = 56;
/// The columns that jetsink adds.
pub const RESERVED: [&str; 5] = [
    "stream",
    "stream_sequence",
    "timestamp",
    "stream_created",
    "jetsink_version",
];

/// Whether PostgreSQL, InnoDB or one of jetsink's temporary tables uses this name itself.
pub fn is_system_column(name: &str) -> bool {
    const POSTGRES: [&str; 6] = ["cmax", "cmin", "ctid", "tableoid", "xmax", "xmin"];
    const INNODB: [&str; 4] = ["db_roll_ptr", "db_row_id", "db_trx_id", "fts_doc_id"];
    POSTGRES.contains(&name) || INNODB.contains(&name) || name.starts_with("jetsink_")
}

/// False for keys that are probably data, such as e-mail addresses, numbers and UUIDs.
pub fn is_field_name(key: &str) -> bool {
    const MAX_BYTES: usize = 64;
    const MAX_DIGITS: usize = 4;
    let name = key.trim_start_matches(['@', '$', '_']);
    key.len() <= MAX_BYTES
        && name.starts_with(char::is_alphabetic)
        && name.chars().filter(|sign| sign.is_numeric()).count() <= MAX_DIGITS
        && name
            .chars()
            .all(|sign| sign.is_alphanumeric() || matches!(sign, '_' | '-' | ' '))
}

/// A string of TOML, with escapes if it has characters that a terminal would hide or obey.
pub fn toml_string(text: &str) -> String {
    if on_one_line(text) == text {
        return toml::Value::from(text).to_string();
    }
    let escaped = text.chars().map(|sign| match sign {
        '"' | '\\' => format!("\\{sign}"),
        ' '..='~' => sign.to_string(),
        _ => format!("\\U{:08X}", u32::from(sign)),
    });
    format!("\"{}\"", escaped.collect::<String>())
}

/// `base`, cut to a length that every database takes, and with a number if that name is taken.
pub fn numbered(mut base: String, is_taken: impl Fn(&str) -> bool) -> String {
    while base.len() > MAX_NAME_BYTES {
        base.pop();
    }
    let mut name = base.clone();
    let mut number = 1;
    while is_taken(&name) {
        number += 1;
        name = format!("{base}_{number}");
    }
    name
}

pub fn toml_key(name: &str) -> String {
    let is_bare = |sign: char| sign.is_ascii_alphanumeric() || sign == '_';
    if name.chars().all(is_bare) {
        name.to_owned()
    } else {
        toml_string(name)
    }
}

/// `placedAt` and `Placed-At` as `placed_at`. The letters of every script stay.
pub fn snake_case(name: &str) -> String {
    let mut words = String::new();
    let mut previous = '_';
    for sign in name.chars() {
        if sign.is_uppercase() && (previous.is_lowercase() || previous.is_ascii_digit()) {
            words.push('_');
        }
        words.extend(sign.to_lowercase());
        previous = sign;
    }
    let words = words.split(|sign: char| !is_part_of_word(sign));
    words
        .filter(|word| !word.is_empty())
        .collect::<Vec<_>>()
        .join("_")
}

/// Returns a name that can follow a colon in a statement: one word that begins with a letter.
pub fn parameter_name(column: &str) -> String {
    let name = snake_case(column);
    if name.starts_with(char::is_alphabetic) {
        name
    } else {
        format!("column_{name}")
    }
}

/// Normalizes a name, so that `AlbumId`, `album_id` and `albumid` are equal.
pub fn letters_of(name: &str) -> String {
    snake_case(name).replace('_', "")
}

/// Returns the column of each field in a replica. An exact name wins over another spelling, and no
/// two fields share a column.
pub fn columns_of_fields<'a>(fields: &[&str], columns: &[&'a str]) -> Vec<Option<&'a str>> {
    let exact = |field: &&str| columns.iter().copied().find(|name| name == field);
    let mut found: Vec<_> = fields.iter().map(exact).collect();
    let mut free: Vec<_> = columns
        .iter()
        .filter(|name| !found.contains(&Some(name)))
        .map(|name| (letters_of(name), *name))
        .collect();
    let unpaired = found.iter_mut().zip(fields);
    for (column, field) in unpaired.filter(|(column, _)| column.is_none()) {
        let letters = letters_of(field);
        let similar = free.iter().position(|(other, _)| *other == letters);
        *column = similar.map(|index| free.remove(index).1);
    }
    found
}

/// The combining marks of many scripts are not alphanumeric. MySQL allows no character beyond U+FFFF
/// in a name.
fn is_part_of_word(sign: char) -> bool {
    sign <= '\u{ffff}' && (sign.is_alphanumeric() || ('\u{300}'..'\u{2000}').contains(&sign))
}
