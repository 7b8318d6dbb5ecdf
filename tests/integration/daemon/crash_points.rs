//! The daemon crashes at every crash point in turn, with other settings than in tests/end_to_end.

use jetsink_harness::RigPlan;
use jetsink_harness::crashes::{rig_with_small_segments, survive_crashes};

#[tokio::test]
async fn compressed_segments_have_each_message_once() {
    let (rig, mut settings) = rig_with_small_segments().await;
    settings.set("sink.file.compression", "zstd");
    survive_crashes(&rig, &settings).await;
}

#[tokio::test]
async fn cumulative_acknowledgements_lose_and_double_nothing() {
    let rig = RigPlan::redelivering()
        .durable("ack_policy", "all")
        .start()
        .await;
    let mut settings = rig.settings_with_usual_limits();
    settings
        .set("consumer.ack_policy", "all")
        .set("sink.file.rotate_bytes", "64 KiB");
    survive_crashes(&rig, &settings).await;
}
