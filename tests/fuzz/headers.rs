//! Raw header blocks: neither the parser nor the gate panics.

use jetsink::delivery::Gate as _;
use jetsink::message::envelope::Headers;
use jetsink::stages::Gate;
use std::sync::LazyLock;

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
        jetsink::testing::is_mqtt(&envelope),
        GATE.judge(&envelope),
    ));
}
