//! Redrives that overlap, and the lock that keeps them apart.

use std::collections::BTreeMap;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Output;

use futures_util::future::join_all;
use jetsink_harness::{
    DEADLINE, Endpoint, Jetsink, Rig, RigPlan, ServerKind, Settings, dlq, ensure, eventually,
    jetsink, on_both, start_dlq,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Child;
use tokio::time::timeout;

use super::console::fixture::{Console, count, store_letters};

const LOCK: &str = "DLQ.jetsink_redrive_lock";
const WAITING: &str = "waiting for another redrive";
const REDRIVE: [&str; 4] = ["redrive", "--stream", "DLQ", "--yes"];
/// The most messages that a redrive writes before it deletes their letters.
const BATCH: usize = 200;

/// Takes the lock as a redrive would, but for longer than any test.
pub(super) async fn hold_lock(rig: &Rig) {
    let config = json!({ "durable_name": "jetsink_redrive_lock", "ack_policy": "none" });
    rig.client.create_consumer("DLQ", &config).await;
}

pub(super) async fn delete_lock(rig: &Rig) {
    let operation = format!("CONSUMER.DELETE.{LOCK}");
    rig.client.api(&operation, &Value::Null).await;
}

pub(super) async fn consumers(rig: &Rig) -> Value {
    rig.client.stream_info("DLQ").await["state"]["consumer_count"].take()
}

/// Returns the line in which the redrive says so.
async fn says_that_it_waits(redrive: &mut Child) -> String {
    let mut lines = BufReader::new(redrive.stderr.as_mut().unwrap()).lines();
    let line = timeout(DEADLINE, lines.next_line()).await.unwrap().unwrap();
    assert!(
        line.as_ref().is_some_and(|line| line.contains(WAITING)),
        "{line:?}"
    );
    line.unwrap()
}

pub(super) async fn ended(redrive: Child) -> Output {
    let output = timeout(DEADLINE, redrive.wait_with_output()).await;
    output.expect("the redrive does not end").unwrap()
}

pub(super) fn signal(redrive: &Child, signal: Signal) {
    let id = Pid::from_raw(redrive.id().unwrap().try_into().unwrap()).unwrap();
    kill_process(id, signal).unwrap();
}

/// Starts a redrive of 1,000 letters that cannot end before the test does, and awaits a copy.
async fn slow_redrive(rig: &Rig) -> Child {
    store_letters(rig, 1..=1000).await;
    let redrive = start_dlq(&rig.server, &[&REDRIVE[..], &["--rate", "4"]].concat());
    rig.client.has_stored("SRC", 1).await;
    redrive
}

/// Rejects this many messages of a pipeline that posts to the endpoint.
pub(super) async fn reject_posts(rig: &Rig, endpoint: &Endpoint, letters: usize) -> Settings {
    let mut settings = rig.settings();
    settings
        .unset("sink")
        .unset("delivery.batch_size")
        .set("sink.type", "http")
        .set("sink.http.url", endpoint.url());
    let bodies: Vec<_> = (0..letters).map(|id| format!("[{id}]")).collect();
    let bodies: Vec<_> = bodies.iter().map(String::as_str).collect();
    rig.reject(&settings, &bodies).await;
    settings
}

#[tokio::test]
async fn five_redrives_send_each_letter_once_although_one_is_killed() {
    let letters = 3 * BATCH;
    let run = async |kind| {
        let (rig, endpoint) = (RigPlan::default().on(kind).start().await, Endpoint::start());
        let mut settings = reject_posts(&rig, &endpoint, letters).await;
        let start = |name: &str, settings: &Settings| {
            let file = rig.folder().join(format!("{name}.toml"));
            std::fs::write(&file, settings.text()).unwrap();
            let redrive = Jetsink::line("dlq redrive --through-pipeline --yes");
            redrive.config(file).spawn()
        };
        // At this rate, the first redrive cannot end before it is killed.
        let mut slow = settings.clone();
        slow.set("delivery.rate_limit", 2);
        let mut killed = start("killed", &slow);
        eventually("the first redrive sends", async || {
            ensure(!endpoint.accepted().is_empty(), "nothing")
        })
        .await;
        settings.set("sink.http.headers.X-Run", "later");
        let mut others = ["a", "b", "c", "d"].map(|name| start(name, &settings));
        for other in &mut others {
            says_that_it_waits(other).await;
        }
        killed.kill().await.unwrap();

        for output in join_all(others.map(ended)).await {
            assert!(output.status.success(), "{output:?}");
        }
        let mut sent_later = BTreeMap::new();
        for request in endpoint.accepted() {
            let is_later = request.headers.contains_key("X-Run");
            *sent_later.entry(request.body).or_insert(0) += usize::from(is_later);
        }
        assert_eq!(sent_later.len(), letters);
        assert!(sent_later.values().all(|times| *times <= 1));
        assert!(endpoint.accepted().len() <= letters + BATCH);
        assert_eq!(count(&rig, "DLQ").await, 0);
        assert_eq!(consumers(&rig).await, 0);
    };
    tokio::join!(run(ServerKind::New), run(ServerKind::Old));
}

#[tokio::test]
async fn a_waiting_redrive_names_the_holder_and_no_lock_runs_beside_it() {
    on_both(async |kind| {
        let rig = RigPlan::default().on(kind).start().await;
        store_letters(&rig, 1..=1000).await;
        let flags = ["--rate", "1", "--subject", ">", "--sequence", "..999"];
        let holder = start_dlq(&rig.server, &[&REDRIVE[..], &flags].concat());
        rig.client.has_stored("SRC", 1).await;
        let mut waiting = start_dlq(&rig.server, &[&REDRIVE[..], &["1000"]].concat());
        let said = says_that_it_waits(&mut waiting).await;
        let process = format!("process {} on host ", holder.id().unwrap());
        for part in [&process, ", since 20", "with --subject '>'", "--no-lock"] {
            assert!(said.contains(part), "{said}");
        }

        let ran = dlq(
            &rig.server,
            &[&REDRIVE[..], &["1000", "--no-lock"]].concat(),
        )
        .await;
        assert!(ran.assert_success().err.contains("can send them twice"));
        assert!(!rig.dead_letters().await.contains(&1000));
        assert_eq!(consumers(&rig).await, 1);
    })
    .await;
}

#[tokio::test]
async fn a_redrive_that_has_waited_sends_the_named_letters_that_remain() {
    let rig = Rig::start().await;
    store_letters(&rig, 1..=3).await;
    hold_lock(&rig).await;
    let dry_run = dlq(&rig.server, &[&REDRIVE[..], &["--dry-run"]].concat()).await;
    assert!(!dry_run.assert_success().err.contains(WAITING));

    let mut redrive = start_dlq(&rig.server, &[&REDRIVE[..], &["1", "2"]].concat());
    says_that_it_waits(&mut redrive).await;
    rig.client.delete_many("DLQ", &[1]).await;
    delete_lock(&rig).await;
    let output = ended(redrive).await;
    assert!(output.status.success(), "{output:?}");
    assert_eq!(count(&rig, "SRC").await, 1);
    assert_eq!(rig.dead_letters().await, [3]);
}

#[tokio::test]
async fn the_console_waits_for_the_lock_after_the_confirmation_and_can_stop_waiting() {
    let rig = Rig::start().await;
    store_letters(&rig, 1..=3).await;
    hold_lock(&rig).await;
    let console = Console::start(&rig, &["--stream", "DLQ"]).await;
    let confirm = async || {
        let id = console
            .preview("action=redrive&all=1", "Redrive 3 dead letters?")
            .await;
        console.post("confirm", &id).await;
        console.shows(&format!("job?{id}"), WAITING).await;
        id
    };
    let id = confirm().await;
    console.post("stop", &id).await;
    console
        .shows(&format!("job?{id}"), "nothing was sent")
        .await;

    let id = confirm().await;
    rig.client.delete_many("DLQ", &[1]).await;
    store_letters(&rig, 4..=4).await;
    delete_lock(&rig).await;
    console
        .shows(&format!("job?{id}"), "<b>2</b> redriven")
        .await;
    assert_eq!(rig.dead_letters().await, [4]);
    assert_eq!(consumers(&rig).await, 0);
}

#[tokio::test]
async fn a_redrive_that_has_lost_its_lock_stops_and_leaves_the_next_lock_alone() {
    on_both(async |kind| {
        let rig = RigPlan::default().on(kind).start().await;
        let redrive = slow_redrive(&rig).await;
        delete_lock(&rig).await;
        hold_lock(&rig).await;
        let output = ended(redrive).await;
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(1) && said.contains("lost its lock"),
            "{said}"
        );
        assert_eq!(count(&rig, "SRC").await + count(&rig, "DLQ").await, 1000);
        assert_eq!(consumers(&rig).await, 1);
    })
    .await;
}

