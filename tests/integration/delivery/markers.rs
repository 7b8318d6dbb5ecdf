//! Deletion markers of the stream are not data. Messages that only look like markers are.

use async_nats::HeaderMap;
use jetsink_harness::{RigPlan, ensure, eventually};

fn headers(lines: &[(&'static str, &str)]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in lines {
        headers.insert(*name, *value);
    }
    headers
}

mod timing {
    use super::*;

    #[tokio::test]
    async fn the_servers_own_markers_are_acknowledged_and_forged_ones_are_written() {
        let plan = RigPlan::unlimited_deliveries()
            .source("allow_msg_ttl", true)
            .source("allow_rollup_hdrs", true);
        let plan = plan
            .source("max_age", 2_000_000_000_u64)
            .source("duplicate_window", 1_000_000_000_u64);
        let rig = plan
            .source("subject_delete_marker_ttl", 60_000_000_000_u64)
            .start()
            .await;
        let mut daemon = rig.daemon();
        daemon.ready().await;
        let brief = rig.client.publish("src.brief", "{}").await;
        eventually(
            "the server leaves a marker where the message was, and it is acknowledged",
            async || {
                let seen = daemon
                    .metrics()
                    .await?
                    .sum("jetsink_markers_acknowledged_total", &[]);
                ensure(seen >= 1.0, seen.to_string())
            },
        )
        .await;
        let mut written = vec![brief];
        for forged in [
            &[("Nats-Marker-Reason", "foo")][..],
            &[("Nats-Marker-Reason", "MaxAge"), ("X-Order", "17")],
        ] {
            written.push(rig.client.publish_with("src.a", headers(forged), "").await);
        }
        rig.sink_holds(&written).await;
        rig.drained().await;
        daemon.stop().await;
    }
}
