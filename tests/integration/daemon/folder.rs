//! A folder of pipelines in one daemon.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::response::IntoResponse as _;
use futures_util::StreamExt as _;
use jetsink_harness::{
    DEADLINE, Daemon, Endpoint, Rig, RigPlan, Settings, ensure, eventually, eventually_promptly,
    holds_until, sequences, small,
};
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use super::systemd::take;

/// A folder `pipelines` beside a `common.toml`, on a rig.
struct Folder<'a> {
    rig: &'a Rig,
    path: PathBuf,
}

impl<'a> Folder<'a> {
    fn new(rig: &'a Rig, logging: &str) -> Self {
        let mut common = rig.settings();
        common.unset("consumer").unset("sink");
        common.merge(&Settings::parse(logging));
        fs::write(rig.folder().join("common.toml"), common.text()).unwrap();
        let path = rig.folder().join("pipelines");
        fs::create_dir(&path).unwrap();
        Self { rig, path }
    }

    /// A pipeline from this stream into files.
    fn text(&self, durable: &str, stream: &str) -> String {
        let directory = self.sink(durable);
        format!(
            "extends = '../common.toml'\n\
             consumer = {{ stream = '{stream}', durable = '{durable}', expires = '1s' }}\n\
             sink.file.directory = '{}'\n",
            directory.display()
        )
    }

    fn file(&self, name: &str) -> PathBuf {
        self.path.join(format!("{name}.toml"))
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.file(name), text).unwrap();
    }

    fn add(&self, name: &str) {
        self.write(name, &self.text(name, "SRC"));
    }

    fn sink(&self, durable: &str) -> PathBuf {
        self.rig.folder().join("data").join(durable)
    }

    async fn has_stored(&self, durable: &str, expected: &[u64]) {
        eventually(&format!("{durable} stores {expected:?}"), async || {
            let stored = stored(&self.sink(durable));
            ensure(stored == expected, format!("{stored:?}"))
        })
        .await;
    }
}

fn stored(directory: &Path) -> Vec<u64> {
    if directory.exists() {
        sequences(directory)
    } else {
        Vec::new()
    }
}

/// Waits until `/readyz?verbose` has exactly these lines, each known by its beginning.
async fn shows(daemon: &mut Daemon, expected: &[&str]) -> String {
    eventually(&format!("/readyz shows {expected:?}"), async || {
        let body = daemon.readiness().await?.body;
        let mut pairs = body.lines().zip(expected);
        let fits = body.lines().count() == expected.len()
            && pairs.all(|(line, beginning)| line.starts_with(beginning));
        if fits { Ok(body) } else { Err(body) }
    })
    .await
}

#[tokio::test]
async fn a_pipeline_that_is_wrong_or_stopped_holds_no_other_up() {
    let rig = Rig::start().await;
    let folder = Folder::new(&rig, "logging = { format = 'json', filter = 'debug' }");
    // Kubernetes mounts each file as a link into a hidden folder.
    fs::create_dir(folder.path.join("..data")).unwrap();
    let mounted = folder.path.join("..data/good.toml");
    fs::write(mounted, folder.text("good", "SRC")).unwrap();
    symlink("..data/good.toml", folder.file("good")).unwrap();
    symlink("nobody@host.1", folder.file(".#good")).unwrap();
    fs::write(folder.path.join("good.toml~"), "no TOML").unwrap();
    folder.write("late", &folder.text("late", "LATE"));
    folder.write("typo", &(folder.text("typo", "SRC") + "polcy = 1\n"));
    let published = rig.client.publish_many("src.a", small(3)).await;

    let mut daemon = Daemon::start_folder(&folder.path, &[]);
    let lines = ["good: ready", "late: stopped: ", "typo: stopped: "];
    let body = shows(&mut daemon, &lines).await;
    assert!(body.contains("typo.toml:4: polcy: unknown key"), "{body}");
    assert!(body.contains("LATE"), "{body}");
    folder.has_stored("good", &published).await;
    for (path, code) in [
        ("/livez", 200),
        ("/readyz", 503),
        ("/readyz/typo", 503),
        ("/readyz/other", 404),
        ("/", 200),
        ("/pipelines/typo", 200),
    ] {
        assert_eq!(daemon.get(path).await.0, code, "{path}");
    }
    assert_eq!(daemon.get("/readyz/good").await, (200, "ready\n".into()));
    let status: Value = serde_json::from_str(&daemon.get("/status").await.1).unwrap();
    let verdict = "Not ready: 2 of 3 pipelines: late (stopped), typo (stopped).";
    assert_eq!(
        (&status["ready"], &status["verdict"]),
        (&json!(false), &json!(verdict))
    );
    assert_eq!(
        status["pipelines"]["late"]["reasons"][0]["reason"],
        "stopped"
    );
    let status: Value = serde_json::from_str(&daemon.get("/status/good").await.1).unwrap();
    assert_eq!(status["pipeline"]["durable"], "good");
    assert_metrics_are_labelled(&daemon).await;

    rig.client
        .create_stream(&json!({ "name": "LATE", "subjects": ["late.>"] }))
        .await;
    shows(
        &mut daemon,
        &["good: ready", "late: ready", "typo: stopped: "],
    )
    .await;
    folder.add("typo");
    daemon.signal(Signal::HUP);
    shows(&mut daemon, &["good: ready", "late: ready", "typo: ready"]).await;
    assert_eq!(daemon.get("/readyz").await.0, 200);
    folder.has_stored("typo", &published).await;
    assert_lines_are_named(&daemon.log());
    daemon.stop().await;
}

