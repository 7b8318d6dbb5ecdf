//! Files are read back with the row reader of the `parquet` crate. The integration tests use
//! independent readers.

use bytes::Bytes;
use jetsink_base::reason::ReasonCode;
use jetsink_base::value::{Checks, Digits};
use jetsink_disposition::Refusal;
use jetsink_message::envelope::builder::envelope;
use jetsink_message::record::{PayloadMode, Record};
use jetsink_sinks_table::DeclaredColumns;
use parquet::file::reader::{FileReader as _, SerializedFileReader};

use super::*;

fn columns(text: &str) -> DeclaredColumns {
    toml::from_str(text).unwrap()
}

fn record(body: impl Into<Bytes>) -> Record {
    Record::new(envelope(7).payload(body).build())
}

/// An encoder for the column `v`, with these options, and the type that they declare.
fn declared(options: &str) -> ParquetEncoder {
    let columns = columns(&format!("v = {{ from = 'payload.v', {options} }}"));
    ParquetEncoder::new(declared_fields(&columns), &columns, PayloadMode::default()).unwrap()
}

/// An encoder for the column `v` of a table that exists.
fn existing(field: ParquetField) -> ParquetEncoder {
    let columns = columns("v = 'payload.v'");
    ParquetEncoder::new(vec![field], &columns, PayloadMode::default()).unwrap()
}

fn cell(encoder: &ParquetEncoder, json: &str) -> Result<Cell, Refusal> {
    let mut row = ParquetRow::default();
    encoder.read(&record(format!("{{\"v\":{json}}}")), &mut row)?;
    Ok(row.cells()[0].clone())
}

fn group(encoder: &ParquetEncoder, values: &[&str]) -> RowGroup {
    let mut row = ParquetRow::default();
    let mut rows = encoder.row_group();
    for json in values {
        let record = record(format!("{{\"v\":{json}}}"));
        encoder.read(&record, &mut row).unwrap();
        rows.push(&mut row);
    }
    rows
}

fn file(encoder: &ParquetEncoder, values: &[&str]) -> SerializedFileReader<Bytes> {
    let bytes = encoder.file(group(encoder, values)).unwrap();
    SerializedFileReader::new(Bytes::from(bytes)).unwrap()
}

/// The values of the first column of a file.
fn read_back(encoder: &ParquetEncoder, values: &[&str]) -> Vec<String> {
    let file = file(encoder, values);
    let rows = file.get_row_iter(None).unwrap();
    let first = rows.map(|row| row.unwrap().get_column_iter().next().unwrap().1.to_string());
    first.collect()
}

#[test]
fn values_are_converted_as_for_a_database_and_shown_again() {
    let text = |text: &'static str| Cell::Bytes(text.into());
    let id = "0f8fad5b-d9cb-469f-a165-70867728950e";
    let quoted_id = format!("\"{}\"", id.to_uppercase());
    for (options, json, expected, shown) in [
        ("type = 'integer'", "1e3", Cell::Long(1000), "1000"),
        ("type = 'float'", "\"19.49\"", Cell::Double(19.49), "19.49"),
        ("type = 'boolean'", "\"yes\"", Cell::Boolean(true), "true"),
        (
            "type = 'decimal(5,2)'",
            "-0.049",
            Cell::Decimal(-5),
            "-0.05",
        ),
        ("type = 'decimal(5)'", "12", Cell::Decimal(12), "12"),
        (
            "type = 'decimal'",
            "1",
            Cell::Decimal(1_000_000_000),
            "1.000000000",
        ),
        (
            "type = 'date'",
            "\"1969-12-31\"",
            Cell::Int(-1),
            "1969-12-31",
        ),
        (
            "unit = 'ms'",
            "-1",
            Cell::Long(-1000),
            "1969-12-31T23:59:59.999000Z",
        ),
        (
            "type = 'timestamp'",
            "\"9999-12-31T23:59:59.9999999Z\"",
            Cell::Long(253_402_300_799_999_999),
            "9999-12-31T23:59:59.999999Z",
        ),
        (
            "type = 'uuid'",
            quoted_id.as_str(),
            Cell::Uuid(0x0f8f_ad5b_d9cb_469f_a165_7086_7728_950e),
            id,
        ),
        ("format = 'base64'", "\"YWI=\"", text("ab"), "ab"),
        ("type = 'text'", "\"1\"", text("1"), "1"),
        ("type = 'json'", "\"1\"", text("\"1\""), "\"1\""),
        (
            "type = 'json[]'",
            "[\"a\",null]",
            Cell::List(vec![text("\"a\""), Cell::Null]),
            r#"["\"a\"",null]"#,
        ),
    ] {
        let encoder = declared(options);
        assert_eq!(cell(&encoder, json).unwrap(), expected, "{options}");
        let row = encoder.preview(&record(format!("{{\"v\":{json}}}")));
        assert_eq!(row.unwrap()[0].value.as_deref(), Some(shown), "{options}");
    }
}

