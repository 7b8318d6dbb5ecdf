//! Metadata headers with any value: the gate never panics, and it keeps mission metadata and security labels in canonical form.

use std::sync::LazyLock;

use jetsink_base::json::Object;
use jetsink_delivery::Gate as _;
use jetsink_message::envelope::Headers;
use jetsink_stages::Gate;

use crate::gate;

static GATE: LazyLock<Gate> =
    LazyLock::new(|| Gate::open(gate::settings()).expect("the settings are valid"));

pub(crate) fn check(data: &[u8]) {
    let names = [
        "Nats-Sinks-Mission-Metadata",
        "Nats-Sinks-Security-Labels",
        "Nats-Sinks-Labels",
        "Nats-Sinks-Priority",
        "Nats-Sinks-Classification",
    ];
    let mut headers = Headers::new();
    for (name, value) in names.into_iter().zip(data.split(|byte| *byte == b'\n')) {
        headers.append(name, value.to_vec());
    }
    let metadata = GATE
        .judge(&gate::envelope("orders.new", headers, b"{}"))
        .metadata;
    for text in [&metadata.mission_metadata, &metadata.security_labels]
        .into_iter()
        .flatten()
    {
        let object =
            Object::parse(text.as_bytes(), usize::MAX).expect("kept metadata is a document");
        assert_eq!(object.canonical(), *text);
    }
    assert!(
        metadata
            .labels
            .iter()
            .all(|label| !label.is_empty() && !label.contains(';'))
    );
}
