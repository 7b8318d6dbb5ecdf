//! Compares two looks at a stream and its durable.

use serde_json::{Value, json};

use super::*;

fn look(retention: &str) -> StreamSnapshot {
    let mut look = StreamSnapshot::default();
    look.stream.config.name = "S".into();
    look.stream.config.retention = retention.into();
    look.stream.config.discard = "new".into();
    look.durable.name = "w".into();
    look.stream.state.consumer_count = 1;
    look.stream.config.subjects = vec!["*".into()];
    if retention == "interest" {
        look.durable.config.filter_subject = "a".into();
    }
    look
}

fn codes(report: &Report) -> Vec<&'static str> {
    report.notices.iter().map(|notice| notice.code).collect()
}

/// Takes a first look and a second one that differs. Returns the report of the second look.
fn second(
    retention: &str,
    first: impl Fn(&mut StreamSnapshot),
    then: impl Fn(&mut StreamSnapshot),
) -> Report {
    let mut watch = Watch::default();
    let mut one = look(retention);
    first(&mut one);
    assert!(codes(&watch.take(one.clone())).is_empty());
    let mut two = one;
    two.at += Duration::from_secs(10);
    then(&mut two);
    watch.take(two)
}

#[test]
fn publishes_that_vanish_are_counted_at_every_look_and_said_once() {
    let mut watch = Watch::default();
    let mut now = look("interest");
    watch.take(now.clone());
    now.stream.state.last_seq = 5;
    now.stream.state.first_seq = 6;
    let report = watch.take(now.clone());
    assert_eq!(
        (report.vanished, codes(&report)),
        (5, vec!["publishes_vanish"])
    );
    now.stream.state.last_seq = 7;
    let report = watch.take(now.clone());
    assert_eq!((report.vanished, codes(&report)), (2, vec![]));
    now.durable.delivered.consumer_seq = 2;
    now.stream.state.last_seq = 9;
    assert_eq!(watch.take(now).vanished, 0, "delivered and settled at once");
}

#[test]
fn vanished_publishes_beside_wanted_traffic_are_counted() {
    let report = second(
        "interest",
        |look| (look.stream.state.last_seq, look.delivered_before) = (100, 50),
        |look| {
            look.stream.state.last_seq = 760;
            // Ten were published and delivered between the two requests of the first look.
            (
                look.durable.delivered.consumer_seq,
                look.durable.num_pending,
            ) = (115, 5);
        },
    );
    assert_eq!(
        (report.vanished, codes(&report)),
        (590, vec!["publishes_vanish"])
    );
    let report = second(
        "interest",
        |look| (look.stream.state.last_seq, look.delivered_before) = (100, 50),
        |look| {
            (
                look.stream.state.last_seq,
                look.durable.delivered.consumer_seq,
            ) = (125, 75);
        },
    );
    assert_eq!(report.vanished, 0);
}

#[test]
fn limits_are_said_at_steps_and_forgotten_when_they_ease() {
    let mut watch = Watch::default();
    let mut now = look("limits");
    now.stream.config.max_msgs = 100;
    let mut at = |messages| {
        now.stream.state.messages = messages;
        let report = watch.take(now.clone());
        (codes(&report).len(), report.fill[0])
    };
    let seen: Vec<_> = [10, 85, 86, 95, 75, 60, 81].map(&mut at).to_vec();
    assert_eq!(
        seen,
        [
            (0, 10),
            (1, 85),
            (0, 86),
            (1, 95),
            (0, 75),
            (1, 60),
            (1, 81)
        ]
    );
}

#[test]
fn an_account_that_fills_is_said_whatever_the_stream_discards() {
    let mut watch = Watch::default();
    let mut now = look("limits");
    now.stream.config.discard = "old".into();
    let mut at = |account: Value| {
        now.account = serde_json::from_value(account).unwrap();
        let report = watch.take(now.clone());
        (codes(&report).len(), report.warnings.len(), report.fill[2])
    };
    let limits = json!({ "max_storage": 100, "max_memory": 10 });
    assert_eq!(at(Value::Null), (0, 0, 0));
    assert_eq!(
        at(json!({ "storage": 85, "memory": 1, "limits": limits })),
        (1, 1, 85)
    );
    assert_eq!(at(Value::Null), (0, 1, 85), "no answer is no news");
    assert_eq!(
        at(json!({ "storage": 9, "memory": 9, "limits": limits })),
        (1, 0, 9)
    );
    let tier = json!({ "storage": 270, "limits": limits });
    now.stream.config.num_replicas = 3;
    now.account =
        serde_json::from_value(json!({ "storage": 270, "tiers": { "R3": tier } })).unwrap();
    assert_eq!(
        watch.take(now.clone()).fill[2],
        90,
        "the limit of a tier is for each of the replicas"
    );
    now.stream.config.storage = "memory".into();
    now.stream.config.num_replicas = 1;
    now.account =
        serde_json::from_value(json!({ "storage": 85, "memory": 1, "limits": limits })).unwrap();
    assert_eq!(watch.take(now).fill[2], 10);
}