#[test]
fn a_file_declares_each_type_so_that_it_is_recognized() {
    for name in [
        "text",
        "integer",
        "float",
        "boolean",
        "decimal(9,2)",
        "decimal(38,9)",
        "timestamp",
        "date",
        "uuid",
        "bytes",
        "uuid[]",
    ] {
        let file = file(&declared(&format!("type = '{name}'")), &["null"]);
        let column = &file.metadata().file_metadata().schema().get_fields()[0];
        assert_eq!(stored_type(column).unwrap().to_string(), name);
    }
}

#[test]
fn the_largest_decimals_of_each_size_are_read_back() {
    for precision in 2..=38 {
        let highest = format!("{}.9", "9".repeat(precision - 1));
        let lowest = format!("-{highest}");
        let values = [highest.as_str(), lowest.as_str(), "-1.0"];
        let encoder = declared(&format!("type = 'decimal({precision},1)'"));
        assert_eq!(read_back(&encoder, &values), values);
        assert!(cell(&encoder, &format!("1{highest}")).is_err());
    }
}

#[test]
fn lists_keep_nulls_and_empty_lists_apart() {
    let values = ["[1, null, 2]", "null", "[]", "[null]", "[3]"];
    assert_eq!(read_back(&declared("type = 'integer[]'"), &values), values);
    let list = |element: ParquetField| ParquetField::required("v", Type::List(Box::new(element)));
    let nested = existing(list(list(ParquetField::required("v", Type::Int))));
    let values = ["[[1, 2], [], [3]]", "[]", "[[]]"];
    assert_eq!(read_back(&nested, &values), values);
    for json in ["null", "[null]", "[[null]]", "[1]"] {
        assert!(cell(&nested, json).is_err(), "{json}");
    }
}

#[test]
fn a_column_without_a_type_takes_that_of_the_table() {
    let cents = Type::Decimal(Digits {
        precision: 4,
        scale: 2,
    });
    for (kind, json, expected) in [
        (Type::Int, "2147483647", Some(Cell::Int(i32::MAX))),
        (Type::Int, "2147483648", None),
        (Type::Float, "0.1", Some(Cell::Float(0.1))),
        (Type::Float, "1e39", None),
        (cents, "1.5", Some(Cell::Decimal(150))),
        (Type::Time, "\"00:00:01.5\"", Some(Cell::Long(1_500_000))),
        (Type::Time, "\"noon\"", None),
        (
            Type::Timestamp,
            "\"1970-01-01T01:00:01+01:00\"",
            Some(Cell::Long(1_000_000)),
        ),
    ] {
        let encoder = existing(ParquetField::optional("v", kind));
        assert_eq!(cell(&encoder, json).ok(), expected, "{json}");
        if expected.is_some() {
            assert_eq!(read_back(&encoder, &[json, "null"]).len(), 2);
        }
    }
}

#[test]
fn the_advice_for_a_fraction_is_a_new_name() {
    let refusal = cell(&declared("type = 'integer'"), "12.5").unwrap_err();
    assert!(refusal.detail.contains("a new name"), "{refusal:?}");
}

#[test]
fn a_refusal_names_the_column_and_not_the_value() {
    let refusal = cell(&declared("type = 'date'"), "\"CANARY\"").unwrap_err();
    assert!(
        refusal.detail.starts_with("column v (date): "),
        "{refusal:?}"
    );
    assert!(!refusal.detail.contains("CANARY"));
    let encoder = declared("type = 'integer'");
    for body in [r#"{"v":NaN}"#, r#"{"v":1,"v":2}"#, "[1]", "text"] {
        let refusal = encoder.preview(&record(body)).unwrap_err();
        assert!(refusal.detail.starts_with("column v reads"), "{refusal:?}");
    }
    let required = cell(&declared("required = true"), "null").unwrap_err();
    assert!(required.detail.ends_with("which is required"));
}

#[test]
fn field_ids_are_written_for_lists_and_their_elements() {
    let element = ParquetField {
        id: Some(12),
        ..ParquetField::optional("element", Type::Text)
    };
    let list = ParquetField {
        id: Some(11),
        ..ParquetField::optional("v", Type::List(Box::new(element)))
    };
    let file = file(&existing(list), &["[\"a\"]"]);
    let schema = file.metadata().file_metadata().schema_descr();
    assert_eq!(schema.get_column_root(0).get_basic_info().id(), 11);
    assert_eq!(schema.column(0).self_type().get_basic_info().id(), 12);
    assert_eq!(schema.column(0).path().string(), "v.list.element");
}

