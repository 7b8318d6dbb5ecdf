//! The alarms of loss, compared with what an endpoint really lacks.

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use futures_util::{StreamExt as _, stream};
use jetsink_harness::{Daemon, Endpoint, Rig, RigPlan, ensure, eventually, number_from_env, small};
use serde_json::json;

const ALARMS: [&str; 3] = ["removed_unread", "publishes_vanish", "deleted_in_flight"];
const HOUR_NANOS: u64 = 3_600_000_000_000;
const MIN_AGE_NANOS: u64 = 100_000_000;
/// Each limit, with a value that leaves room for about 20 messages.
const LIMITS: [(&str, u64); 4] = [
    ("max_msgs", 20),
    ("max_bytes", 1000),
    ("max_msgs_per_subject", 20),
    ("max_age", HOUR_NANOS),
];

#[derive(Clone, Copy, Debug)]
struct Case {
    retention: &'static str,
    limit: (&'static str, u64),
    is_filtered: bool,
    is_restarted: bool,
    is_behind: bool,
}

impl Case {
    /// Whether docs/reference/delivery.md#limits-of-the-alarms lists this loss as invisible.
    fn is_blind_spot(self) -> bool {
        match self.limit.0 {
            "max_msgs_per_subject" => self.is_filtered,
            "max_age" => self.is_filtered && self.is_restarted,
            _ => false,
        }
    }

    async fn start_rig(self) -> Rig {
        let plan = RigPlan::unlimited_deliveries()
            .source("retention", self.retention)
            .source("duplicate_window", MIN_AGE_NANOS)
            .source(self.limit.0, self.limit.1)
            .durable("max_ack_pending", 4);
        if !self.is_filtered {
            return plan.start().await;
        }
        // The two filters cover all subjects, so no publish can vanish.
        let plan = plan.source("subjects", json!(["src.own.*", "src.other"]));
        let rig = plan.durable("filter_subject", "src.own.*").start().await;
        let other = json!({ "durable_name": "other", "ack_policy": "explicit", "filter_subject": "src.other" });
        rig.client.create_consumer("SRC", &other).await;
        rig
    }

    /// Returns how many of the messages are for the durable.
    async fn publish(self, rig: &Rig, subject: &str, count: usize) -> usize {
        rig.client.publish_many(subject, small(count)).await;
        if self.is_filtered && subject == "src.other" {
            0
        } else {
            count
        }
    }

    /// Lets all messages expire, by lowering `max_age` for a moment.
    async fn expire(self, rig: &Rig) {
        if self.limit.0 != "max_age" {
            return;
        }
        let mut config = rig.client.stream_info("SRC").await["config"].take();
        config["max_age"] = MIN_AGE_NANOS.into();
        rig.client.update_stream(&config).await;
        eventually("the messages expire", async || {
            let state = rig.client.stream_info("SRC").await["state"].take();
            ensure(state["messages"] == 0, state.to_string())
        })
        .await;
        config["max_age"] = HOUR_NANOS.into();
        rig.client.update_stream(&config).await;
    }

