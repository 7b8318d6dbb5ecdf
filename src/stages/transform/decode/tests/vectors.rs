//! Bodies from real producers, written by tests/decoding/generate.py.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Deserialize;

use super::{LIMIT, descriptor_set, fixture, open, outcome};
use crate::transform::decode::{DecodeError, Encoding, PayloadDecoder, ProtobufSettings};

#[derive(Deserialize)]
pub(super) struct Vector {
    name: String,
    pub(super) decode: Vec<Encoding>,
    pub(super) message: Option<String>,
    body: String,
    json: String,
}

impl Vector {
    pub(super) fn all() -> Vec<Self> {
        let text = std::fs::read_to_string(fixture("vectors.jsonl")).unwrap();
        let vectors: Vec<Self> = text
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        assert!(!vectors.is_empty());
        vectors
    }

    pub(super) fn body(&self) -> Vec<u8> {
        BASE64_STANDARD.decode(&self.body).unwrap()
    }

    pub(super) fn decoder(&self, limit: usize) -> PayloadDecoder {
        let settings = descriptor_set(self.message.as_deref().unwrap_or_default());
        open(&self.decode, &settings, limit).unwrap()
    }
}

#[test]
fn bodies_of_real_producers_give_the_values_that_were_sent() {
    for vector in Vector::all() {
        let decoded = outcome(&vector.decoder(LIMIT), &vector.body());
        assert_eq!(decoded, vector.json, "{}", vector.name);
    }
}

#[test]
fn proto_files_give_the_same_values_as_the_descriptor_set() {
    for vector in Vector::all() {
        let settings = ProtobufSettings {
            message: vector.message.clone(),
            proto_files: vec![
                fixture("proto/kinds/modern.proto"),
                fixture("proto/kinds/legacy.proto"),
            ],
            import_paths: vec![fixture("proto")],
            descriptor_file: None,
        };
        let decoder = open(&vector.decode, &settings, LIMIT).unwrap();
        let decoded = outcome(&decoder, &vector.body());
        assert_eq!(decoded, vector.json, "{}", vector.name);
    }
}

#[test]
fn the_limit_is_exact() {
    for vector in Vector::all() {
        let size = vector.json.len();
        let decoded = outcome(&vector.decoder(size), &vector.body());
        assert_eq!(decoded, vector.json, "{}", vector.name);
        let refused = vector.decoder(size - 1).decode(&vector.body());
        assert!(
            matches!(refused, Err(DecodeError::TooLarge { .. })),
            "{}",
            vector.name
        );
    }
}
