//! Measures the time and the memory of `dlq ls`, `dlq stats` and a dry run. `JETSINK_DLQ_LETTERS` sets how many dead letters
//! there are, 2,000 by default (`cargo test -F _full-tests --release --test integration dlq::scale -- --nocapture`).

use std::ops::RangeInclusive;
use std::time::Duration;

use futures_util::{FutureExt as _, StreamExt as _};
use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::{Format, Part};
use jetsink_harness::{
    Rig, RigPlan, Sandbox, ServerKind, dlq, dlq_command, letter, number_from_env, on_both, pace,
    small,
};
use jetsink_message::envelope::builder::envelope;
use serde_json::json;
use tokio::io::AsyncReadExt as _;
use tokio::time::Instant;

use super::list::of_nats_sinks;
use crate::commands::check::granted::restricted;

/// The most memory for data, also with 100,000 dead letters. It includes the pulls of a bulk read.
const PEAK_KIB: u64 = 28 << 10;
const LARGE_LETTERS_PEAK_KIB: u64 = 208 << 10;
const DEFAULT_COUNT: u64 = 2_000;
/// The time limit of the long form, which `tests/soak.sh` runs alone and with a release build.
const DURATION: Duration = Duration::from_secs(10);

async fn fill(rig: &Rig, numbers: RangeInclusive<u64>) {
    let mut parts: Vec<Part> = Vec::new();
    for number in numbers {
        let body = format!("{{\"number\":{number},\"pad\":\"{}\"}}", "x".repeat(480));
        let reasons = [
            ReasonCode::PayloadTooLarge,
            ReasonCode::SinkRefused,
            ReasonCode::AttemptsExhausted,
        ];
        let reason = reasons[usize::try_from(number % 3).unwrap()];
        let own = envelope(number).header("Tenant", "a").payload(body).build();
        parts.extend(letter(&own, (Stage::Sink, reason), Format::Json, 65_536));
        if parts.len() >= 5000 {
            rig.client
                .store_parts("dlq.src", std::mem::take(&mut parts))
                .await;
        }
    }
    rig.client.store_parts("dlq.src", parts).await;
}

/// Lines of output, duration, and the peak of resident memory in KiB. The pages of the program
/// itself are left out: a debug build has 50 MiB of them.
async fn measured(rig: &Rig, words: &[&str]) -> (usize, Duration, u64) {
    let began = Instant::now();
    // A busy server can take longer than the default timeout to encode large dead letters.
    let mut child = dlq_command(&rig.server, words)
        .env("JETSINK_NATS__REQUEST_TIMEOUT", "1m")
        .spawn();
    let id = child.id().unwrap();
    let mut out = child.stdout.take().unwrap();

    let mut lines = 0;
    let mut peak = 0_u64;
    let mut program = 0_u64;
    let mut buffer = vec![0; 1 << 16];
    loop {
        tokio::select! {
            read = out.read(&mut buffer) => {
                let read = read.unwrap();
                if read == 0 {
                    break;
                }
                lines += buffer[..read].iter().filter(|byte| **byte == b'\n').count();
            }
            () = pace(Duration::from_millis(10)) => {}
        }
        let status = std::fs::read_to_string(format!("/proc/{id}/status")).unwrap_or_default();
        let kib = |field: &str| {
            let value = status.lines().find_map(|line| line.strip_prefix(field))?;
            value.trim().trim_end_matches(" kB").parse::<u64>().ok()
        };
        peak = peak.max(kib("VmHWM:").unwrap_or(0));
        program = program.max(kib("RssFile:").unwrap_or(0));
    }
    let output = child.wait_with_output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
    (lines, began.elapsed(), peak.saturating_sub(program))
}

#[tokio::test]
async fn many_letters_take_little_memory_and_time() {
    let count = number_from_env("JETSINK_DLQ_LETTERS", DEFAULT_COUNT);
    let rig = Rig::start().await;
    fill(&rig, 1..=count).await;
    let third = usize::try_from(count / 3).unwrap();
    let all = usize::try_from(count).unwrap();
    for (words, expected) in [
        (
            &["ls", "--reason", "sink_refused", "--format", "json"][..],
            third,
        ),
        (&["ls", "--format", "json"], all),
        (&["stats", "--format", "json"], 1),
        (&["redrive", "--dry-run", "--format", "json"], all),
    ] {
        let (lines, took, peak) = measured(&rig, &[words, &["--stream", "DLQ"]].concat()).await;
        println!("{count} letters: {words:?}: {took:?}, peak {peak} KiB");
        assert!(lines.abs_diff(expected) <= 1, "{words:?}: {lines} lines");
        assert!(peak < PEAK_KIB, "{words:?}: {peak} KiB");
        assert!(
            took < DURATION || count == DEFAULT_COUNT,
            "{words:?}: {took:?}"
        );
    }
}

/// Small dead letters may be followed by large ones. If jetsink read as many large letters at once as small ones, it would need
/// half a gigabyte.
#[tokio::test]
async fn large_letters_behind_many_small_ones_are_read_few_at_a_time() {
    let mut plan = RigPlan::default().on(ServerKind::Old);
    plan.server.extra = "max_payload: 8388608".into();
    let rig = plan.start().await;
    fill(&rig, 1..=1000).await;
    // A debug build renders a large letter slowly, so the stream gets copies of one, without its id.
    let large = envelope(1001).payload(vec![b'x'; 6_000_000]).build();
    let mut parts = letter(
        &large,
        (Stage::Sink, ReasonCode::SinkRefused),
        Format::Json,
        8 << 20,
    );
    parts[0].headers.retain(|(name, _)| name != "Nats-Msg-Id");
    for _ in 0..20 {
        rig.client.store_parts("dlq.src", parts.clone()).await;
    }
    let (lines, _, peak) = measured(&rig, &["stats", "--format", "json", "--stream", "DLQ"]).await;
    assert_eq!(lines, 1);
    assert!(peak < LARGE_LETTERS_PEAK_KIB, "{peak} KiB");
}

