//! `--until-end`, `--until-sequence` and `--until`.

use futures_util::StreamExt as _;
use jetsink_harness::shell::{Shell, assert_ended, durable};
use jetsink_harness::{CommandOutput, Endpoint, ServerKind, on_both, sequences};
use rustix::process::Signal;
use serde_json::{Value, json};

fn printed(ran: &CommandOutput) -> Vec<u64> {
    let sequence = |record: &Value| record["stream_sequence"].as_u64().unwrap();
    let mut printed: Vec<_> = ran.lines().iter().map(sequence).collect();
    printed.sort_unstable();
    printed
}

#[tokio::test]
async fn ranges_follow_each_other_without_a_gap_or_a_repeat() {
    on_both(async |kind| {
        let shell = Shell::new(kind).await;
        let run = async |end: &str| {
            let line = format!("jetsink run --stream ORDERS --to archive {end}");
            shell.run(&line).await
        };
        let stored = || sequences(&shell.path("archive"));
        assert_ended(&run("--until-end").await, 0, "complete: 0 stored");

        shell.publish("orders.new", 300).await;
        shell.client.delete_many("ORDERS", &[100, 300]).await;
        assert_ended(&run("--until-sequence 301").await, 78, "ends at 300");
        let first = run("--until-sequence 100").await;
        assert_ended(&first, 0, "Backfill complete: 99 stored");
        assert_eq!(stored(), Vec::from_iter(1..100));
        assert_ended(&run("--until-sequence 50").await, 0, "complete: 0 stored");
        let info = shell.client.consumer_info("ORDERS", &durable(&first)).await;
        assert_eq!(
            info["delivered"]["stream_seq"], 99,
            "nothing later is pulled"
        );

        let request = json!({ "seq": 201 });
        let message = shell.client.api("STREAM.MSG.GET.ORDERS", &request).await;
        let time = message["message"]["time"].as_str().unwrap();
        let before_201 = run(&format!("--until {time}")).await;
        // Message 100 was deleted after the first run had created the durable.
        assert_ended(&before_201, 1, "ended with a loss: 100 stored");
        assert_ended(&run("--until-end").await, 0, ": 99 stored");
        assert_eq!(stored(), Vec::from_iter((1..100).chain(101..300)));
        let files = shell.run("ls archive").await.text();
        assert!(
            files.contains(".ndjson") && !files.contains(".open"),
            "{files}"
        );
    })
    .await;
}

/// With a filter jetsink cannot know how many messages a range has, so it pulls some in vain.
#[tokio::test]
async fn many_small_steps_with_a_filter_bring_no_message_to_the_crash_limit() {
    let shell = Shell::new(ServerKind::New).await;
    for _ in 0..12 {
        shell.publish("orders.eu", 3).await;
        shell.publish("orders.us", 47).await;
    }
    let line = "jetsink run --stream ORDERS --to -";
    let none = format!("{line} --subject orders.asia --until-end");
    assert_ended(&shell.run(&none).await, 0, "complete: 0 stored");

    let ends = (0..11).flat_map(|block| [block * 50 + 1, block * 50 + 49]);
    let mut settled = 0;
    for end in ends.chain([600]) {
        let step = format!("{line} --subject orders.eu --until-sequence {end}");
        let ran = shell.run(&step).await.assert_success();
        let expected = (settled + 1..=end).filter(|sequence| (1..=3).contains(&(sequence % 50)));
        assert_eq!(printed(&ran), Vec::from_iter(expected), "{}", ran.err);
        settled = end;
    }

    // Dense, then a gap just before the end: the last pull brings messages after the range.
    for (subject, count) in [("orders.eu", 100), ("orders.us", 200), ("orders.eu", 50)] {
        shell.publish(subject, count).await;
    }
    let line = format!("{line} --subject orders.eu");
    let ran = shell.run(&format!("{line} --until-sequence 901")).await;
    assert_eq!(
        printed(&ran.assert_success()),
        Vec::from_iter((601..=700).chain([901]))
    );
    let rest = shell
        .run(&format!("{line} --until-end"))
        .await
        .assert_success();
    assert_eq!(printed(&rest), Vec::from_iter(902..=950));
    assert!(!rest.err.contains("backfill waits"), "{}", rest.err);
}

#[tokio::test]
async fn it_waits_for_what_a_killed_run_has_left_and_gives_back_what_comes_meanwhile() {
    on_both(async |kind| {
        let shell = Shell::new(kind).await;
        let ack_wait = 4_000_000_000u64;
        let config =
            json!({ "durable_name": "copy", "ack_policy": "explicit", "ack_wait": ack_wait });
        shell.client.create_consumer("ORDERS", &config).await;
        shell.publish("orders.new", 60).await;
        // What a killed run leaves: deliveries that nobody settles.
        let core = shell.client.core();
        let inbox = core.new_inbox();
        let deliveries = core.subscribe(inbox.clone()).await.unwrap();
        let pull = "$JS.API.CONSUMER.MSG.NEXT.ORDERS.copy";
        let pulled = core.publish_with_reply(pull, inbox, "10".into());
        pulled.await.unwrap();
        assert_eq!(deliveries.take(10).count().await, 10);

        let line = "jetsink run --stream ORDERS --durable copy --to -";
        let ran = shell.run(&format!("{line} --until-sequence 30")).await;
        assert_ended(&ran, 0, "complete: 30 stored");
        assert_eq!(printed(&ran), Vec::from_iter(1..=30));
        let rest = shell
            .run(&format!("{line} --until-end"))
            .await
            .assert_success();
        assert_eq!(printed(&rest), Vec::from_iter(31..=60));
        assert!(!rest.err.contains("backfill waits"), "{}", rest.err);
    })
    .await;
}

#[tokio::test]
async fn a_failing_sink_and_a_signal_are_no_success_and_the_same_command_continues() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 20).await;
    let mut endpoint = Endpoint::start();
    endpoint.kill();
    let url = endpoint.url();
    let line = format!("exec jetsink run --stream ORDERS --to {url} --until-end");
    let job = shell.start(&line);
    job.logs("the backfill begins").await;
    job.signal(Signal::INT);
    assert_ended(&job.ends().await, 1, "Backfill incomplete: 0 stored");

    let job = shell.start(&line);
    job.logs("the backfill begins").await;
    shell.publish("orders.new", 5).await;
    endpoint.restart();
    assert_ended(&job.ends().await, 0, "Backfill complete: 20 stored");
    assert_eq!(endpoint.accepted().len(), 20);
}

#[tokio::test]
async fn a_backfill_stops_if_the_table_is_new_and_the_durable_is_not() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 20).await;
    let line = "jetsink run --stream ORDERS --to sqlite:out.db --table t --until-end";
    for stored in ["complete: 20 stored", "complete: 0 stored"] {
        let ran = shell.run(line).await;
        assert_ended(&ran, 0, stored);
        assert!(!ran.err.contains("table t is new"), "{}", ran.err);
    }
    let again = shell.run(&format!("rm out.db* && {line}")).await;
    assert_ended(&again, 78, "destination_gone:20");
    let remedied = shell.run(&format!("{line} --durable again")).await;
    assert_ended(&remedied, 0, "complete: 20 stored");
}
