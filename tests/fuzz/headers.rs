//! Raw header blocks: neither the parser nor the gate panics.

use std::sync::LazyLock;

use jetsink_delivery::Gate as _;
use jetsink_message::envelope::Headers;
use jetsink_stages::Gate;

use crate::gate;

static GATE: LazyLock<Gate> =
    LazyLock::new(|| Gate::open(gate::settings()).expect("the settings are valid"));

pub(crate) fn check(data: &[u8]) {
    let Ok(headers) = Headers::parse_block(data) else {
        return;
    };
    let envelope = gate::envelope("orders.new", headers, b"{}");
    drop((
        envelope.message_id(),
        envelope.mqtt().is_some(),
        GATE.judge(&envelope),
    ));
}
