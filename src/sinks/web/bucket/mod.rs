//! The clients of S3, Google Cloud Storage and Azure, and what their errors mean.

mod access_key;
mod client;
mod error;
mod listing;
mod transport;

pub(in crate::sinks) use access_key::{AccessKey, AccessKeyId, SecretAccessKey};
#[cfg(feature = "iceberg")]
pub(in crate::sinks) use client::S3Encryption;
pub(in crate::sinks) use client::{Checksums, S3Options};
#[cfg(feature = "iceberg")]
pub(in crate::sinks) use error::has_status;
pub(in crate::sinks) use error::{demands_checksum, fault, is_archived, is_denied, one_line};
pub(in crate::sinks) use transport::Connector;
