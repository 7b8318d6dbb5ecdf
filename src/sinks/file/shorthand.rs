//! Translates `--to DIRECTORY` into the settings of the file sink.

use jetsink_base::value::InvalidValue;
use jetsink_sinks_contract::{Address, Destination, Forms, Shorthand};

use super::settings::FileSettings;

impl Shorthand for FileSettings {
    fn forms(&self) -> Forms {
        Forms {
            has_directories: true,
            own_part_keys: &["directory"],
            formats: &[
                ("ndjson", &[("compression", "none")]),
                ("ndjson.gz", &[("compression", "gzip")]),
                ("ndjson.zst", &[("compression", "zstd")]),
                ("text", &[("compression", "none")]),
                ("text.gz", &[("compression", "gzip")]),
                ("text.zst", &[("compression", "zstd")]),
            ],
            ..Forms::new("DIRECTORY", &["", "file"])
        }
    }

    fn read(&self, address: &Address<'_>) -> Result<Destination, InvalidValue> {
        let path = address.path()?;
        let warning = file_name_warning(address.text);
        let destination = Destination::new(path.clone()).with("directory", path);
        Ok(destination.with_warning(warning))
    }
}

/// The warning for a directory name that looks like a file name. A trailing slash shows that the
/// user means a directory.
fn file_name_warning(text: &str) -> Option<String> {
    if text == "stdout" {
        return Some("stdout is a directory here. For standard output, write --to -".into());
    }
    let name = text.rsplit('/').next()?;
    let (_, extension) = name.rsplit_once('.')?;
    let remedy = match extension.to_lowercase().as_str() {
        "csv" | "parquet" | "ndjson" | "jsonl" | "json" | "txt" | "log" | "gz" | "zst" => {
            "For one file of that kind, use jetsink export --to FILE"
        }
        "db" | "sqlite" | "sqlite3" => "For a SQLite database, write --to sqlite:FILE",
        "tsv" | "xlsx" | "avro" | "duckdb" | "zip" => {
            "For one file of NDJSON, CSV or Parquet, use jetsink export --to FILE"
        }
        _ => return None,
    };
    Some(format!(
        "{name} is a directory of NDJSON files, and not one file. {remedy}."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_is_named_like_a_file_gets_a_warning() {
        for (text, remedy) in [
            ("orders.csv", "jetsink export"),
            ("out/Orders.PARQUET", "jetsink export"),
            ("orders.ndjson.gz", "jetsink export"),
            ("orders.db", "sqlite:FILE"),
        ] {
            let warning = file_name_warning(text).unwrap();
            assert!(warning.contains(remedy), "{warning}");
        }
        for text in ["archive", "orders.eu", "orders.csv/", "a.db/archive", "."] {
            assert_eq!(file_name_warning(text), None, "{text}");
        }
    }
}
