//! Reads headers as people write them: lines `Name: value`, or a table.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use jetsink_message::envelope::Headers;
use serde::Deserialize;

use super::MessageError;

/// Appends `Name: value`. As in NATS, white space around the value is not part of it.
fn append_whole(headers: &mut Headers, line: &str) -> Result<(), MessageError> {
    let (name, value) = line
        .split_once(':')
        .ok_or(MessageError::Header("has no colon"))?;
    append_line(headers, name, value)
}

/// Appends one line. It must be one that a client could send.
fn append_line(headers: &mut Headers, name: &str, value: &str) -> Result<(), MessageError> {
    check_name(name)?;
    if value.contains(['\r', '\n']) {
        return Err(MessageError::Header("has a line break in its value"));
    }
    headers.append(name, Bytes::copy_from_slice(value.trim().as_bytes()));
    Ok(())
}

fn check_name(name: &str) -> Result<(), MessageError> {
    let plain = |byte: u8| byte.is_ascii_graphic() && byte != b':';
    if !name.is_empty() && name.bytes().all(plain) {
        Ok(())
    } else {
        Err(MessageError::Header(
            "has a name that is not printable ASCII without blanks",
        ))
    }
}

/// Headers in a document: a table (`{"Name": "value"}`, several values as a list, bytes as `{"base64": "…"}`, as in a dead letter),
/// or a list of lines (`["Name: value"]`), which keeps their order.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(try_from = "Written")]
pub(crate) struct HeaderLines(pub(crate) Headers);

impl HeaderLines {
    /// One line, `Name: value`.
    pub(super) fn line(line: &str) -> Result<Self, MessageError> {
        let mut headers = Headers::new();
        append_whole(&mut headers, line)?;
        Ok(Self(headers))
    }
}

#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = "headers are a table of names, or a list of lines `Name: value`"
)]
enum Written {
    Table(BTreeMap<String, Values>),
    Lines(Vec<String>),
}

/// The value or the values of one name.
#[derive(Deserialize)]
#[serde(untagged)]
enum Values {
    One(String),
    Bytes { base64: String },
    Several(Vec<Self>),
}

impl TryFrom<Written> for HeaderLines {
    type Error = MessageError;

    fn try_from(written: Written) -> Result<Self, MessageError> {
        let mut headers = Headers::new();
        match written {
            Written::Table(table) => {
                table
                    .iter()
                    .try_for_each(|(name, values)| append(&mut headers, name, values))?;
            }
            Written::Lines(lines) => lines
                .iter()
                .try_for_each(|line| append_whole(&mut headers, line))?,
        }
        Ok(Self(headers))
    }
}

fn append(headers: &mut Headers, name: &str, values: &Values) -> Result<(), MessageError> {
    match values {
        Values::One(value) => append_line(headers, name, value),
        Values::Several(values) => values
            .iter()
            .try_for_each(|value| append(headers, name, value)),
        Values::Bytes { base64 } => {
            check_name(name)?;
            let bytes = STANDARD
                .decode(base64)
                .map_err(|_| MessageError::Header("has a value that is not base64"))?;
            headers.append(name, bytes);
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: &str) -> Result<Vec<(String, Vec<u8>)>, String> {
        let lines: HeaderLines = serde_json::from_str(json).map_err(|error| error.to_string())?;
        Ok(lines
            .0
            .iter()
            .map(|(name, value)| (name.to_owned(), value.to_vec()))
            .collect())
    }

    #[test]
    fn a_table_and_a_list_of_lines() {
        let line = |name: &str, value: &str| (name.to_owned(), value.as_bytes().to_vec());
        assert_eq!(
            read(r#"{"A": " 1 ", "B": ["2", "3"]}"#).unwrap(),
            [line("A", "1"), line("B", "2"), line("B", "3")]
        );
        assert_eq!(
            read(r#"["A: x: y", "a:1"]"#).unwrap(),
            [line("A", "x: y"), line("a", "1")]
        );
        assert_eq!(
            read(r#"{"A": {"base64": "/w=="}}"#).unwrap(),
            [("A".to_owned(), vec![0xff])]
        );
    }

    #[test]
    fn invalid_header_is_refused_and_not_quoted() {
        for json in [
            r#"["CANARY"]"#,
            r#"["A B: CANARY"]"#,
            r#"{"A": "CANARY\r\nB: 1"}"#,
            r#"{"": "CANARY"}"#,
            r#"{"A": {"base64": "CANARY!"}}"#,
        ] {
            let error = read(json).unwrap_err();
            assert!(!error.contains("CANARY"), "{error}");
        }
    }
}