#[tokio::test]
async fn a_retried_pipeline_stays_stopped_until_it_meets_another_cause() {
    let mut rig = Rig::start().await;
    let folder = Folder::new(&rig, "");
    folder.add("good");
    folder.write("late", &folder.text("late", "LATE"));
    let mut daemon = Daemon::start_folder(&folder.path, &[]);
    shows(&mut daemon, &["good: ready", "late: stopped: "]).await;
    let reasons = async || {
        let status: Value = serde_json::from_str(&daemon.get("/status/late").await.1).unwrap();
        status["reasons"].clone()
    };
    let first = reasons().await;
    let stops = || daemon.log().matches("tries it again every").count();
    let wanted = stops().max(1) + 1;
    let has_retried = eventually("another try fails", async || {
        ensure(stops() >= wanted, daemon.log())
    });
    holds_until(has_retried, "the reason and its time stay", async || {
        let now = reasons().await;
        ensure(now == first, now.to_string())
    })
    .await;

    rig.server.kill();
    daemon.not_ready_because("late: disconnected").await;
    rig.server.restart().await;
    shows(&mut daemon, &["good: ready", "late: stopped: "]).await;
}

#[tokio::test]
async fn the_status_tells_a_shared_cause_once_and_different_causes_apart() {
    let mut rig = RigPlan::default().source("storage", "memory").start().await;
    let folder = Folder::new(&rig, "");
    folder.add("a");
    folder.add("b");
    for name in ["x", "y"] {
        folder.write(name, &(folder.text(name, "SRC") + "polcy = 1\n"));
    }
    let mut daemon = Daemon::start_folder(&folder.path, &[]);
    shows(
        &mut daemon,
        &["a: ready", "b: ready", "x: stopped", "y: stopped"],
    )
    .await;
    rig.server.kill();
    rig.server.restart().await;
    let text = eventually("one line names the missing stream", async || {
        let (code, text) = daemon.status(&[]).await;
        let is_shared = |line: &str| {
            line.starts_with("a, b: consumer_gone for ")
                && line.contains("stream SRC does not exist")
        };
        ensure(code == Some(1) && text.lines().any(is_shared), &text).map(|()| text)
    })
    .await;
    assert!(text.starts_with("Not ready: 4 of 4 pipelines: "), "{text}");
    assert!(
        text.contains("x.toml:4") && text.contains("y.toml:4"),
        "{text}"
    );
    let remedies: Vec<_> = text
        .lines()
        .filter(|line| line.starts_with("    -> "))
        .collect();
    assert_eq!(remedies.len(), 2, "{text}");
    assert!(
        remedies[0].contains("remove its file and send SIGHUP"),
        "{text}"
    );
}