#[test]
fn a_work_queue_whose_first_message_stands_is_said_after_a_minute() {
    let mut watch = Watch::default();
    let mut now = look("workqueue");
    now.stream.state.messages = 3;
    now.stream.state.first_seq = 1;
    now.durable.ack_floor.stream_seq = 9;
    let mut after = |seconds| {
        now.at = Duration::from_secs(seconds);
        codes(&watch.take(now.clone())).len()
    };
    assert_eq!([0, 30, 61, 90].map(&mut after), [0, 0, 1, 0]);
}

#[test]
fn messages_deleted_in_flight_are_named() {
    let in_flight = |look: &mut StreamSnapshot| {
        look.stream.state.first_seq = 1;
        look.durable.num_ack_pending = 5;
        look.durable.ack_floor.stream_seq = 2;
        look.durable.delivered.stream_seq = 7;
    };
    let report = second("limits", in_flight, |look| {
        look.stream.state.num_deleted = 2;
        look.deleted = vec![1, 4];
    });
    assert_eq!(
        (report.deleted_in_flight, codes(&report)),
        (1, vec!["deleted_in_flight"])
    );
    assert!(
        report.notices[0].text.ends_with(": 4"),
        "{:?}",
        report.notices
    );
    let report = second("limits", in_flight, |look| look.stream.state.first_seq = 5);
    assert_eq!(
        report.deleted_in_flight, 2,
        "messages 3 and 4 were removed from the front"
    );
    let report = second("limits", in_flight, |look| {
        (
            look.stream.state.first_seq,
            look.durable.delivered.consumer_seq,
        ) = (5, 30);
    });
    assert_eq!(
        report.deleted_in_flight, 0,
        "the durable works, and a full stream removes old messages"
    );
    let report = second("workqueue", in_flight, |look| {
        look.stream.state.first_seq = 5
    });
    assert_eq!(
        report.deleted_in_flight, 0,
        "a work queue deletes settled messages"
    );
}

#[test]
fn messages_removed_before_they_were_read_are_counted() {
    let behind = |look: &mut StreamSnapshot| {
        look.stream.state.first_seq = 1;
        look.durable.num_pending = 100;
        look.durable.delivered.stream_seq = 10;
    };
    let report = second("limits", behind, |look| look.stream.state.first_seq = 31);
    assert_eq!(
        (report.removed_unread, codes(&report)),
        (20, vec!["removed_unread"])
    );
    let report = second("workqueue", behind, |look| {
        // All pending messages have expired. Two new ones were published and delivered.
        (look.stream.state.first_seq, look.durable.num_pending) = (111, 0);
        (
            look.durable.delivered.stream_seq,
            look.durable.delivered.consumer_seq,
        ) = (112, 2);
    });
    assert_eq!(
        (report.removed_unread, codes(&report)),
        (98, vec!["removed_unread"])
    );
    let report = second("workqueue", behind, |look| {
        (look.stream.state.first_seq, look.durable.num_pending) = (111, 0);
        (
            look.durable.delivered.stream_seq,
            look.durable.delivered.consumer_seq,
        ) = (110, 100);
    });
    assert_eq!(report.removed_unread, 0, "all were read");
    let slow = |look: &mut StreamSnapshot| {
        behind(look);
        look.durable.config.replay_policy = "original".into();
    };
    let report = second("limits", slow, |look| look.durable.num_pending = 99);
    assert_eq!(
        report.removed_unread, 0,
        "the durable waits until it is time for the next one"
    );
    // A stream that keeps ten messages, and a durable that reads what it can.
    let report = second("limits", behind, |look| {
        look.stream.state.first_seq = 991;
        (
            look.durable.delivered.stream_seq,
            look.durable.delivered.consumer_seq,
        ) = (1000, 300);
    });
    assert_eq!(
        report.removed_unread, 690,
        "redeliveries can hide some removed messages"
    );
    let report = second("limits", behind, |look| {
        (
            look.durable.delivered.stream_seq,
            look.durable.delivered.consumer_seq,
        ) = (110, 100);
        look.stream.state.first_seq = 111;
    });
    assert_eq!(report.removed_unread, 0, "read in time");
}

