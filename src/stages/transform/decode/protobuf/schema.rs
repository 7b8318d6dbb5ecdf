//! Finds the descriptor of a message type, in a descriptor set or in `.proto` files.

use std::path::{Path, PathBuf};

use jetsink_base::input::{Input, InputError};
use jetsink_base::text;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorSet;
use prost_reflect::{DescriptorPool, MessageDescriptor};

use super::sources;
use crate::transform::decode::ProtobufSettings;

/// The size limit of a descriptor set or a `.proto` file.
pub(super) const MAX_FILE_BYTES: u64 = 16 << 20;

pub(super) const NO_EDITIONS: &str = "uses editions; jetsink reads only proto2 and proto3, so \
    give it a copy of the file in the syntax proto3, with the same field numbers";

/// Why a schema cannot be used. The text begins with the key below `protobuf`.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SchemaError {
    #[error("{key}: cannot read {}: {cause}", path.display())]
    Unreadable {
        key: &'static str,
        path: PathBuf,
        cause: InputError,
    },
    #[error(
        "descriptor_file: {} is not a descriptor set; write one with `protoc --include_imports \
         --descriptor_set_out=FILE`, or name .proto files in proto_files",
        .0.display()
    )]
    NotDescriptorSet(PathBuf),
    #[error(
        "descriptor_file: the set lacks {import}, which {file} imports; write it with `protoc \
         --include_imports`"
    )]
    MissingFromSet { file: String, import: String },
    #[error("descriptor_file: {0}")]
    InvalidSet(String),
    #[error("descriptor_file: {0} {NO_EDITIONS}")]
    Editions(String),
    /// The text has the file, the line and the column.
    #[error("proto_files: {0}")]
    InvalidSource(String),
    #[error("proto_files: {0}; add the directory in which this path begins to import_paths")]
    MissingImport(String),
    #[error(
        "proto_files: {} and {} have the same name for imports; set import_paths to a directory \
         above both",
        first.display(),
        second.display()
    )]
    SameName { first: PathBuf, second: PathBuf },
    #[error("message: the schema has no message {name}; did you mean {nearest}?")]
    UnknownMessage { name: String, nearest: String },
    #[error("message: the schema has no messages")]
    NoMessages,
}

pub(super) fn load(settings: &ProtobufSettings) -> Result<MessageDescriptor, SchemaError> {
    let pool = match &settings.descriptor_file {
        Some(path) => read_descriptor_set(path)?,
        None => sources::compile(&settings.proto_files, &settings.import_paths)?,
    };
    let name = settings.message.as_deref().unwrap_or_default();
    pool.get_message_by_name(name)
        .ok_or_else(|| unknown_message(&pool, name))
}

/// Reads a descriptor set. Adds the well-known types if the set imports them without containing
/// them.
fn read_descriptor_set(path: &Path) -> Result<DescriptorPool, SchemaError> {
    let bytes =
        Input::File(path)
            .bytes(MAX_FILE_BYTES)
            .map_err(|cause| SchemaError::Unreadable {
                key: "descriptor_file",
                path: path.to_owned(),
                cause,
            })?;
    let set = FileDescriptorSet::decode(bytes.as_slice())
        .ok()
        .filter(|set| !set.file.is_empty())
        .ok_or_else(|| SchemaError::NotDescriptorSet(path.to_owned()))?;
    let well_known = DescriptorPool::global();
    let mut pool = DescriptorPool::new();
    for file in &set.file {
        // prost-reflect 0.16 panics on any other syntax.
        match file.syntax.as_deref() {
            None | Some("proto2" | "proto3") => {}
            Some("editions") => return Err(SchemaError::Editions(file.name().to_owned())),
            Some(_) => return Err(SchemaError::NotDescriptorSet(path.to_owned())),
        }
        for import in &file.dependency {
            if set.file.iter().any(|other| other.name() == import) {
                continue;
            }
            if well_known.get_file_by_name(import).is_none() {
                return Err(SchemaError::MissingFromSet {
                    file: file.name().to_owned(),
                    import: import.clone(),
                });
            }
            pool = well_known.clone();
        }
    }
    pool.add_file_descriptor_set(set)
        .map_err(|error| SchemaError::InvalidSet(error.to_string()))?;
    Ok(pool)
}

/// Returns the error for an unknown message type, which suggests the most similar name.
fn unknown_message(pool: &DescriptorPool, name: &str) -> SchemaError {
    // People often leave the package out.
    let distance = |message: &MessageDescriptor| {
        let to_full_name = text::typos(name, message.full_name());
        to_full_name.min(text::typos(name, message.name()))
    };
    let nearest = pool
        .all_messages()
        .filter(|message| !message.is_map_entry() && message.package_name() != "google.protobuf")
        .min_by_key(distance);
    nearest.map_or(SchemaError::NoMessages, |nearest| {
        SchemaError::UnknownMessage {
            name: name.to_owned(),
            nearest: nearest.full_name().to_owned(),
        }
    })
}