async fn assert_metrics_are_labelled(daemon: &Daemon) {
    let metrics = daemon.metrics().await.unwrap();
    let stopped = ["reason=\"stopped\""];
    assert_eq!(metrics.sum("jetsink_not_ready", &stopped), 2.0);
    assert_eq!(metrics.sum("jetsink_ready", &["pipeline=\"good\""]), 1.0);
    let text = daemon.metrics_text().await.unwrap();
    assert_eq!(text.matches("# TYPE jetsink_ready ").count(), 1);
    let series = text.lines().filter(|line| line.starts_with("jetsink_"));
    let of_process = series.filter(|line| !line.contains("pipeline=\""));
    let of_process = of_process.map(|line| line.split([' ', '{']).next().unwrap());
    assert_eq!(
        of_process.collect::<Vec<_>>(),
        [
            "jetsink_build_info",
            "jetsink_log_lines_left_out_total",
            "jetsink_spans_left_out_total"
        ]
    );
    assert_eq!(text.matches("\nprocess_open_fds ").count(), 1);
}

/// Only the process itself logs without a name: the NATS client and the sinks do not.
fn assert_lines_are_named(log: &str) {
    let whole_lines = log
        .split_inclusive('\n')
        .filter(|line| line.ends_with('\n'));
    let lines = whole_lines.map(|line| serde_json::from_str::<Value>(line).unwrap());
    let (named, unnamed): (Vec<_>, Vec<_>) = lines.partition(|line| line["pipeline"].is_string());
    let targets = |lines: &[Value]| -> BTreeSet<String> {
        let targets = lines.iter().map(|line| line["target"].as_str().unwrap());
        targets.map(str::to_owned).collect()
    };
    let of_process = ["jetsink_daemon", "jetsink_admin::listener"];
    assert_eq!(targets(&unnamed), of_process.map(String::from).into());
    let named = targets(&named);
    assert!(named.contains("async_nats"), "{named:?}");
}

#[tokio::test]
async fn sighup_follows_each_file_and_keeps_a_pipeline_whose_file_turns_wrong() {
    let rig = Rig::start().await;
    let folder = Folder::new(&rig, "logging.filter = 'warn'");
    for name in ["broken", "changed", "old", "removed"] {
        folder.add(name);
    }
    let mut daemon = Daemon::start_folder(&folder.path, &[]);
    daemon.ready().await;

    folder.write("broken", "[consumer");
    let skips_all = "transform.rules = [{ subject = '>', keep = 'subject == \"none\"' }]\n";
    folder.write("changed", &(folder.text("changed", "SRC") + skips_all));
    fs::rename(folder.file("old"), folder.file("renamed")).unwrap();
    fs::remove_file(folder.file("removed")).unwrap();
    folder.add("new");
    // The running pipeline has this durable, although its file does not say so any more.
    folder.write("thief", &folder.text("broken", "SRC"));
    daemon.signal(Signal::HUP);
    let lines = [
        "broken: ready",
        "broken: warning reload_failed: ",
        "changed: ready",
        "new: ready",
        "renamed: ready",
        "thief: stopped: ",
    ];
    let body = shows(&mut daemon, &lines).await;
    assert!(
        body.contains("the pipeline broken uses the durable"),
        "{body}"
    );
    eventually("the transform is in use", async || {
        let labels = ["pipeline=\"changed\"", "outcome=\"succeeded\""];
        let reloads = daemon
            .metrics()
            .await?
            .sum("jetsink_reloads_total", &labels);
        ensure(reloads == 1.0, reloads.to_string())
    })
    .await;
    let metrics = daemon.metrics().await.unwrap();
    let labels = ["pipeline=\"broken\"", "warning=\"reload_failed\""];
    assert_eq!(metrics.sum("jetsink_warning", &labels), 1.0);
    daemon.logs("pipeline=broken SIGHUP: the new conf").await;

    let published = rig.client.publish_many("src.a", small(2)).await;
    for durable in ["broken", "new", "old"] {
        folder.has_stored(durable, &published).await;
    }
    rig.settled("SRC", "changed").await;
    assert_eq!(stored(&folder.sink("changed")), [0; 0]);
    let removed = rig.client.consumer_info("SRC", "removed").await;
    assert_eq!(removed["num_pending"], 2);

    folder.add("broken");
    daemon.signal(Signal::HUP);
    daemon.logs("the pipeline thief uses the durable").await;
    shows(&mut daemon, &lines).await;
    folder.write("thief", "no TOML");
    daemon.signal(Signal::HUP);
    let lines = lines.into_iter().filter(|line| !line.contains("warning"));
    shows(&mut daemon, &lines.collect::<Vec<_>>()).await;
    daemon.signal(Signal::TERM);
    assert_eq!(daemon.exit_code().await, Some(78));
}