#[test]
fn messages_removed_while_no_daemon_was_there_are_counted() {
    let first = |retention: &str, then: fn(&mut StreamSnapshot)| {
        let mut look = look(retention);
        look.stream.state.first_seq = 61;
        (
            look.durable.delivered.stream_seq,
            look.durable.delivered.consumer_seq,
        ) = (10, 12);
        then(&mut look);
        let report = Watch::default().take_first(look, 0);
        (report.removed_unread, codes(&report))
    };
    assert_eq!(first("limits", |_| {}), (50, vec!["removed_unread"]));
    assert_eq!(first("workqueue", |_| {}), (50, vec!["removed_unread"]));
    let mut forgotten = look("workqueue");
    (
        forgotten.stream.state.first_seq,
        forgotten.durable.delivered.consumer_seq,
    ) = (51, 1);
    assert_eq!(
        Watch::default().take_first(forgotten, 50).removed_unread,
        0,
        "the sink has them"
    );
    let nothing = (0, vec![]);
    assert_eq!(
        first("interest", |_| {}),
        nothing,
        "dropped at once, since nobody was interested"
    );
    assert_eq!(
        first("limits", |look| look.stream.state.first_seq = 11),
        nothing,
        "all were delivered"
    );
    assert_eq!(
        first("limits", |look| look.durable.delivered.consumer_seq = 0),
        nothing,
        "a new durable"
    );
    let filtered = |look: &mut StreamSnapshot| look.durable.config.filter_subject = "a".into();
    assert_eq!(
        first("limits", filtered),
        nothing,
        "the removed messages perhaps do not match the filter"
    );
}

#[test]
fn the_ack_floors_age_counts_only_while_something_is_open() {
    let mut watch = Watch::default();
    let mut now = look("limits");
    let mut at = |seconds, open| {
        now.at = Duration::from_secs(seconds);
        now.durable.num_pending = open;
        watch.take(now.clone()).ack_floor_age.as_secs()
    };
    assert_eq!(
        [(0, 0), (100, 5), (130, 5), (140, 0)].map(|(seconds, open)| at(seconds, open)),
        [0, 0, 30, 0]
    );
}

#[test]
fn each_change_is_reported_once() {
    let lead = |name: &str| {
        Some(crate::api::ClusterInfo {
            leader: name.into(),
            ..Default::default()
        })
    };
    let report = second(
        "limits",
        |look| look.stream.cluster = lead("a"),
        |look| {
            look.stream.cluster = lead("b");
            look.stream.state.consumer_count = 2;
            look.durable.paused = true;
            (
                look.durable.num_ack_pending,
                look.durable.config.max_ack_pending,
            ) = (10, 10);
        },
    );
    assert_eq!(report.leader_changes, 1);
    let expected = [
        "consumer_count",
        "leader_change",
        "durable_changed",
        "durable_paused",
        "ack_pending_at_limit",
    ];
    assert_eq!(codes(&report), expected);
}

#[test]
fn a_durable_that_was_reset_is_told_once_with_its_positions_and_not_as_loss() {
    let mut watch = Watch::default();
    let mut now = look("limits");
    let mut at = |stream_seq, consumer_seq, pending, reset_to| {
        (
            now.durable.delivered.stream_seq,
            now.durable.delivered.consumer_seq,
        ) = (stream_seq, consumer_seq);
        (now.durable.num_pending, now.reset_to) = (pending, reset_to);
        let report = watch.take(now.clone());
        assert_eq!(report.removed_unread, 0);
        report
            .notices
            .into_iter()
            .map(|notice| notice.text)
            .collect::<String>()
    };
    assert_eq!(at(10, 10, 20, 0), "");
    let text = at(28, 0, 2, 0);
    assert!(
        text.contains("up to sequence 10, 20 pending; it continued at 29, now"),
        "{text}"
    );
    assert_eq!(
        at(30, 2, 0, 29),
        "",
        "the look before has reported this reset"
    );
    // The durable was reset between two looks, and has delivered as many messages as before.
    let text = at(30, 30, 0, 1);
    assert!(
        text.contains("it continued at 1, now it has delivered up to 30, 0 pending"),
        "{text}"
    );
}

