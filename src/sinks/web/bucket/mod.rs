//! The clients of S3, Google Cloud Storage and Azure, and what their errors mean.

mod access_key;
mod client;
mod error;
mod listing;
mod transport;

pub use access_key::{AccessKey, AccessKeyId, SecretAccessKey};
pub use client::S3Encryption;
pub use client::{Checksums, S3Options};
pub use error::has_status;
pub use error::{demands_checksum, fault, is_archived, is_denied, one_line};
pub use transport::Connector;