    /// Returns the number of lost messages, and the alarms.
    async fn run(self) -> (usize, Vec<&'static str>) {
        let rig = self.start_rig().await;
        let endpoint = Endpoint::start();
        let mut settings = rig.settings_with_usual_limits();
        settings
            .unset("sink")
            .set("sink.type", "http")
            .set("sink.http.url", endpoint.url())
            .set("delivery.watch_interval", "1s")
            .set("delivery.retry.max", "1s");
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;

        // The limits remove stored messages, and the filter is quiet for longer than they reach.
        let mut published = self.publish(&rig, "src.own.quiet", 1).await;
        rig.drained().await;
        self.expire(&rig).await;
        for _ in 0..5 {
            published += self.publish(&rig, "src.other", 10).await;
            rig.drained().await;
        }

        let burst = if self.is_behind { 100 } else { 2 };
        let mut log = String::new();
        if self.is_restarted {
            log = daemon.log_after_stop().await;
            rig.client.has_no_open_pull("SRC", "w").await;
            published += self.publish(&rig, "src.own.busy", burst).await;
            if self.is_behind {
                self.expire(&rig).await;
            }
            daemon = Daemon::start(&settings, &[]);
            daemon.ready().await;
        } else {
            endpoint.answer(|_| StatusCode::UNAUTHORIZED.into_response());
            published += self.publish(&rig, "src.own.busy", 10).await;
            compares_again(&daemon).await;
            published += self.publish(&rig, "src.own.busy", burst).await;
            if self.is_behind {
                self.expire(&rig).await;
            }
            compares_again(&daemon).await;
            endpoint.answer(|_| StatusCode::OK.into_response());
        }
        rig.drained().await;
        compares_again(&daemon).await;
        log += &daemon.log_after_stop().await;
        let alarms = ALARMS.into_iter().filter(|alarm| log.contains(alarm));
        (published - endpoint.accepted().len(), alarms.collect())
    }
}

/// Waits until the daemon has read and compared the present state of the stream.
async fn compares_again(daemon: &Daemon) {
    daemon.reads_stream(3).await;
}

#[tokio::test]
async fn an_alarm_comes_if_and_only_if_messages_are_lost() {
    let mut cases = Vec::new();
    for retention in ["limits", "workqueue", "interest"] {
        for limit in LIMITS {
            cases.extend((0..8).map(|bits| Case {
                retention,
                limit,
                is_filtered: bits & 1 != 0,
                is_restarted: bits & 2 != 0,
                is_behind: bits & 4 != 0,
            }));
        }
    }
    // A retention has 32 cases, so every third case covers each of them under one retention.
    let cases = cases
        .into_iter()
        .step_by(number_from_env("JETSINK_LOSS_STEP", 3));
    let runs = stream::iter(cases).map(async |case| (case, case.run().await));
    let outcomes: Vec<_> = runs.buffer_unordered(8).collect().await;
    let mut wrong = Vec::new();
    for (case, (lost, alarms)) in outcomes {
        let is_right = if case.is_behind {
            let is_reported = alarms.contains(&"removed_unread") || case.is_blind_spot();
            lost > 0 && is_reported && !alarms.contains(&"publishes_vanish")
        } else {
            lost == 0 && alarms.is_empty()
        };
        if !is_right {
            wrong.push(format!("{case:?}: {lost} lost, {alarms:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

mod timing {
    use std::time::Duration;

    use jetsink_harness::pace;

    use super::*;

    /// The durable is paused, so that the first pull is as late as the test needs.
    #[tokio::test]
    async fn a_full_stream_raises_no_alarm_only_in_the_first_seconds_of_a_new_durable() {
        const REMOVED: &str = "jetsink_stream_removed_unread_messages_total";
        let plan = RigPlan::default()
            .source("max_msgs", 100)
            .durable("pause_until", "2100-01-01T00:00:00Z");
        let rig = plan.start().await;
        rig.client.publish_many("src.a", small(100)).await;
        let mut settings = rig.settings();
        // The grace must end on time, although no regular comparison is due then.
        settings.set("delivery.watch_interval", "16s");
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.logs("durable_paused").await;
        daemon.ready().await;
        rig.client.publish_many("src.a", small(5)).await;
        eventually("the removed messages are counted", async || {
            let removed = daemon.metrics().await?.sum(REMOVED, &[]);
            ensure(removed == 5.0, removed.to_string())
        })
        .await;
        daemon.logs("removed_at_start").await;
        assert!(!daemon.log().contains("removed_unread"), "{}", daemon.log());

        pace(Duration::from_secs(10)).await;
        rig.client.publish_many("src.a", small(1)).await;
        daemon.warns("removed_unread", "1 message").await;
        daemon.stop().await;
    }
}