#[test]
fn a_reset_while_no_daemon_was_there_is_told_and_a_new_durable_is_none() {
    let first = |first_seq, stream_seq, consumer_seq, policy: &str| {
        let mut look = look("limits");
        look.stream.state.first_seq = first_seq;
        (
            look.durable.delivered.stream_seq,
            look.durable.delivered.consumer_seq,
        ) = (stream_seq, consumer_seq);
        look.durable.config.deliver_policy = policy.into();
        codes(&Watch::default().take_first(look, 0))
    };
    assert_eq!(first(1, 16, 0, "all"), ["durable_reset"]);
    let others = [
        first(1, 0, 0, "all"),
        first(17, 16, 0, "all"),
        first(1, 16, 9, "all"),
        first(1, 16, 0, "new"),
    ];
    assert!(others.iter().all(Vec::is_empty), "{others:?}");
}

fn warnings(report: &Report) -> Vec<Warning> {
    report
        .warnings
        .iter()
        .map(|(warning, _)| *warning)
        .collect()
}

fn replicated(retention: &str) -> StreamSnapshot {
    let mut look = look(retention);
    look.durable.cluster =
        serde_json::from_value(json!({ "replicas": [{ "name": "b" }, { "name": "c" }] })).unwrap();
    look.durable.config.max_ack_pending = 1000;
    look
}

#[test]
fn counters_of_replicas_show_a_loss_only_if_the_difference_persists() {
    for (late_deliveries, removed) in [(900, 0), (0, 900)] {
        let (mut watch, mut now) = (Watch::default(), replicated("workqueue"));
        (now.stream.state.first_seq, now.durable.num_pending) = (1, 5000);
        watch.take(now.clone());
        (now.stream.state.first_seq, now.durable.num_pending) = (101, 4000);
        (
            now.durable.delivered.stream_seq,
            now.durable.delivered.consumer_seq,
        ) = (100, 100);
        assert_eq!(watch.take(now.clone()).removed_unread, 0);
        now.durable.delivered.stream_seq += late_deliveries;
        now.durable.delivered.consumer_seq += late_deliveries;
        assert_eq!(watch.take(now).removed_unread, removed);
    }
}

#[test]
fn positions_of_replicas_show_vanished_publishes_at_once() {
    for (position, vanished) in [(100, 60), (40, 0)] {
        let (mut watch, mut now) = (Watch::default(), replicated("interest"));
        watch.take(now.clone());
        now.stream.state.last_seq = 100;
        (
            now.durable.delivered.stream_seq,
            now.durable.delivered.consumer_seq,
        ) = (position, 40);
        assert_eq!(watch.take(now).vanished, vanished);
    }
}

#[test]
fn a_filtered_backlog_that_limits_overtake_may_be_lost() {
    let backlog = |look: &mut StreamSnapshot| {
        look.durable.config.filter_subject = "a".into();
        (look.stream.state.first_seq, look.stream.state.last_seq) = (1, 500);
        (look.durable.delivered.stream_seq, look.durable.num_pending) = (10, 490);
    };
    let report = second("limits", backlog, |look| look.stream.state.first_seq = 2000);
    assert_eq!(warnings(&report), [Warning::RemovedUnread]);
    assert!(report.notices[0].text.contains("may be lost"), "{report:?}");
    let report = second("workqueue", backlog, |look| {
        look.stream.state.first_seq = 20
    });
    assert_eq!(warnings(&report), [], "other consumers have settled these");
}

#[test]
fn a_quiet_filter_behind_the_front_of_the_stream_is_no_loss() {
    let (mut watch, mut now) = (Watch::default(), look("limits"));
    now.durable.config.filter_subject = "a".into();
    now.durable.delivered.stream_seq = 10;
    for (first, pending) in [(1000, 0), (1100, 0), (1200, 1), (1300, 1)] {
        (now.stream.state.first_seq, now.stream.state.last_seq) = (first, first + 5000);
        now.durable.num_pending = pending;
        assert_eq!(warnings(&watch.take(now.clone())), []);
    }
}