#[tokio::test]
async fn a_changed_file_restarts_only_its_pipeline_and_cannot_take_from_another() {
    let rig = Rig::start().await;
    let folder = Folder::new(&rig, "");
    folder.add("a");
    folder.add("b");
    let mut daemon = Daemon::start_folder(&folder.path, &[]);
    daemon.ready().await;

    folder.write("a", &folder.text("b", "SRC"));
    folder.write("b", "no TOML");
    daemon.signal(Signal::HUP);
    daemon.logs("the pipeline b uses the durable").await;

    folder.write("a", &folder.text("a", "MISSING"));
    folder.add("b");
    daemon.signal(Signal::HUP);
    daemon.logs("cannot start with the new settings").await;
    let mut published = rig.client.publish_many("src.a", small(2)).await;
    folder.has_stored("a", &published).await;

    folder.write("a", &folder.text("c", "SRC"));
    daemon.signal(Signal::HUP);
    folder.has_stored("c", &published).await;
    shows(&mut daemon, &["a: ready", "b: ready"]).await;
    published.extend(rig.client.publish_many("src.a", small(1)).await);
    folder.has_stored("b", &published).await;
    folder.has_stored("c", &published).await;
    assert_eq!(stored(&folder.sink("a")), [1, 2]);
    let log = daemon.log();
    assert_eq!(
        log.matches("pipeline=b jetsink has bound").count(),
        1,
        "{log}"
    );
    daemon.stop().await;
}

#[tokio::test]
async fn the_daemon_ends_with_its_last_pipeline_or_after_a_panic() {
    let rig = RigPlan::redelivering().start().await;
    let folder = Folder::new(&rig, "");
    folder.write("a", &folder.text("a", "MISSING"));
    let mut daemon = Daemon::start_folder(&folder.path, &[]);
    assert_eq!(daemon.exit_code().await, Some(69));
    folder.write("b", "no TOML");
    let mut daemon = Daemon::start_folder(&folder.path, &[]);
    assert_eq!(daemon.exit_code().await, Some(78));

    folder.add("a");
    folder.add("b");
    let panics = [("JETSINK_FAILPOINT", "runner.before_ack:panic")];
    let mut daemon = Daemon::start_folder(&folder.path, &panics);
    daemon.ready().await;
    rig.client.publish_many("src.a", small(1)).await;
    assert_eq!(daemon.exit_code().await, Some(70));
    let log = daemon.log();
    assert_eq!(log.matches("has stopped normally").count(), 1, "{log}");
}

#[tokio::test]
async fn a_pipeline_that_hangs_blocks_neither_the_others_nor_the_stop() {
    let rig = RigPlan::redelivering().start().await;
    let folder = Folder::new(&rig, "delivery.shutdown_timeout = '3s'");
    folder.add("a");
    folder.add("b");
    let socket_path = rig.folder().join("notify");
    let socket = UnixDatagram::bind(&socket_path).unwrap();
    socket.set_nonblocking(true).unwrap();
    let environment = [
        ("JETSINK_FAILPOINT", "runner.tick:hang"),
        ("NOTIFY_SOCKET", socket_path.to_str().unwrap()),
    ];
    let published = rig.client.publish_many("src.a", small(3)).await;
    let mut daemon = Daemon::start_folder(&folder.path, &environment);
    let mut told = Vec::new();
    eventually_promptly("one stores, and systemd gets READY=1", async || {
        take(&socket, &mut told);
        let sinks = ["a", "b"].map(|durable| stored(&folder.sink(durable)));
        let is_ready = told.iter().any(|text| text.contains("READY=1"));
        let has_one_stored = sinks.contains(&published) && sinks.contains(&Vec::new());
        ensure(is_ready && has_one_stored, format!("{sinks:?} {told:?}"))
    })
    .await;
    daemon.signal(Signal::TERM);
    assert_eq!(daemon.exit_code().await, Some(1));
    take(&socket, &mut told);
    assert!(told.concat().contains("STOPPING=1"), "{told:?}");
    assert!(daemon.log().contains("the pipeline does not stop"));
}

