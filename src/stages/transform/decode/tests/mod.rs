mod compression;
mod formats;
mod properties;
mod protobuf;
mod schemas;
mod vectors;

use std::path::{Path, PathBuf};

use super::{DecodeSettings, Encoding, PayloadDecoder, ProtobufSettings, SchemaError};

const LIMIT: usize = 1 << 20;

/// A file in tests/decoding.
fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../tests/decoding")
        .join(name)
}

fn descriptor_set(message: &str) -> ProtobufSettings {
    ProtobufSettings {
        message: Some(message.to_owned()),
        descriptor_file: Some(fixture("schema.binpb")),
        ..ProtobufSettings::default()
    }
}

fn open(
    encodings: &[Encoding],
    protobuf: &ProtobufSettings,
    limit: usize,
) -> Result<PayloadDecoder, SchemaError> {
    PayloadDecoder::open(&DecodeSettings {
        encodings: encodings.to_vec(),
        protobuf: protobuf.clone(),
        limit,
    })
}

fn decoder(encoding: Encoding, limit: usize) -> PayloadDecoder {
    open(&[encoding], &ProtobufSettings::default(), limit).unwrap()
}

fn protobuf_decoder(message: &str) -> PayloadDecoder {
    open(&[Encoding::Protobuf], &descriptor_set(message), LIMIT).unwrap()
}

/// The decoded text, or that of the error.
fn outcome(decoder: &PayloadDecoder, body: &[u8]) -> String {
    match decoder.decode(body) {
        Ok(decoded) => String::from_utf8(decoded.body).unwrap(),
        Err(error) => error.to_string(),
    }
}
