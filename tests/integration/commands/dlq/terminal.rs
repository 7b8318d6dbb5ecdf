//! `jetsink dlq` on a terminal: it asks before it changes something, and shows the progress of long work.

use std::ops::RangeInclusive;

use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::Format;
use jetsink_harness::shell::Shell;
use jetsink_harness::{DEADLINE, Rig, ServerKind, Terminal, ensure, eventually, letter, start_dlq};
use jetsink_message::envelope::builder::envelope;
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::timeout;

use super::lock::{delete_lock, hold_lock};

async fn letters(rig: &Rig, numbers: RangeInclusive<u64>) {
    let own = |number| {
        let body = format!("{{\"number\":{number}}}");
        let own = envelope(number).payload(body).build();
        letter(
            &own,
            (Stage::Size, ReasonCode::PayloadTooLarge),
            Format::Json,
            65_536,
        )
    };
    rig.client
        .store_parts("dlq.src", numbers.flat_map(own).collect())
        .await;
}

async fn left(rig: &Rig) -> u64 {
    rig.client.stream_info("DLQ").await["state"]["messages"]
        .as_u64()
        .unwrap()
}

#[tokio::test]
async fn only_a_yes_on_the_terminal_is_one() {
    let rig = Rig::start().await;
    letters(&rig, 1..=3).await;
    let words = ["discard", "--stream", "DLQ", "--all", "--because", "a test"];
    let question = "discard 3 dead letters of DLQ for good? [y/N] ";
    for (answer, code, remain) in [("", 1, 3), ("no", 1, 3), ("yes", 0, 0)] {
        let mut terminal = Terminal::dlq(&rig.server, &words);
        terminal.shows(question).await;
        assert_eq!(left(&rig).await, 3, "nothing happens before the answer");
        terminal.types(answer);
        assert_eq!(
            terminal.ends().await,
            Some(code),
            "{answer}: {}",
            terminal.text()
        );
        terminal
            .shows(if code == 0 {
                "discarded 3, kept 0"
            } else {
                "nothing was done"
            })
            .await;
        assert_eq!(left(&rig).await, remain, "{answer}");
    }
}

#[tokio::test]
async fn long_work_says_how_far_it_is_on_a_terminal_and_never_in_a_pipe() {
    let rig = Rig::start().await;
    let words = ["redrive", "--stream", "DLQ", "--yes", "--rate", "4"];
    letters(&rig, 1..=12).await;
    let mut terminal = Terminal::dlq(&rig.server, &[&words[..], &["--limit", "8"]].concat());
    for part in ["redriving ", " of 8, ", "/s, ", "s left"] {
        terminal.shows(part).await;
    }
    assert_eq!(terminal.ends().await, Some(0), "{}", terminal.text());
    terminal.shows("\r\u{1b}[2Kredriven 8, kept 0").await;
    letters(&rig, 13..=16).await;
    let piped = timeout(DEADLINE, start_dlq(&rig.server, &words).wait_with_output())
        .await
        .unwrap()
        .unwrap();
    assert_eq!(String::from_utf8_lossy(&piped.stderr), "");
    assert_eq!(
        String::from_utf8_lossy(&piped.stdout),
        "redriven 8, kept 0\n"
    );
}

#[tokio::test]
async fn a_terminal_gets_what_fits_on_it() {
    let rig = Rig::start().await;
    letters(&rig, 1..=101).await;
    let mut terminal = Terminal::dlq(&rig.server, &["ls", "--stream", "DLQ"]);
    terminal
        .shows("these are the newest dead letters; --limit N shows more")
        .await;
    assert_eq!(terminal.ends().await, Some(0));
    let text = terminal.text();
    let lines: Vec<_> = text.lines().collect();
    assert_eq!(lines.len(), 1 + 100 + 1, "{text}");
    assert!(
        lines.iter().all(|line| line.trim_end().len() < 80),
        "{text}"
    );
    assert!(
        lines[1].trim_start().starts_with("101 ") && lines[1].contains("payload_too_large"),
        "{text}"
    );
}

#[tokio::test]
async fn a_terminal_gets_shortened_names_and_no_details_while_a_pipe_gets_all() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.europe.germany.berlin.new", 1).await;
    let reject = "jetsink init --stream ORDERS --to sqlite:a.db --column id:uuid=payload.order \
        && jetsink run --until-end --dlq-init";
    shell.run(reject).await.assert_success();
    let commands = "jetsink dlq ls && jetsink dlq show 1";
    let terminal = shell.on_terminal(commands);
    terminal.shows(r#"{"order":1}"#).await;
    let shown = terminal.text();
    let piped = shell.run(commands).await.text();
    for (text, is_whole) in [(shown, false), (piped, true)] {
        let line_with = |word| text.lines().find(|line| line.contains(word)).unwrap();
        let column = |word| line_with(word).split(word).next().unwrap().chars().count();
        assert_eq!(column("SUBJECT"), column("orders."), "{text}");
        assert_eq!(
            line_with("orders.").chars().count() > 80,
            is_whole,
            "{text}"
        );
        assert_eq!(text.contains("idempotency_key"), is_whole, "{text}");
    }
}

#[tokio::test]
async fn an_interrupted_discard_tells_what_it_did() {
    let rig = Rig::start().await;
    letters(&rig, 1..=10_000).await;
    let audit = rig.folder().join("audit");
    let words = [
        "discard",
        "--stream",
        "DLQ",
        "--all",
        "--because",
        "x",
        "--yes",
        "--audit-file",
    ];
    let child = start_dlq(
        &rig.server,
        &[&words[..], &[audit.to_str().unwrap()]].concat(),
    );
    eventually("the discard has begun", async || {
        let left = left(&rig).await;
        ensure(left < 10_000, left.to_string())
    })
    .await;
    let id = Pid::from_raw(child.id().unwrap().try_into().unwrap()).unwrap();
    kill_process(id, Signal::INT).unwrap();
    let output = timeout(DEADLINE, child.wait_with_output())
        .await
        .unwrap()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(1) && said.contains("interrupted"),
        "{output:?}"
    );
    let discarded = 10_000 - left(&rig).await;
    assert_eq!(
        String::from_utf8_lossy(&output.stdout),
        format!("discarded {discarded}, kept 0\n")
    );
    let audited = std::fs::read_to_string(audit).unwrap().lines().count();
    assert_eq!(
        u64::try_from(audited).unwrap(),
        discarded,
        "one audit line for each letter"
    );
}

#[tokio::test]
async fn a_redrive_that_has_waited_sends_only_letters_that_were_confirmed() {
    let rig = Rig::start().await;
    letters(&rig, 1..=4).await;
    hold_lock(&rig).await;
    let mut terminal = Terminal::dlq(&rig.server, &["redrive", "--stream", "DLQ", "--limit", "2"]);
    terminal.shows("redrive 2 dead letters").await;
    terminal.types("yes");
    terminal.shows("waiting for another redrive").await;
    rig.client.delete_many("DLQ", &[1]).await;
    delete_lock(&rig).await;
    assert_eq!(terminal.ends().await, Some(0), "{}", terminal.text());
    assert_eq!(rig.dead_letters().await, [3, 4]);
}

#[tokio::test]
async fn ctrl_c_ends_a_redrive_at_its_question() {
    let rig = Rig::start().await;
    letters(&rig, 1..=1).await;
    let mut terminal = Terminal::dlq(&rig.server, &["redrive", "--stream", "DLQ"]);
    terminal.shows("[y/N]").await;
    terminal.signal(Signal::INT);
    assert_eq!(terminal.ends().await, None, "{}", terminal.text());
    assert_eq!(left(&rig).await, 1);
}
