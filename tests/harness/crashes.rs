//! Lets the daemon crash at its crash points.

use tokio_util::sync::CancellationToken;

use super::{
    Daemon, Rig, RigPlan, Settings, eventually, number_from_env, sequences, whole_records,
};

/// Every crash point between a pull and its ack.
const BOUNDARIES: [&str; 7] = [
    "file.before_write",
    "file.between_write_and_sync",
    "file.after_data_sync",
    "file.after_index_sync",
    "runner.before_ack",
    "runner.after_ack",
    "file.before_rename",
];
/// How many crashes in all: three at each crash point. `JETSINK_CRASHES` sets another number.
const CRASHES: usize = 21;

/// Runs the daemon until it dies at its crash point.
pub async fn crash_at(settings: &Settings, point: &str) {
    let mut daemon = Daemon::start(settings, &[("JETSINK_FAILPOINT", point)]);
    let status = eventually(&format!("the daemon dies at {point}"), async || {
        daemon.ended().ok_or_else(|| daemon.log())
    })
    .await;
    assert_eq!(
        status.code(),
        None,
        "{point}: ended by a signal, not by itself:\n{}",
        daemon.log()
    );
}

/// Starts one daemon after the other. Each crashes at the next crash point, after a different number of passes.
async fn crash_again_and_again(settings: &Settings, stop: &CancellationToken) {
    for crash in 0..number_from_env("JETSINK_CRASHES", CRASHES) {
        let point = BOUNDARIES[crash % BOUNDARIES.len()];
        // A daemon gets to the rename only at the end of a segment, and to the other crash points more often.
        let pass = if point == "file.before_rename" {
            1
        } else {
            2 + crash % 3
        };
        crash_at(settings, &format!("{point}:{pass}")).await;
    }
    stop.cancel();
}

pub async fn survive_crashes(rig: &Rig, settings: &Settings) {
    let stop = CancellationToken::new();
    let (published, ()) = tokio::join!(
        rig.client.publish_until(&stop),
        crash_again_and_again(settings, &stop)
    );
    let mut daemon = Daemon::start(settings, &[]);
    rig.drained().await;
    daemon.ready().await;
    daemon.stop().await;
    assert!(published > 200, "there was something to lose: {published}");
    assert_eq!(whole_records(&rig.sink()).len() as u64, published);
    assert_eq!(sequences(&rig.sink()), (1..=published).collect::<Vec<_>>());
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}

pub async fn rig_with_small_segments() -> (Rig, Settings) {
    let rig = RigPlan::redelivering().start().await;
    let mut settings = rig.settings_with_usual_limits();
    settings.set("sink.file.rotate_bytes", "64 KiB");
    (rig, settings)
}