#[test]
fn only_integers_and_times_have_bounds() {
    let metrics = |name: &str, values: &[&str]| {
        let found = group(&declared(&format!("type = '{name}'")), values).metrics()[0];
        (found.nulls, found.bounds)
    };
    assert_eq!(metrics("integer", &["5", "null", "-3"]), (1, Some((-3, 5))));
    assert_eq!(metrics("date", &["\"1970-01-03\""]), (0, Some((2, 2))));
    assert_eq!(metrics("integer", &["null"]), (1, None));
    assert_eq!(metrics("decimal(5,2)", &["1"]), (0, None));
    assert_eq!(metrics("integer[]", &["[1,null]", "null"]), (1, None));
}

#[test]
fn a_column_with_nan_has_no_bounds_that_would_hide_it() {
    for (value, has_statistics) in [("2.5", true), ("\"NaN\"", false)] {
        let file = file(&declared("type = 'float'"), &["1.5", value]);
        let statistics = file.metadata().row_group(0).column(0).statistics();
        assert_eq!(statistics.is_some(), has_statistics);
    }
}

#[test]
fn a_table_gets_the_parts_of_the_message_for_which_it_has_columns() {
    let none = DeclaredColumns::default();
    let row = |fields: Vec<ParquetField>, mode, body: &'static [u8]| {
        let encoder = ParquetEncoder::new(fields, &none, mode).unwrap();
        let row = encoder.preview(&record(body))?;
        Ok::<Vec<_>, Refusal>(row.into_iter().map(|column| column.value).collect())
    };
    let usual = PayloadMode::default();
    let own = row(builtin_fields(), usual, b"\xff").unwrap();
    assert_eq!(own[6..], [None, Some("/w==".to_owned())]);
    let as_bytes = vec![
        ParquetField::optional("payload", Type::Bytes),
        ParquetField::optional("other", Type::Text),
    ];
    assert_eq!(
        row(as_bytes, usual, b"\xff").unwrap(),
        [Some("\\xff".to_owned()), None]
    );
    let only_text = vec![
        stream_field(),
        ParquetField::optional("payload", Type::Text),
    ];
    assert!(row(only_text.clone(), usual, b"text").is_ok());
    assert!(row(only_text, usual, b"\xff").is_err());
    let not_json = row(builtin_fields(), PayloadMode::JsonOnly, b"text").unwrap_err();
    assert_eq!(not_json.reason, ReasonCode::PayloadNotJson);
}

#[test]
fn a_table_that_no_message_fits_is_named() {
    let error = |field: ParquetField, text: &str| {
        let encoder = ParquetEncoder::new(vec![field], &columns(text), PayloadMode::default());
        encoder.err()
    };
    let absent = error(stream_field(), "v = 'subject'");
    assert!(matches!(absent, Some(SchemaError::NoField { .. })));
    let unfilled = error(ParquetField::required("v", Type::Text), "");
    assert!(matches!(unfilled, Some(SchemaError::NoValue { .. })));
    let number = ParquetField::optional("timestamp", Type::Long);
    let other_type = error(number.clone(), "");
    assert!(matches!(other_type, Some(SchemaError::OtherType { .. })));
    assert_eq!(error(number, "timestamp = 'payload.at'"), None);
}

#[test]
fn columns_keep_the_order_of_the_file_and_need_valid_options() {
    let mut ordered = columns("a = 'timestamp'\nb = 'stream_sequence'");
    let mut checks = Checks::new("sink", vec!["columns.b", "columns.a"]);
    check_columns(&mut ordered, &IDENTITY_COLUMNS, &mut checks);
    assert_eq!(checks.into_findings().0, []);
    let expected = [
        ParquetField::optional("b", Type::Long),
        ParquetField::optional("a", Type::TimestampUtc),
    ];
    assert_eq!(declared_fields(&ordered), expected);
    let encoder = ParquetEncoder::new(expected.into(), &ordered, PayloadMode::default()).unwrap();
    let row = encoder.preview(&record("")).unwrap();
    assert_eq!(row[0].value.as_deref(), Some("7"));
    for text in [
        "Stream = 'subject'",
        "v = 'item.sku'",
        "v = { from = 'subject', type = 'decimal(39,2)[]' }",
        "v = { from = 'subject', use_default = true }",
        "v = { from = 'subject', type = 'text', unit = 's' }",
    ] {
        let mut checks = Checks::new("sink", Vec::new());
        check_columns(&mut columns(text), &IDENTITY_COLUMNS, &mut checks);
        assert_eq!(checks.into_findings().0.len(), 1, "{text}");
    }
}
