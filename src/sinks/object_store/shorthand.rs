//! `--to s3://BUCKET/FOLDER`. Credentials, region and endpoint come from the provider's variables.
//! `--to DIRECTORY --format parquet` also chooses this sink.

use jetsink_base::value::InvalidValue;
use jetsink_sinks_contract::{Address, Destination, Forms, Shorthand};

use super::settings::ObjectStoreSettings;

impl Shorthand for ObjectStoreSettings {
    fn forms(&self) -> Forms {
        Forms {
            format_of_paths: Some("parquet"),
            has_directories: true,
            own_part_keys: &["url", "directory"],
            formats: &[
                ("ndjson", &[("format", "ndjson")]),
                ("ndjson.gz", &[("format", "ndjson.gz")]),
                ("ndjson.zst", &[("format", "ndjson.zst")]),
                ("parquet", &[("format", "parquet")]),
                ("text", &[("format", "ndjson")]),
                ("text.gz", &[("format", "ndjson.gz")]),
                ("text.zst", &[("format", "ndjson.zst")]),
            ],
            ..Forms::new(
                "s3://BUCKET/DIRECTORY (also gs:// and az://)",
                &["s3", "gs", "az"],
            )
        }
    }

    fn read(&self, address: &Address<'_>) -> Result<Destination, InvalidValue> {
        if let Some(path) = address.as_path() {
            return Ok(of_directory(path));
        }
        let identity = address.text.trim_end_matches('/');
        Ok(Destination::new(identity.to_owned()).with("url", address.text))
    }
}

/// The destination for the absolute path of a local directory.
fn of_directory(path: String) -> Destination {
    let warning = path.ends_with(".parquet").then(|| {
        format!(
            "{path} is a directory of Parquet files. For one file, use jetsink export --to FILE."
        )
    });
    Destination::new(path.clone())
        .with("directory", path)
        .with_warning(warning)
}
