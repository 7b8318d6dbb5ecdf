//! The order of the system calls: jetsink writes a record, then syncs the file, then acknowledges the message.

use jetsink_harness::{Daemon, Rig, RigPlan, Trace};

/// The index of the first call that fits.
fn place(calls: &[String], what: &str, fits: impl Fn(&str) -> bool) -> usize {
    calls
        .iter()
        .position(|call| fits(call))
        .unwrap_or_else(|| panic!("{what} is not there:\n{}", calls.join("\n")))
}

#[tokio::test]
async fn a_record_is_written_then_synced_then_acknowledged() {
    let rig = Rig::start().await;
    let trace = Trace::of("write,writev,pwrite64,pwritev,fsync,fdatasync,sendto,sendmsg");
    let mut daemon = Daemon::start_under(trace.launcher(), &rig.settings(), &[]);
    daemon.ready().await;
    rig.client
        .publish("src.a", "{\"marker\":\"of-the-order\"}")
        .await;
    rig.drained().await;
    daemon.stop().await;
    let calls = trace.calls();
    let to_segment = |call: &str| call.contains(".ndjson") && !call.contains(".jetsink");
    let written = place(&calls, "the write", |call| {
        to_segment(call) && call.contains("of-the-order")
    });
    let begun = place(&calls, "the sync", |call| {
        to_segment(call) && call.contains("fdatasync(")
    });
    // If other threads make calls meanwhile, strace writes the end of a call on a later line with the same thread id.
    let thread = calls[begun].split_whitespace().next().unwrap();
    let synced = if calls[begun].contains("unfinished") {
        begun
            + place(&calls[begun..], "the end of the sync", |call| {
                call.starts_with(thread)
                    && call.contains("fdatasync resumed")
                    && call.contains("= 0")
            })
    } else {
        assert!(calls[begun].contains("= 0"), "{}", calls[begun]);
        begun
    };
    let acknowledged = place(&calls, "the ack", |call| {
        call.contains("$JS.ACK.SRC.w.1.1.")
    });
    assert!(
        written < synced && synced < acknowledged,
        "write {written}, sync {synced}, ack {acknowledged}"
    );
    let index = calls
        .iter()
        .take(acknowledged)
        .filter(|call| call.contains(".jetsink"))
        .collect::<Vec<_>>();
    assert!(
        index.iter().any(|call| call.contains("sync")),
        "the index is synced before the ack: {index:?}"
    );
}

/// What jetsink does to the index while it stores three batches and stops: `w` is a write, `s` a sync. `a` is an acknowledgement.
async fn calls_to_the_index(record: &str) -> String {
    let rig = Rig::start().await;
    let mut settings = rig.settings();
    settings.set("sink.file.record", record);
    let trace = Trace::of("write,writev,pwrite64,fdatasync,sendto,sendmsg");
    let mut daemon = Daemon::start_under(trace.launcher(), &settings, &[]);
    daemon.ready().await;
    for _ in 0..3 {
        rig.client.publish("src.a", "{}").await;
        rig.drained().await;
    }
    daemon.stop().await;
    let letter = |call: &String| match call.contains(".index>") {
        true if call.contains("fdatasync(") => Some('s'),
        true => Some('w'),
        false => (call.contains("$JS.ACK.SRC.w.1.") && call.contains("+ACK")).then_some('a'),
    };
    trace.calls().iter().filter_map(letter).collect()
}

#[tokio::test]
async fn a_failed_sync_is_never_counted_as_delivered() {
    let rig = RigPlan::default()
        .durable("ack_wait", 10_000_000_000_u64)
        .start()
        .await;
    let expected = rig
        .client
        .publish_many("src.a", jetsink_harness::small(30))
        .await;
    // The third and the fourth sync fail. The later ones succeed.
    let trace = Trace::injecting("fdatasync:error=EIO:when=3..4");
    let daemon = Daemon::start_under(trace.launcher(), &rig.settings(), &[]);
    rig.drained().await;
    rig.sink_holds(&expected).await;
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    daemon.stop().await;
    assert!(
        trace.calls().iter().any(|call| call.contains("EIO")),
        "the injected fault has happened"
    );
    assert_eq!(jetsink_harness::whole_records(&rig.sink()).len(), 30);
}

mod timing {
    use super::*;

    #[tokio::test]
    async fn the_index_of_payloads_is_synced_before_each_acknowledgement() {
        assert_eq!(
            calls_to_the_index("payload").await,
            ["wsa", "wsa", "wsa", "ws"].concat()
        );
    }

    #[tokio::test]
    async fn the_index_of_full_records_is_synced_after_its_header_and_around_its_close_frame() {
        assert_eq!(
            calls_to_the_index("full").await,
            ["wsa", "wa", "wa", "sws"].concat()
        );
    }
}