#[tokio::test]
async fn an_interrupted_redrive_finishes_its_writes_and_releases_its_lock() {
    for interrupt in [Signal::INT, Signal::TERM] {
        let rig = Rig::start().await;
        let redrive = slow_redrive(&rig).await;
        signal(&redrive, interrupt);
        assert_eq!(
            ended(redrive).await.status.signal(),
            Some(interrupt.as_raw())
        );
        assert_eq!(count(&rig, "SRC").await + count(&rig, "DLQ").await, 1000);
        for _ in 0..2 {
            let next = dlq(&rig.server, &[&REDRIVE[..], &["--limit", "1"]].concat()).await;
            assert_eq!(next.assert_success().err, "");
        }
    }
}

#[tokio::test]
async fn the_lock_is_not_taken_for_a_reader_of_the_stream() {
    let rig = Rig::start().await;
    hold_lock(&rig).await;
    let reader = json!({ "durable_name": "alerts", "ack_policy": "explicit", "max_deliver": 3 });
    rig.client.create_consumer("DLQ", &reader).await;
    let init = Jetsink::line("init --watch * --server").arg(rig.server.url());
    let said = init
        .dir(rig.folder())
        .run()
        .await
        .assert_success()
        .combined();
    assert!(
        said.contains("alerts") && !said.contains("jetsink_redrive_lock"),
        "{said}"
    );
}

