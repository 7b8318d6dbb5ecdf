//! The transforms that the bench measures, and the Protobuf form of its messages.

use crate::shared::payload;

/// Keeps every message, so that as much is written as without it.
pub(crate) const FILTER: &str = r#"
[[transform.rules]]
keep = 'payload.total > 0.0 && payload.paid && payload.customer != "test"'
"#;

/// Further steps of the rule of [`FILTER`].
pub(crate) const MASK_AND_SET: &str = r#"
set = { channel = "tokens[0]" }
mask = ["payload.customer"]
"#;

/// The fields of [`payload`].
pub(crate) const PROTO: &str = r#"
syntax = "proto3";
package bench;
message Order {
  int64 order = 1;
  string customer = 2;
  double total = 3;
  repeated Line lines = 4;
  bool paid = 5;
  string note = 6;
}
message Line {
  string sku = 1;
  int32 count = 2;
}
"#;

pub(crate) fn decode_rule(proto_file: &str) -> String {
    format!(
        "[[transform.rules]]\ndecode = [\"protobuf\"]\n\
         protobuf = {{ proto_files = [{proto_file:?}], message = \"bench.Order\" }}"
    )
}

/// Makes the messages that decode to those of [`payload`].
#[derive(Debug)]
pub(crate) struct ProtobufOrders(prost_reflect::MessageDescriptor);

impl ProtobufOrders {
    pub(crate) fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("order.proto"), PROTO).unwrap();
        let mut compiler = protox::Compiler::new([folder.path()]).unwrap();
        compiler.open_file("order.proto").unwrap();
        let pool = compiler.descriptor_pool();
        Self(pool.get_message_by_name("bench.Order").unwrap())
    }

    pub(crate) fn payload(&self, number: u64) -> Vec<u8> {
        use prost_reflect::prost::Message as _;

        let json = payload(number);
        let mut json = serde_json::Deserializer::from_slice(&json);
        prost_reflect::DynamicMessage::deserialize(self.0.clone(), &mut json)
            .unwrap()
            .encode_to_vec()
    }
}
