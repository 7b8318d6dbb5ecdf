//! What `jetsink run` shows on a terminal.

use jetsink_harness::shell::Shell;
use jetsink_harness::{Endpoint, ServerKind};
use regex::Regex;
use rustix::process::Signal;

const ERASE_LINE: &str = "\r\x1b[2K";

/// The lines that stay on the screen.
fn visible(text: &str) -> Vec<&str> {
    text.lines()
        .map(|line| line.rsplit(ERASE_LINE).next().unwrap())
        .collect()
}

async fn backfill(shell: &Shell, line: &str) -> String {
    let mut terminal = shell.on_terminal(&format!("{line} --until-end && echo done"));
    assert_eq!(terminal.ends().await, Some(0), "{}", terminal.text());
    terminal.shows("done").await;
    terminal.text()
}

#[tokio::test]
async fn a_correct_set_up_gets_two_lines_and_a_summary_unless_it_asks_for_the_log() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 3).await;
    let set_up = "jetsink init --stream ORDERS --to archive && jetsink dlq init";
    let mut logged = shell.run(set_up).await.assert_success().combined();
    let text = backfill(&shell, "jetsink run").await;
    let [job, _end, summary, "done"] = visible(&text)[..] else {
        panic!("{text}");
    };
    assert!(job.starts_with("Writing stream ORDERS"), "{text}");
    assert!(summary.starts_with("Backfill complete: 3 stored"), "{text}");

    for line in [
        "JETSINK_LOGGING__FILTER=info jetsink run",
        "jetsink run --set logging.format=text",
    ] {
        let text = backfill(&shell, line).await;
        assert!(text.contains("INFO jetsink starts"), "{text}");
        logged.push_str(&text);
    }
    assert!(!logged.to_lowercase().contains("warn"), "{logged}");
}

#[tokio::test]
async fn no_count_is_drawn_between_records() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 3).await;
    let text = backfill(&shell, "jetsink run --stream ORDERS --to -").await;
    assert_eq!(text.matches("stream_sequence").count(), 3, "{text}");
    assert!(!text.contains(ERASE_LINE), "{text}");

    let redirected =
        shell.on_terminal("exec jetsink run --stream ORDERS --durable w --to - >records");
    redirected
        .shows("3 stored, 0 skipped, 0 dead letters; ")
        .await;
}

#[tokio::test]
async fn a_daemon_shows_an_outage_a_rejection_and_its_totals() {
    let shell = Shell::new(ServerKind::New).await;
    let mut endpoint = Endpoint::start();
    endpoint.kill();
    shell.publish("orders.new", 2).await;
    let mut terminal = shell.on_terminal(&format!(
        "exec jetsink run --stream ORDERS --to {} --dlq-init --set size_policy.max_payload_bytes=16B",
        endpoint.url()
    ));
    terminal.shows("warning: cannot connect").await;
    terminal.shows("note: The sink is down").await;
    terminal.shows("0/s, backlog 2").await;
    endpoint.restart();
    terminal.shows("ended: The sink is down").await;
    shell.client.publish("orders.new", "x".repeat(17)).await;
    terminal.shows("reason=payload_too_large").await;
    terminal.shows("2 stored, 0 skipped, 1 dead letter; ").await;
    terminal.signal(Signal::INT);
    assert_eq!(terminal.ends().await, Some(0));
    terminal
        .shows("Stopped: 2 stored, 0 skipped, 1 dead letter, in")
        .await;
    terminal.shows("jetsink dlq ls --stream ORDERS_DLQ").await;

    let text = visible(&terminal.text()).join("\n");
    let timed = Regex::new(r"(?mi)^\d\d:\d\d:\d\dZ (note|ended): The sink is down").unwrap();
    assert_eq!(timed.find_iter(&text).count(), 2, "{text}");
    assert!(
        !text.contains("INFO") && !text.contains("backlog"),
        "{text}"
    );
}