/// `show` must read few messages to find the other part of a dead letter, since each message may be as large as the server
/// allows.
#[tokio::test]
async fn the_other_part_of_a_letter_is_looked_for_where_it_is() {
    let rig = Rig::start().await;
    fill(&rig, 1..=300).await;
    let own = envelope(301).payload(vec![b'z'; 65_536]).build();
    let parts = letter(
        &own,
        (Stage::Sink, ReasonCode::SinkRefused),
        Format::Json,
        65_536,
    );
    let parts = rig.client.store_parts("dlq.src", parts).await;
    fill(&rig, 302..=600).await;
    for part in parts {
        let mut asked = rig
            .client
            .core()
            .subscribe("$JS.API.STREAM.MSG.GET.DLQ")
            .await
            .unwrap();
        // The response shows that the server has the subscription.
        rig.client.stream_info("DLQ").await;
        let words = ["show", &part.to_string(), "--raw", "--stream", "DLQ"];
        let shown = dlq(&rig.server, &words).await.assert_success();
        assert_eq!(shown.out.len(), 65_536);
        // The response arrives after every request of the command.
        rig.client.stream_info("DLQ").await;
        let mut count = 0;
        while asked.next().now_or_never().flatten().is_some() {
            count += 1;
        }
        assert!((1..30).contains(&count), "{count} messages were read");
    }
}

/// `ls` reads one window of sequences at a time. Each window in a gap asks once where the gap ends.
#[tokio::test]
async fn a_window_grows_over_gaps() {
    let rig = Rig::start().await;
    fill(&rig, 1..=1).await;
    rig.client.publish_many("dlq.gap", small(20_000)).await;
    fill(&rig, 2..=2).await;
    rig.client
        .api("STREAM.PURGE.DLQ", &json!({ "filter": "dlq.gap" }))
        .await;
    let mut asked = rig
        .client
        .core()
        .subscribe("$JS.API.STREAM.MSG.GET.DLQ")
        .await
        .unwrap();
    rig.client.core().flush().await.unwrap();
    let listed = dlq(&rig.server, &["ls", "--format", "json", "--stream", "DLQ"])
        .await
        .assert_success();
    assert_eq!(listed.lines().len(), 2);
    // The response arrives after every request of the command.
    assert_eq!(rig.client.stream_info("DLQ").await["state"]["messages"], 2);
    asked.unsubscribe().await.unwrap();
    let mut windows = 0;
    while let Some(request) = asked.next().await {
        windows += usize::from(String::from_utf8_lossy(&request.payload).contains("next_by_subj"));
    }
    assert!((1..15).contains(&windows), "{windows} windows were read");
}

#[tokio::test]
async fn a_window_that_shrinks_among_large_letters_lists_each_once() {
    let rig = Rig::start().await;
    // The small letters widen the window. The others have more than its 8 MiB together.
    let mut large = of_nats_sinks(&"x".repeat(40_000));
    large.headers.truncate(1);
    rig.client.store_parts("dlq.src", vec![large; 300]).await;
    fill(&rig, 301..=600).await;
    let listed = dlq(&rig.server, &["ls", "--format", "json", "--stream", "DLQ"])
        .await
        .assert_success()
        .lines();
    let found: Vec<_> = listed
        .iter()
        .map(|line| line["sequence"].as_u64().unwrap())
        .collect();
    assert_eq!(found, (1..=600).rev().collect::<Vec<u64>>());
}

#[tokio::test]
async fn many_letters_are_read_in_bulk_and_leave_no_consumer() {
    on_both(async |kind| {
        let rig = RigPlan::default().on(kind).start().await;
        fill(&rig, 1..=5000).await;
        let mut requests = rig.client.watch_requests().await;
        for (line, left) in [
            ("ls", 5000),
            ("redrive --yes --all --limit 1200", 3800),
            ("discard --yes --all --because test", 0),
        ] {
            let words: Vec<_> = line.split(' ').chain(["--stream", "DLQ"]).collect();
            dlq(&rig.server, &words).await.assert_success();
            let requests = requests.until_now(&rig.client).await.into_iter();
            let reads = requests.filter(|(operation, _)| operation == "STREAM.MSG.GET.DLQ");
            assert!(reads.count() < 1500, "{line}");
            let state = rig.client.stream_info("DLQ").await["state"].take();
            assert_eq!(state["messages"], left, "{line}");
            assert_eq!(state["consumer_count"], 0, "{line}");
        }
    })
    .await;
}

#[tokio::test]
async fn a_user_who_may_not_create_a_consumer_lists_many_letters() {
    let mut sandbox = Sandbox::start(ServerKind::New).await;
    let parts = vec![of_nats_sinks("src.a"); 6000];
    sandbox.client.store_parts("dlq.w", parts).await;
    let mut settings = sandbox.settings("SRC");
    settings.set("dead_letter.stream", "DLQ");
    let block = r#"permissions: { publish: { deny: ["$JS.API.CONSUMER.>"] } }"#;
    restricted(&mut sandbox, &mut settings, block).await;
    let words = [
        "dlq",
        "ls",
        "--format",
        "json",
        "--stream",
        "DLQ",
        "--durable",
        "old",
    ];
    let listed = sandbox.run(&settings, &words).await.assert_success();
    assert_eq!(listed.err, "");
    assert_eq!(listed.lines().len(), 6000);
    let denials = sandbox.server.log().matches("Publish Violation").count();
    assert_eq!(denials, 1);
}
