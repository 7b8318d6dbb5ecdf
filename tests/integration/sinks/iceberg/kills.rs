//! Three daemons share a durable and a table, while they are killed and frozen and their commits
//! go wrong.

use std::path::Path;
use std::process::Stdio;

use axum::http::StatusCode;
use jetsink_harness::servers::IcebergCatalog;
use jetsink_harness::{DEADLINE, Daemon, eventually_promptly, tool};
use rustix::process::Signal;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

use super::gateway::{CommitFault, Gateway};
use super::{Expected, Pipeline};

const MESSAGES_PER_ROUND: usize = 100;
const FAULTS: [CommitFault; 5] = [
    CommitFault::LoseResponse,
    CommitFault::ArriveBeforeNext,
    CommitFault::Repeat,
    CommitFault::ArriveAfterNext,
    CommitFault::Refuse(StatusCode::GATEWAY_TIMEOUT),
];

/// `JETSINK_KILLS` sets how often a daemon is killed. With `JETSINK_SPARK`, Spark compacts the
/// table and expires its snapshots meanwhile.
pub(super) async fn three_daemons_store_each_message_once(catalog: &IcebergCatalog) -> Expected {
    let kills = std::env::var("JETSINK_KILLS").map_or(3, |kills| kills.parse::<usize>().unwrap());
    let gateway = Gateway::start(catalog).await;
    let mut pipeline = Pipeline::new(catalog, "shop.kills").await;
    gateway.serve(&mut pipeline);
    // A message can be in flight at each kill, and must not be taken for their cause.
    pipeline.settings.set("delivery.crash_limit", 1000);
    let mut daemons = [(); 3].map(|()| Daemon::start(&pipeline.settings, &[]));
    pipeline.deliver().await;
    let spark = match std::env::var_os("JETSINK_SPARK") {
        Some(_) => Some(Spark::start(catalog, pipeline.table).await),
        None => None,
    };

    for round in 0..kills {
        let victim = round % daemons.len();
        let fault = |offset: usize| FAULTS[(round + offset) % FAULTS.len()];
        gateway.inject(&[fault(0), CommitFault::None, CommitFault::None, fault(2)]);
        commit_goes_wrong(&pipeline, &gateway).await;
        daemons[victim].kill();
        daemons[victim] = Daemon::start(&pipeline.settings, &[]);
        if round % 3 == 1 {
            // The others get the messages of the frozen daemon, which later tries to commit them.
            let frozen = &daemons[(victim + 1) % daemons.len()];
            frozen.signal(Signal::STOP);
            pipeline.rig.drained().await;
            frozen.signal(Signal::CONT);
        }
    }
    pipeline.rig.drained().await;
    for daemon in daemons {
        daemon.stop().await;
    }

    let seen_by_spark = match spark {
        Some(spark) => Some(spark.finish().await),
        None => None,
    };
    let expected = pipeline.audited().await;
    println!(
        "{kills} kills, {} messages, Spark: {seen_by_spark:?}",
        expected.messages
    );
    if let Some(seen) = seen_by_spark {
        assert_eq!(seen["rows"], expected.messages);
        assert_eq!(seen["messages"], expected.messages);
        for procedure in ["rewrite_data_files", "expire_snapshots"] {
            assert!(seen[procedure].as_u64() > Some(1), "{seen}");
        }
    }
    expected
}

/// Keeps the daemons busy, and returns while the commit with the last fault is under way.
async fn commit_goes_wrong(pipeline: &Pipeline, gateway: &Gateway) {
    pipeline.publish(MESSAGES_PER_ROUND).await;
    eventually_promptly("the daemons commit", async || {
        if gateway.faults_left() == 0 {
            return Ok(());
        }
        let durable = pipeline.rig.client.consumer_info("SRC", "w").await;
        if durable["num_pending"] == 0 && durable["num_ack_pending"] == 0 {
            pipeline.publish(MESSAGES_PER_ROUND).await;
        }
        Err(durable.to_string())
    })
    .await;
}

/// scripts/iceberg_upkeep.py.
struct Spark {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Spark {
    async fn start(catalog: &IcebergCatalog, table: &str) -> Self {
        let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/harness/servers");
        let mut child = Command::new(tool("spark"))
            .arg(scripts.join("iceberg_upkeep.py"))
            .arg(catalog.url())
            .arg(table)
            .current_dir(catalog.folder_of(table))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let output = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut spark = Self { child, output };
        assert_eq!(spark.next_line().await, "ready");
        spark
    }

    async fn finish(mut self) -> Value {
        drop(self.child.stdin.take());
        let report = self.next_line().await;
        timeout(DEADLINE, self.child.wait()).await.unwrap().unwrap();
        serde_json::from_str(&report).unwrap()
    }

    async fn next_line(&mut self) -> String {
        let line = timeout(DEADLINE, self.output.next_line()).await;
        line.unwrap().unwrap().expect("Spark has ended")
    }
}
