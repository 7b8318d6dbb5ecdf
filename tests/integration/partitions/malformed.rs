//! A message that ends the client is found among the messages of its partition.

use jetsink_harness::{RawClient, sequences};

use super::{daemon, publish, rig, settings, settled};

#[tokio::test]
async fn a_malformed_message_gets_a_dead_letter_and_the_others_are_stored() {
    let rig = rig(2).await;
    let mut good = publish(&rig, "{}").await;
    RawClient::connect(&rig.server)
        .await
        .publish_with_block("src.k0", b"NATS/1.0\r\nno colon\r\n\r\n", b"{}")
        .await;
    good.extend(publish(&rig, "{}").await);
    let malformed = (1..).find(|sequence| !good.contains(sequence)).unwrap();

    let daemon = daemon(&settings(&rig, 2, 1), 0);
    daemon.logs("this message is malformed").await;
    settled(&rig, 2).await;
    daemon.stop().await;
    assert_eq!(rig.dead_letters().await, [malformed]);
    let mut stored = ["0", "1"]
        .map(|partition| sequences(&rig.sink().join(partition)))
        .concat();
    stored.sort_unstable();
    assert_eq!(stored, good);
}
