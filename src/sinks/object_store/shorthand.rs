//! `--to s3://BUCKET/FOLDER`. Credentials, region and endpoint come from the provider's variables.
//! `--to DIRECTORY --format parquet` also chooses this sink.

use crate::sinks::{Address, Destination, Shorthand};

pub(super) const SHORTHAND: Shorthand = Shorthand {
    form: "s3://BUCKET/DIRECTORY (also gs:// and az://)",
    schemes: &["s3", "gs", "az"],
    read: |address| Ok(read(address)),
};

fn read(address: &Address<'_>) -> Destination {
    let identity = address.text.trim_end_matches('/');
    Destination::new(identity.to_owned()).with("url", address.text)
}

/// The destination for the absolute path of a local directory.
pub(in crate::sinks) fn of_directory(path: String) -> Destination {
    let warning = path.ends_with(".parquet").then(|| {
        format!(
            "{path} is a directory of Parquet files. For one file, use jetsink export --to FILE."
        )
    });
    Destination::new(path.clone())
        .with("directory", path)
        .with_warning(warning)
}