/// Leaves so many deliveries of a durable unsettled.
async fn pull_and_drop(rig: &Rig, durable: &str, count: usize) {
    let client = rig.client.core();
    let inbox = client.new_inbox();
    let deliveries = client.subscribe(inbox.clone()).await.unwrap();
    let pull = format!("$JS.API.CONSUMER.MSG.NEXT.SRC.{durable}");
    let sent = client.publish_with_reply(pull, inbox, count.to_string().into());
    sent.await.unwrap();
    let delivered = timeout(DEADLINE, deliveries.take(count).count()).await;
    assert_eq!(delivered, Ok(count));
}

#[tokio::test]
async fn a_hung_pipeline_on_probation_does_not_stall_its_neighbour() {
    const MESSAGES: usize = 100;
    let plan = RigPlan::redelivering();
    let rig = plan.clone().start().await;
    rig.client.publish_many("src.a", small(MESSAGES)).await;
    let hung = Endpoint::start();
    hung.slow_down(Duration::from_secs(3_600));
    let healthy = Endpoint::start();
    let folder = Folder::new(&rig, "");
    for (name, endpoint) in [("hung", &hung), ("healthy", &healthy)] {
        let mut durable = plan.durable.clone();
        durable["durable_name"] = name.into();
        rig.client.create_consumer("SRC", &durable).await;
        let text = format!(
            "extends = '../common.toml'\n\
             consumer = {{ stream = 'SRC', durable = '{name}' }}\n\
             delivery = {{ batch_size = 50, crash_limit = 10, write_timeout = '10m' }}\n\
             sink = {{ type = 'http', http.url = '{}', http.batch = 'ndjson' }}\n",
            endpoint.url()
        );
        folder.write(name, &text);
    }
    // As two crashes leave them.
    for name in ["hung", "healthy", "hung", "healthy"] {
        pull_and_drop(&rig, name, MESSAGES).await;
    }

    let mut daemon = Daemon::start_folder(&folder.path, &[]);
    rig.settled("SRC", "healthy").await;
    eventually("both pipelines have begun their probation", async || {
        let log = daemon.log();
        ensure(log.matches("one message at a time").count() == 2, log)
    })
    .await;
    let requests = healthy.accepted().len();
    assert!(requests <= MESSAGES / 4, "{requests} requests");
    daemon.kill();
}

mod timing {
    use super::*;

    /// The turn passes on if a response takes longer than half a second, so the machine must be idle.
    #[tokio::test]
    async fn pipelines_on_probation_never_have_messages_in_flight_together() {
        const WRITE: Duration = Duration::from_millis(200);
        let plan = RigPlan::redelivering();
        let rig = plan.clone().start().await;
        let endpoint = Endpoint::start();
        endpoint.slow_down(WRITE);
        let writes = Arc::new(Mutex::new(Vec::new()));
        endpoint.answer({
            let writes = Arc::clone(&writes);
            move |request| {
                if !request.body.is_empty() {
                    writes.lock().unwrap().push(Instant::now());
                }
                ().into_response()
            }
        });
        rig.client.publish_many("src.a", small(3)).await;
        let folder = Folder::new(&rig, "");
        for name in ["a", "b"] {
            let mut durable = plan.durable.clone();
            durable["durable_name"] = name.into();
            rig.client.create_consumer("SRC", &durable).await;
            // Unsettled deliveries, as a crash leaves them. A crash limit of 3 makes one enough.
            pull_and_drop(&rig, name, 3).await;
            let text = format!(
                "extends = '../common.toml'\n\
                 consumer = {{ stream = 'SRC', durable = '{name}', expires = '1s' }}\n\
                 delivery = {{ batch_size = 10, crash_limit = 3 }}\n\
                 sink = {{ type = 'http', http.url = '{}' }}\n",
                endpoint.url()
            );
            folder.write(name, &text);
        }

        let daemon = Daemon::start_folder(&folder.path, &[]);
        for name in ["a", "b"] {
            rig.settled("SRC", name).await;
        }
        assert_eq!(daemon.log().matches("one message at a time").count(), 2);
        assert_eq!(rig.dead_letters().await, [0; 0]);
        let writes = writes.lock().unwrap().clone();
        assert_eq!(writes.len(), 6);
        let gaps: Vec<_> = writes.windows(2).map(|pair| pair[1] - pair[0]).collect();
        assert!(gaps.iter().all(|gap| *gap >= WRITE), "{gaps:?}");
        daemon.stop().await;
    }
}
