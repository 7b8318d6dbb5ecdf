//! Damaged bodies, from a fixed seed. `PROPTEST_CASES` and `PROPTEST_RNG_SEED` search further.

use std::cell::Cell;

use jetsink_base::json::strict;
use proptest::collection::vec;
use proptest::prelude::{Strategy, any, prop_assert, prop_assert_eq, prop_oneof};
use proptest::sample::Index;
use proptest::test_runner::{Config, RngSeed, TestCaseResult, TestRunner};
use prost_reflect::{DescriptorPool, DynamicMessage, SerializeOptions};
use serde_json::Value;

use super::vectors::Vector;
use super::{LIMIT, fixture};
use crate::transform::decode::Encoding;

#[derive(Clone, Debug)]
enum Damage {
    Replace(Index, u8),
    FlipBit(Index, u8),
    Insert(Index, u8),
    Remove(Index),
    Truncate(Index),
    /// Appends a part of the body, which repeats fields.
    Repeat(Index, Index),
}

impl Damage {
    fn strategy() -> impl Strategy<Value = Self> {
        prop_oneof![
            any::<(Index, u8)>().prop_map(|(at, byte)| Self::Replace(at, byte)),
            (any::<Index>(), 0..8_u8).prop_map(|(at, bit)| Self::FlipBit(at, bit)),
            any::<(Index, u8)>().prop_map(|(at, byte)| Self::Insert(at, byte)),
            any::<Index>().prop_map(Self::Remove),
            any::<Index>().prop_map(Self::Truncate),
            any::<(Index, Index)>().prop_map(|(start, end)| Self::Repeat(start, end)),
        ]
    }

    fn apply(&self, body: &mut Vec<u8>) {
        let length = body.len();
        match self {
            Self::Insert(at, byte) => body.insert(at.index(length + 1), *byte),
            _ if length == 0 => {}
            Self::Replace(at, byte) => body[at.index(length)] = *byte,
            Self::FlipBit(at, bit) => body[at.index(length)] ^= 1 << bit,
            Self::Remove(at) => {
                body.remove(at.index(length));
            }
            Self::Truncate(at) => body.truncate(at.index(length)),
            Self::Repeat(start, end) => {
                let start = start.index(length);
                body.extend_from_within(start..=start + end.index(length - start));
            }
        }
    }
}

fn with_damaged_bodies(vector: &Vector, test: impl Fn(&[u8]) -> TestCaseResult) {
    let mut config = Config {
        failure_persistence: None,
        ..Config::default()
    };
    if config.rng_seed == RngSeed::Random {
        config.rng_seed = RngSeed::Fixed(1);
    }
    let whole = vector.body();
    let outcome = TestRunner::new(config).run(&vec(Damage::strategy(), 1..4), |damages| {
        let mut body = whole.clone();
        for damage in damages {
            damage.apply(&mut body);
        }
        test(&body)
    });
    outcome.unwrap();
}

#[test]
fn a_damaged_body_gives_an_error_or_strict_json_within_the_limit() {
    let limit = 2048;
    for vector in Vector::all() {
        let decoder = vector.decoder(limit);
        let gives_json = vector.decode.iter().any(|encoding| encoding.gives_json());
        with_damaged_bodies(&vector, |body| {
            match decoder.decode(body) {
                Ok(decoded) => {
                    prop_assert!(decoded.body.len() <= limit);
                    prop_assert!(!gives_json || strict(&decoded.body).is_some());
                }
                Err(error) => prop_assert!(!error.to_string().contains("ada@")),
            }
            Ok(())
        });
    }
}

/// jetsink refuses more than prost-reflect does. What both accept must have the same values.
#[test]
fn protobuf_agrees_with_prost_reflect() {
    let set = std::fs::read(fixture("schema.binpb")).unwrap();
    let pool = DescriptorPool::decode(set.as_slice()).unwrap();
    let options = SerializeOptions::new()
        .use_proto_field_name(true)
        .stringify_64_bit_integers(false)
        .skip_default_fields(false);
    let compared = Cell::new(0);
    for vector in Vector::all() {
        if vector.decode != [Encoding::Protobuf] {
            continue;
        }
        let descriptor = pool.get_message_by_name(vector.message.as_ref().unwrap());
        let decoder = vector.decoder(LIMIT);
        let model = |body: &[u8]| {
            let message = DynamicMessage::decode(descriptor.clone()?, body).ok()?;
            let mut json = serde_json::Serializer::new(Vec::new());
            message.serialize_with_options(&mut json, &options).ok()?;
            Some(json.into_inner())
        };
        with_damaged_bodies(&vector, |body| {
            if let (Ok(decoded), Some(expected)) = (decoder.decode(body), model(body)) {
                prop_assert_eq!(comparable(&decoded.body), comparable(&expected));
                compared.set(compared.get() + 1);
            }
            Ok(())
        });
    }
    assert!(compared.get() > 100, "only {} payloads", compared.get());
}

/// Leaves out where the two differ on purpose: prost-reflect writes the NaN of a `DoubleValue` as
/// `null`, and renames the paths of a `FieldMask`.
fn comparable(json: &[u8]) -> Value {
    let mut value: Value = serde_json::from_slice(json).unwrap();
    let fields = value.as_object_mut().unwrap();
    fields.remove("ratio");
    fields.remove("mask");
    value
}
