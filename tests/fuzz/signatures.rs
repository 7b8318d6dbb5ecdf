//! Signature headers with any value: the gate never panics, and no message passes without the key.

use std::sync::LazyLock;

use jetsink_delivery::{Gate as _, Verdict};
use jetsink_message::envelope::Headers;
use jetsink_stages::Gate;

use crate::gate;

static GATE: LazyLock<Gate> =
    LazyLock::new(|| Gate::open(gate::signed_settings()).expect("the settings are valid"));

pub(crate) fn check(data: &[u8]) {
    let mut pieces = data.split(|byte| *byte == b'\n');
    let mut next = || pieces.next().unwrap_or_default();
    let subject = if next().first().is_some_and(|byte| *byte & 1 == 1) {
        "hmac.a"
    } else {
        "ed.a"
    };
    let mut headers = Headers::new();
    headers.append("Nats-Sinks-Authenticity-Algorithm", next().to_vec());
    headers.append("Nats-Sinks-Authenticity-Key-Id", next().to_vec());
    headers.append("Nats-Sinks-Authenticity-Signature", next().to_vec());
    headers.append("Nats-Msg-Id", next().to_vec());
    headers.append("Nats-Sinks-Mission-Metadata", next().to_vec());
    let judgement = GATE.judge(&gate::envelope(subject, headers, next()));
    assert!(
        matches!(judgement.verdict, Verdict::Rejected(_)),
        "a forged signature passed"
    );
}
