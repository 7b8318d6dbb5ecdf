//! Encodes records as rows of CSV that are safe to open in a spreadsheet.
//!
//! An empty string is quoted and a missing value is not, so readers can tell them apart. The crate
//! `csv` is not used because it cannot choose the quoting per field.

use std::borrow::Cow;

use jetsink_base::json;
use jetsink_base::reason::ReasonCode;
use jetsink_disposition::Refusal;
use jetsink_message::envelope::Body;
use jetsink_message::expression::{Failure, RowExpression};
use jetsink_message::record::payload::PayloadWriter;
use jetsink_message::record::{FieldPath, JsonBody, PayloadMode, Record};

/// The columns of a file for which none are chosen.
const DEFAULT_COLUMNS: [&str; 7] = [
    "subject",
    "stream",
    "stream_sequence",
    "timestamp",
    "message_id",
    "headers",
    "payload",
];

/// A spreadsheet runs a cell that begins with one of these. Some also take the full-width forms.
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

/// Encodes records, one row each.
pub(super) struct CsvEncoder {
    columns: Vec<CsvColumn>,
    are_columns_chosen: bool,
    escaped: u64,
}

struct CsvColumn {
    name: String,
    value: RowExpression,
    has_values: bool,
}

impl CsvEncoder {
    pub(super) fn new(mut columns: Vec<(String, RowExpression)>) -> Self {
        let are_columns_chosen = !columns.is_empty();
        if !are_columns_chosen {
            let paths = DEFAULT_COLUMNS.into_iter().flat_map(FieldPath::parse);
            columns.extend(paths.map(|path| (path.to_string(), RowExpression::from(path))));
        }
        let columns = columns.into_iter().map(|(name, value)| CsvColumn {
            name,
            value,
            has_values: false,
        });
        Self {
            columns: columns.collect(),
            are_columns_chosen,
            escaped: 0,
        }
    }

    pub(super) fn write_header(&self, out: &mut Vec<u8>) {
        for (index, column) in self.columns.iter().enumerate() {
            if index > 0 {
                out.push(b',');
            }
            write_field(&column.name, is_formula(&column.name), out);
        }
        out.push(b'\n');
    }

    /// Appends one row. After a refusal the buffer is unchanged.
    pub(super) fn write_record(
        &mut self,
        record: &Record,
        out: &mut Vec<u8>,
    ) -> Result<(), Refusal> {
        let start = out.len();
        let body = record.json_body().skipping_byte_order_mark();
        let mut escaped = 0;
        for (index, column) in self.columns.iter_mut().enumerate() {
            if index > 0 {
                out.push(b',');
            }
            let cell = column.cell(record, &body);
            if let Some(text) = cell.inspect_err(|_| out.truncate(start))? {
                let needs_escape = is_formula(&text);
                write_field(&text, needs_escape, out);
                escaped += u64::from(needs_escape);
                column.has_values = true;
            }
        }
        // Readers skip an empty line.
        if out.len() == start {
            out.extend_from_slice(b"\"\"");
        }
        out.push(b'\n');
        self.escaped += escaped;
        Ok(())
    }

    /// How many values got an apostrophe, so that they are not formulas.
    pub(super) const fn escaped(&self) -> u64 {
        self.escaped
    }

    /// The chosen columns without any value. Their paths are probably misspelt.
    pub(super) fn empty_columns(&self) -> Vec<String> {
        let columns = self.columns.iter();
        let empty = columns.filter(|column| self.are_columns_chosen && !column.has_values);
        empty.map(|column| column.name.clone()).collect()
    }
}

impl CsvColumn {
    /// Returns the column's text for a record: a string without its quotes, or any other JSON as it
    /// is written. Returns `None` for a missing value and for `null`.
    fn cell<'a>(
        &self,
        record: &'a Record,
        body: &JsonBody<'a>,
    ) -> Result<Option<Cow<'a, str>>, Refusal> {
        let path = self.value.as_path();
        if path.is_some_and(|path| path.reads_body() && !path.is_within_payload()) {
            return whole_body(record);
        }
        let result = self.value.prepare(record, body).json(None);
        match result {
            Ok(Some(value)) if value == "null" => Ok(None),
            Ok(Some(value)) => {
                let text = json::string(&value).map(Cow::into_owned);
                Ok(Some(text.map_or(value, Cow::Owned)))
            }
            Ok(None) => Ok(None),
            // A delete has no body to read fields from.
            Err(Failure::NotJson) if record.is_delete() || record.ends_key() => Ok(None),
            Err(failure) => Err(Refusal {
                reason: ReasonCode::ExpressionFailed,
                detail: format!("column {}: {failure}", self.name),
            }),
        }
    }
}

/// Returns the cell for the whole payload. Text stays as it is, and binary data is wrapped in a
/// JSON object with Base64.
fn whole_body(record: &Record) -> Result<Option<Cow<'_, str>>, Refusal> {
    if record.body != Body::Present {
        return Ok(None);
    }
    let text = std::str::from_utf8(&record.payload).ok();
    if let Some(text) = text.filter(|text| !text.contains('\0')) {
        return Ok(Some(Cow::Borrowed(text)));
    }
    let mut envelope = Vec::new();
    PayloadWriter::new(PayloadMode::BytesEnvelope)
        .write_body(&record.json_body(), &mut envelope)?;
    Ok(String::from_utf8(envelope).ok().map(Cow::Owned))
}

