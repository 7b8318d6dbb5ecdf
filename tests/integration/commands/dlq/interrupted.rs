//! A redrive through the pipeline that is interrupted or killed, and then run again.

use std::collections::BTreeSet;
use std::os::unix::process::ExitStatusExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_base::backoff::Rng;
use jetsink_harness::wait::pace;
use jetsink_harness::{DEADLINE, Endpoint, Jetsink, Rig, Settings};
use rustix::process::Signal;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Child;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::lock::{consumers, delete_lock, ended, reject_posts, signal};

const REDRIVE: &str = "dlq redrive --through-pipeline --yes";

fn start(rig: &Rig, settings: &Settings) -> Child {
    let file = rig.folder().join("redrive.toml");
    std::fs::write(&file, settings.text()).unwrap();
    Jetsink::line(REDRIVE).config(file).spawn()
}

/// Lets the endpoint accept everything. Returns a notification of its request with this number.
fn notify_at(endpoint: &Endpoint, number: usize) -> Arc<Notify> {
    let reached = Arc::new(Notify::new());
    let (notify, requests) = (Arc::clone(&reached), AtomicUsize::new(1));
    endpoint.answer(move |_| {
        if requests.fetch_add(1, Ordering::Relaxed) == number {
            notify.notify_one();
        }
        StatusCode::OK.into_response()
    });
    reached
}

async fn says_that_it_stops(redrive: &mut Child) -> String {
    let mut lines = BufReader::new(redrive.stderr.as_mut().unwrap()).lines();
    let line = timeout(DEADLINE, lines.next_line()).await.unwrap().unwrap();
    line.filter(|line| line.starts_with("stopping")).unwrap()
}

#[tokio::test]
async fn after_a_signal_nothing_arrives_twice_and_after_a_kill_only_the_last_requests() {
    const LETTERS: usize = 300;
    for seed in 0..9_u8 {
        let rng = &mut Rng::seeded(seed.into());
        let interrupt = [Signal::INT, Signal::TERM, Signal::KILL][usize::from(seed % 3)];
        let concurrency = [1, 8, 64][usize::from(seed / 3)];
        let (rig, endpoint) = (Rig::start().await, Endpoint::start());
        let mut settings = reject_posts(&rig, &endpoint, LETTERS).await;
        settings.set("sink.http.concurrency", i64::from(concurrency));
        let concurrency = usize::try_from(concurrency).unwrap();
        let reached = notify_at(&endpoint, 1 + usize::try_from(rng.below(200)).unwrap());
        // The last hundred requests take long enough for the signal to arrive first.
        endpoint.slow_down(Duration::from_millis(5 * concurrency as u64));
        let redrive = start(&rig, &settings);
        timeout(DEADLINE, reached.notified()).await.unwrap();
        signal(&redrive, interrupt);
        let output = ended(redrive).await;
        assert_eq!(
            output.status.signal(),
            Some(interrupt.as_raw()),
            "seed {seed}"
        );

        let allowed_repeats = if interrupt == Signal::KILL {
            delete_lock(&rig).await;
            concurrency + 16
        } else {
            let summary = format!("redriven {},", endpoint.accepted().len());
            assert!(
                output.stdout.starts_with(summary.as_bytes()),
                "seed {seed}: {output:?}"
            );
            assert_eq!(consumers(&rig).await, 0, "seed {seed}");
            0
        };
        endpoint.slow_down(Duration::ZERO);
        Jetsink::line(REDRIVE)
            .run_with(&settings)
            .await
            .assert_success();
        let accepted = endpoint.accepted();
        let distinct: BTreeSet<_> = accepted.iter().map(|request| &request.body).collect();
        assert_eq!(distinct.len(), LETTERS, "seed {seed}");
        let repeats = accepted.len() - LETTERS;
        assert!(repeats <= allowed_repeats, "seed {seed}: {repeats} repeats");
    }
}

#[tokio::test]
async fn a_signal_lets_no_queued_request_begin_and_awaits_the_one_in_flight() {
    let (rig, endpoint) = (Rig::start().await, Endpoint::start());
    let mut settings = reject_posts(&rig, &endpoint, 5).await;
    // All five requests are in one batch, and are sent one after another.
    settings
        .set("sink.http.url", endpoint.url() + "/{payload[0]}")
        .set("sink.http.batch", "lines")
        .set("delivery.order", "stream")
        .set("delivery.write_timeout", "3m");
    let held = endpoint.hold_next();
    let mut redrive = start(&rig, &settings);
    held.has_arrived().await;
    signal(&redrive, Signal::INT);
    let said = says_that_it_stops(&mut redrive).await;
    assert!(said.contains("up to 180s"), "{said}");
    held.release();
    let output = ended(redrive).await;
    assert_eq!(output.stdout, b"redriven 1, kept 4\n");
    let notes = String::from_utf8_lossy(&output.stderr);
    assert!(
        notes.contains("5: kept: the redrive was stopped"),
        "{notes}"
    );
    assert_eq!(endpoint.accepted().len(), 1);
    assert_eq!(rig.dead_letters().await, [2, 3, 4, 5]);
}

#[tokio::test]
async fn a_second_signal_ends_the_wait_unless_it_comes_with_the_first() {
    let (rig, endpoint) = (Rig::start().await, Endpoint::start());
    let settings = reject_posts(&rig, &endpoint, 1).await;
    let held = endpoint.hold_next();
    let mut redrive = start(&rig, &settings);
    held.has_arrived().await;
    signal(&redrive, Signal::TERM);
    says_that_it_stops(&mut redrive).await;
    // `timeout` sends its signal twice.
    signal(&redrive, Signal::TERM);
    pace(Duration::from_secs(1)).await;
    assert!(redrive.try_wait().unwrap().is_none());
    signal(&redrive, Signal::INT);
    let status = timeout(Duration::from_secs(20), redrive.wait()).await;
    assert_eq!(
        status.unwrap().unwrap().signal(),
        Some(Signal::TERM.as_raw())
    );
    assert_eq!(rig.dead_letters().await, [1]);
}

#[tokio::test]
async fn a_hangup_stops_the_redrive_unless_it_runs_under_nohup() {
    let cases: [(&[&str], _, &[u8]); 2] = [
        (
            &["env", "--default-signal=HUP"],
            Some(Signal::HUP.as_raw()),
            b"redriven 1,",
        ),
        (&["nohup"], None, b"redriven 3,"),
    ];
    for (launcher, ending_signal, summary) in cases {
        let (rig, endpoint) = (Rig::start().await, Endpoint::start());
        let mut settings = reject_posts(&rig, &endpoint, 3).await;
        settings.set("sink.http.concurrency", 1);
        let file = rig.folder().join("redrive.toml");
        std::fs::write(&file, settings.text()).unwrap();
        let held = endpoint.hold_next();
        let mut redrive = Jetsink::under(launcher)
            .args(REDRIVE.split(' '))
            .config(file)
            .spawn();
        held.has_arrived().await;
        signal(&redrive, Signal::HUP);
        if ending_signal.is_some() {
            says_that_it_stops(&mut redrive).await;
        }
        held.release();
        let output = ended(redrive).await;
        assert_eq!(output.status.signal(), ending_signal);
        assert!(output.stdout.starts_with(summary), "{output:?}");
        assert_eq!(
            endpoint.accepted().len() + rig.dead_letters().await.len(),
            3
        );
    }
}
