//! The settings of decoding: `decode` and `protobuf` of a rule.

use std::fmt;
use std::path::PathBuf;

use jetsink_base::value::Checks;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The validated decoding settings of one transform rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DecodeSettings {
    pub(super) encodings: Vec<Encoding>,
    pub(super) protobuf: ProtobufSettings,
    /// The most bytes that a decoder may produce.
    pub(super) limit: usize,
}

impl DecodeSettings {
    /// Whether the last step gives JSON, and does not only decompress.
    pub(crate) fn gives_json(&self) -> bool {
        self.encodings.iter().any(|encoding| encoding.gives_json())
    }

    /// Validates `decode` and `protobuf` of the rule at the configuration path `rule`. Returns
    /// `None` if the rule does not decode.
    pub(crate) fn read(
        rule: &str,
        encodings: &[Encoding],
        protobuf: &ProtobufSettings,
        limit: usize,
        checks: &mut Checks<'_>,
    ) -> Option<Self> {
        let mut all_but_last = encodings.iter().rev().skip(1);
        if let Some(format) = all_but_last.find(|encoding| encoding.gives_json()) {
            checks.refuse(
                &format!("{rule}.decode"),
                format!("{format} gives JSON, so nothing can follow it"),
                "name the compression first, then one format: [\"gzip\", \"protobuf\"]",
            );
        }
        if encodings.contains(&Encoding::Protobuf) {
            protobuf.check(&format!("{rule}.protobuf"), checks);
        } else if *protobuf != ProtobufSettings::default() {
            checks.refuse(
                &format!("{rule}.protobuf"),
                "has no effect, since decode does not name protobuf",
                "set decode = [\"protobuf\"], or remove it",
            );
        }
        (!encodings.is_empty()).then(|| Self {
            encodings: encodings.to_vec(),
            protobuf: protobuf.clone(),
            limit,
        })
    }

    pub(crate) fn is_debezium(&self) -> bool {
        self.encodings.contains(&Encoding::Debezium)
    }

    /// Whether the payload is JSON before it is decoded.
    pub(crate) fn takes_json(&self) -> bool {
        self.encodings == [Encoding::Debezium]
    }
}

/// A compression or a format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Encoding {
    /// gzip.
    Gzip,
    /// Zstandard, without a dictionary.
    Zstd,
    /// MessagePack.
    Msgpack,
    /// CBOR.
    Cbor,
    /// The binary format of Protocol Buffers.
    Protobuf,
    /// A change event of Debezium in JSON, which gives its row.
    Debezium,
}

impl Encoding {
    /// Whether decoding gives JSON, which no further step can decode.
    pub(crate) const fn gives_json(self) -> bool {
        matches!(
            self,
            Self::Msgpack | Self::Cbor | Self::Protobuf | Self::Debezium
        )
    }
}

impl fmt::Display for Encoding {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Gzip => "gzip",
            Self::Zstd => "zstd",
            Self::Msgpack => "msgpack",
            Self::Cbor => "cbor",
            Self::Protobuf => "protobuf",
            Self::Debezium => "debezium",
        })
    }
}

/// The schema of Protobuf payloads. Its files are read at startup and on SIGHUP.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct ProtobufSettings {
    /// The full name of the message type. Example: `"shop.Order"`.
    pub(super) message: Option<String>,
    /// The `.proto` files that define the message type, and any types that `Any` fields contain.
    /// Set either this key or `descriptor_file`.
    /// Example: `["/etc/jetsink/proto/shop/order.proto"]`.
    pub(super) proto_files: Vec<PathBuf>,
    /// The directories to search for imports, like `--proto_path` of protoc. If a file in
    /// `proto_files` is outside these directories, its own directory is searched too.
    /// Example: `["/etc/jetsink/proto"]`.
    pub(super) import_paths: Vec<PathBuf>,
    /// A descriptor set, as `protoc --include_imports --descriptor_set_out` writes it. Example:
    /// `"/etc/jetsink/shop.binpb"`.
    pub(super) descriptor_file: Option<PathBuf>,
}

impl ProtobufSettings {
    fn check(&self, table: &str, checks: &mut Checks<'_>) {
        if self.message.is_none() {
            checks.missing(
                &format!("{table}.message"),
                "name the type of the payloads with its package, such as \"shop.Order\"",
            );
        }
        if self.descriptor_file.is_some() {
            checks.require(
                self.proto_files.is_empty() && self.import_paths.is_empty(),
                &[&format!("{table}.descriptor_file")],
                "is the whole schema, so proto_files and import_paths would have no effect",
                "set either descriptor_file, or proto_files and import_paths",
            );
        } else if self.proto_files.is_empty() {
            checks.missing(
                &format!("{table}.proto_files"),
                "name the .proto files, or a descriptor set in descriptor_file",
            );
        }
    }
}