#[tokio::test]
async fn a_stream_that_a_consumer_could_harm_is_redriven_without_a_lock() {
    for (field, value) in [
        ("retention", json!("workqueue")),
        ("retention", json!("interest")),
        ("max_consumers", json!(2)),
    ] {
        let rig = RigPlan::default().dead_letters(field, value).start().await;
        let reader = json!({ "durable_name": "alerts", "ack_policy": "explicit" });
        rig.client.create_consumer("DLQ", &reader).await;
        store_letters(&rig, 1..=3).await;
        let ran = dlq(&rig.server, &[&REDRIVE[..], &["1", "2"]].concat()).await;
        assert!(ran.assert_success().err.contains("has no lock"));
        assert_eq!(count(&rig, "SRC").await, 2);
        assert_eq!(rig.dead_letters().await, [3]);
    }
}

#[tokio::test]
async fn a_user_who_lacks_a_permission_of_the_lock_redrives_only_with_no_lock() {
    for verb in ["INFO", "CREATE", "MSG.NEXT"] {
        let plan = RigPlan::default().server(&format!(
            "authorization {{ users: [ {{ user: admin, password: admin }}, {{ user: sender, password: secret, \
             permissions: {{ publish: {{ deny: \"$JS.API.CONSUMER.{verb}.{LOCK}\" }} }} }} ] }}"
        ));
        let login = Some(("admin", "admin"));
        let rig = RigPlan { login, ..plan }.start().await;
        store_letters(&rig, 1..=3).await;
        let redrive = [&REDRIVE[..], &["--user", "sender"]].concat();
        let denied = dlq(&rig.server, &redrive).await;
        assert!(
            denied.code == Some(1) && denied.err.contains("--no-lock"),
            "{denied:?}"
        );
        assert_eq!(count(&rig, "SRC").await, 0);
        let ran = dlq(&rig.server, &[&redrive[..], &["--no-lock"]].concat()).await;
        assert!(ran.assert_success().err.contains("has no lock"), "{verb}");
        assert_eq!(count(&rig, "SRC").await, 3);
        assert_eq!(consumers(&rig).await, 0);
    }
}

#[tokio::test]
async fn a_redrive_without_a_lock_stops_when_somebody_else_takes_a_letter() {
    let plan = RigPlan::default().dead_letters("max_consumers", 1);
    let (rig, endpoint) = (plan.start().await, Endpoint::start());
    let settings = reject_posts(&rig, &endpoint, 2 * BATCH).await;
    let held = endpoint.hold_next();
    let other = async {
        held.has_arrived().await;
        rig.client.delete_many("DLQ", &[1]).await;
        held.release();
    };
    let words = ["dlq", "redrive", "--through-pipeline", "--yes"];
    let (ran, ()) = tokio::join!(jetsink(&settings, &words), other);
    assert!(
        ran.code == Some(1) && ran.err.contains("has taken dead letter 1"),
        "{ran:?}"
    );
    let sent = endpoint.accepted().len();
    assert!(sent <= BATCH, "{sent}");
    assert_eq!(rig.dead_letters().await.len(), 2 * BATCH - sent);
}
