//! The files `NNNNN-UUID.metadata.json`, each of which is one version of a table.
//!
//! The *hint* is a file beside them that names the current version.

use std::io::{BufReader, Read as _};
use std::sync::Arc;

use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use iceberg::spec::TableMetadata;
use uuid::Uuid;

use crate::catalog::CatalogError;

pub(super) const EXTENSION: &str = ".metadata.json";
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
const MAX_UNPACKED_BYTES: u64 = 256 << 20;

#[derive(Clone)]
pub(super) struct MetadataFile {
    pub(super) location: String,
    pub(super) metadata: Arc<TableMetadata>,
}

impl MetadataFile {
    /// Names the version that follows the file at `previous`.
    pub(super) fn after(
        previous: Option<&str>,
        metadata: Arc<TableMetadata>,
    ) -> Result<Self, CatalogError> {
        let directory = metadata
            .metadata_location()
            .map_err(|error| CatalogError::Down(error.message().into()))?;
        let directory = directory.trim_end_matches('/');
        let number = previous.and_then(version_number);
        let number = number.map_or(0, |number| number.saturating_add(1));
        Ok(Self {
            location: format!("{directory}/{number:05}-{}{EXTENSION}", Uuid::new_v4()),
            metadata,
        })
    }

    pub(super) fn decode(location: String, content: &[u8]) -> Result<Self, CatalogError> {
        let parsed: serde_json::Result<TableMetadata> = if content.starts_with(&GZIP_MAGIC) {
            let unpacked = MultiGzDecoder::new(content).take(MAX_UNPACKED_BYTES);
            serde_json::from_reader(BufReader::new(unpacked))
        } else {
            serde_json::from_slice(content)
        };
        let metadata = parsed.map_err(|error| {
            CatalogError::Down(format!("{location} is not the metadata of a table: {error}").into())
        })?;
        Ok(Self {
            location,
            metadata: Arc::new(metadata),
        })
    }

    pub(super) fn encode(&self) -> Result<Bytes, CatalogError> {
        let content = serde_json::to_vec(self.metadata.as_ref()).map_err(|error| {
            CatalogError::Rejected(format!("cannot encode the metadata of the table: {error}"))
        })?;
        Ok(content.into())
    }
}

/// The directory and the name of a file.
pub(super) fn split(location: &str) -> (&str, &str) {
    location.rsplit_once('/').unwrap_or_default()
}

pub(super) fn version_number(location: &str) -> Option<u64> {
    split(location).1.split_once('-')?.0.parse().ok()
}

/// The location of the hint for the metadata files in this directory.
pub(super) fn hint_in(directory: &str) -> String {
    format!("{directory}/version-hint.text")
}

/// The location and the content of the hint that names this metadata file.
pub(super) fn hint_for(location: &str) -> (String, String) {
    let (directory, name) = split(location);
    let version = name.strip_suffix(EXTENSION).unwrap_or(name);
    (hint_in(directory), version.to_owned())
}

/// The metadata file that a hint with this content names.
pub(super) fn hinted(directory: &str, content: &[u8]) -> Option<String> {
    let version = str::from_utf8(content).ok()?.trim();
    let is_plain = |sign: char| sign.is_ascii_alphanumeric() || "-.".contains(sign);
    let is_name = !version.is_empty() && version.chars().all(is_plain);
    is_name.then(|| format!("{directory}/{version}{EXTENSION}"))
}