/// Whether a spreadsheet could run this text. A negative number is a value, even in a string.
fn is_formula(text: &str) -> bool {
    let is_signed_number = || {
        let digits = text.strip_prefix(['-', '+']).unwrap_or_default();
        digits.starts_with(|digit: char| digit.is_ascii_digit()) && digits.parse::<f64>().is_ok()
    };
    let has_formula_start =
        text.starts_with(['\t', '\r']) || text.trim_start().starts_with(FORMULA_STARTS);
    has_formula_start && !is_signed_number()
}

/// Appends one field, quoted if necessary. Semicolons and tabs need quotes too, because
/// spreadsheets in many locales split at them. `needs_escape` adds an apostrophe, which disables a
/// formula.
fn write_field(text: &str, needs_escape: bool, out: &mut Vec<u8>) {
    let is_special = |byte: u8| matches!(byte, b',' | b'"' | b'\n' | b'\r' | b';' | b'\t');
    if !(needs_escape || text.is_empty() || text.bytes().any(is_special)) {
        out.extend_from_slice(text.as_bytes());
        return;
    }
    out.push(b'"');
    if needs_escape {
        out.push(b'\'');
    }
    for (index, part) in text.split('"').enumerate() {
        if index > 0 {
            out.extend_from_slice(b"\"\"");
        }
        out.extend_from_slice(part.as_bytes());
    }
    out.push(b'"');
}

#[cfg(test)]
mod tests {
    use jetsink_message::envelope::builder::envelope;

    use super::*;
    use crate::arguments::ColumnFlag;

    fn encoder(columns: &[&str]) -> CsvEncoder {
        let columns = columns.iter().map(|text| ColumnFlag::parse(text).unwrap());
        CsvEncoder::new(columns.map(|column| (column.name, column.value)).collect())
    }

    fn row(encoder: &mut CsvEncoder, body: &[u8]) -> Result<String, Refusal> {
        let record = Record::new(envelope(7).payload(body.to_vec()).build());
        let mut out = Vec::new();
        let written = encoder.write_record(&record, &mut out);
        assert_eq!(written.is_err(), out.is_empty());
        written.map(|()| String::from_utf8(out).unwrap())
    }

    #[test]
    fn formulas_are_escaped_and_counted_and_numbers_stay() {
        let mut encoder = encoder(&["stream_sequence", "payload.v"]);
        for (value, field) in [
            (r#""=1+1""#, r#""'=1+1""#),
            (r#""+49 30""#, r#""'+49 30""#),
            (r#""-2+3""#, r#""'-2+3""#),
            (r#""-inf""#, r#""'-inf""#),
            (r#"" @SUM(A1)""#, r#""' @SUM(A1)""#),
            (r#""\tx""#, "\"'\tx\""),
            ("-1.50", "-1.50"),
            ("-1e+300", "-1e+300"),
            (r#""-12.50""#, "-12.50"),
            ("12345678901234567890123", "12345678901234567890123"),
            (r#""a;=1""#, r#""a;=1""#),
            (r#""a\"b\nc""#, "\"a\"\"b\nc\""),
            (r#"{"a":[1,2]}"#, r#""{""a"":[1,2]}""#),
            (r#""""#, r#""""#),
            (r#""null""#, "null"),
            ("null", ""),
        ] {
            let body = format!(r#"{{"v":{value}}}"#);
            let written = row(&mut encoder, body.as_bytes()).unwrap();
            assert_eq!(written, format!("7,{field}\n"));
        }
        assert_eq!(encoder.escaped(), 6);
    }

    #[test]
    fn a_whole_body_is_text_or_an_envelope() {
        let mut encoder = encoder(&["payload"]);
        assert_eq!(row(&mut encoder, b"hello").unwrap(), "hello\n");
        assert_eq!(row(&mut encoder, b"=A1").unwrap(), "\"'=A1\"\n");
        assert_eq!(row(&mut encoder, b"").unwrap(), "\"\"\n");
        for binary in [b"\xff\xfe\xfd", b"a\0b"] {
            assert!(row(&mut encoder, binary).unwrap().contains("base64"));
        }
    }

    #[test]
    fn a_rejected_message_leaves_no_trace_and_an_empty_column_is_named() {
        let mut encoder = encoder(&["payload", "payload.totl"]);
        let refusal = row(&mut encoder, b"=not JSON").unwrap_err();
        assert_eq!(refusal.detail, "column totl: the payload is not JSON");
        assert_eq!(row(&mut encoder, b"{}").unwrap(), "{},\n");
        assert_eq!(encoder.escaped(), 0);
        assert_eq!(encoder.empty_columns(), ["totl"]);
    }

    #[test]
    fn without_chosen_columns_the_header_names_the_fields_of_a_record() {
        let mut header = Vec::new();
        encoder(&[]).write_header(&mut header);
        let expected = format!("{}\n", DEFAULT_COLUMNS.join(","));
        assert_eq!(header, expected.as_bytes());
    }
}
