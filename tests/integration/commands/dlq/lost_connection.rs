//! A redrive whose connection drops while it waits for responses.

use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::Format;
use jetsink_harness::{Jetsink, Proxy, Rig, letter};
use jetsink_message::envelope::builder::envelope;

const LETTERS: u64 = 100;

#[tokio::test]
async fn a_redrive_that_loses_its_responses_leaves_no_letter_whose_copy_is_stored() {
    for request in ["HPUB ", "STREAM.MSG.DELETE"] {
        let rig = Rig::start().await;
        let parts = (1..=LETTERS).flat_map(|number| {
            let original = envelope(number).payload(number.to_string()).build();
            let cause = (Stage::Size, ReasonCode::PayloadTooLarge);
            letter(&original, cause, Format::Json, 65_536)
        });
        rig.client.store_parts("dlq.src", parts.collect()).await;
        let proxy = Proxy::start(rig.server.port()).await;
        proxy.cut_after_request(request);

        let line = format!("dlq redrive --stream DLQ --yes --server {}", proxy.url());
        let ran = Jetsink::line(&line).run().await;
        assert!(proxy.connections() > 1, "{request}: nothing was cut");

        // If the cut has hit a read, the redrive ends before the later letters.
        let copies = rig.client.messages("SRC").await;
        let mut numbers = Vec::from_iter(copies.iter().map(|copy| copy.json().as_u64().unwrap()));
        numbers.sort_unstable();
        let left = rig.client.stream_info("DLQ").await["state"]["messages"].as_u64();
        let redriven = LETTERS - left.unwrap();
        assert!(redriven > 0, "{}", ran.err);
        assert_eq!(numbers, Vec::from_iter(1..=redriven), "{}", ran.err);
    }
}