#[test]
fn overwritten_keys_are_logged_and_expired_ones_are_a_loss() {
    for (max_age, expected) in [(0, vec![]), (1, vec![Warning::RemovedUnread])] {
        let bucket = |look: &mut StreamSnapshot| {
            look.stream.config.name = "KV_state".into();
            look.stream.config.max_age = max_age;
            (look.stream.state.first_seq, look.durable.num_pending) = (1, 100);
        };
        let report = second("limits", bucket, |look| look.stream.state.first_seq = 31);
        assert_eq!((warnings(&report), report.notices.len()), (expected, 1));
    }
}

#[test]
fn a_message_that_came_during_a_restart_is_no_overtaken_backlog() {
    let (mut watch, mut now) = (Watch::default(), look("limits"));
    now.durable.config.filter_subject = "a".into();
    now.durable.delivered.stream_seq = 10;
    now.durable.delivered.consumer_seq = 1;
    now.durable.num_pending = 1;
    (now.stream.state.first_seq, now.stream.state.last_seq) = (1000, 2000);
    now.next_message = Some((1990, 0));
    assert_eq!(warnings(&watch.take_first(now.clone(), 0)), []);
    for (first, expected) in [(1990, vec![]), (1991, vec![Warning::RemovedUnread])] {
        now.stream.state.first_seq = first;
        assert_eq!(warnings(&watch.take(now.clone())), expected);
    }
}

#[test]
fn gaps_in_the_middle_are_a_loss_unless_they_can_be_older_than_the_durable() {
    for (name, next_stored_at, lost) in [("S", i64::MAX, 80), ("S", 0, 0), ("KV_a", i64::MAX, 0)] {
        let with_gaps = |look: &mut StreamSnapshot| {
            look.stream.config.name = name.into();
            (look.stream.state.first_seq, look.stream.state.last_seq) = (1, 100);
            look.stream.state.num_deleted = 80;
            look.durable.created = "2026-01-01T00:00:00Z".into();
            look.durable.delivered.stream_seq = 10;
            look.durable.delivered.consumer_seq = 10;
            look.durable.num_pending = 10;
            look.next_message = Some((91, next_stored_at));
        };
        let report = second("limits", with_gaps, |look| {
            look.durable.delivered.stream_seq = 100;
            look.durable.delivered.consumer_seq = 20;
            look.durable.num_pending = 0;
        });
        assert_eq!(report.removed_unread, lost, "{name} {next_stored_at}");
    }
}

#[test]
fn only_messages_that_are_still_unstored_count_as_deleted_in_flight() {
    for (unstored, deleted) in [(vec![], 0), (vec![20], 0), (vec![4, 20], 1)] {
        let in_flight = |look: &mut StreamSnapshot| {
            look.durable.num_ack_pending = 5;
            look.durable.delivered.stream_seq = 5;
        };
        let report = second("limits", in_flight, |look| {
            look.deleted = vec![2, 3, 4];
            look.durable.ack_floor.stream_seq = 19;
            look.unstored.clone_from(&unstored);
        });
        assert_eq!(report.deleted_in_flight, deleted, "{unstored:?}");
    }
}

#[test]
fn removed_values_may_be_lost_only_after_a_stop_that_outlasted_max_age() {
    const MINUTE: u64 = 60_000_000_000;
    for (max_age, last_delivery, expected) in [
        (10 * MINUTE, Some("2027-01-01T00:00:00Z"), "removed_unread"),
        (
            10 * MINUTE,
            Some("2027-01-01T00:55:00Z"),
            "keys_overwritten",
        ),
        (10 * MINUTE, None, "keys_overwritten"),
        (0, Some("2027-01-01T00:00:00Z"), "keys_overwritten"),
    ] {
        let mut start = look("limits");
        start.stream.config.max_msgs_per_subject = 1;
        start.stream.config.max_age = max_age;
        start.stream.ts = "2027-01-01T01:00:00Z".into();
        let state = &mut start.stream.state;
        (state.messages, state.first_seq, state.last_seq) = (1, 52, 52);
        state.first_ts = "2027-01-01T00:59:00Z".into();
        let delivered = &mut start.durable.delivered;
        (delivered.consumer_seq, delivered.stream_seq) = (1, 1);
        delivered.last_active = last_delivery.map(str::to_owned);
        let mut watch = Watch::default();
        let report = watch.take_first(start, 0);
        assert_eq!(codes(&report), [expected], "{max_age} {last_delivery:?}");
        assert_eq!(report.may_have_lost, expected == "removed_unread");
        assert_eq!(watch.certain_loss(&report), 0);
    }
}
