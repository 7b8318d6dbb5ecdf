//! Three daemons share twelve partitions of a replicated stream, while daemons and servers are
//! killed. Every key keeps its order, each fail-over ends in time, and the partitions return home.
//!
//! `JETSINK_KILLS` sets the number of kills, and `JETSINK_PARTITION_MESSAGES` that of the messages.
//! A fail-over may take `JETSINK_MARGIN_SECONDS` longer than the timeouts. The default allows for
//! other tests on the same cores.

mod keys;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use jetsink_harness::wait::eventually_every;
use jetsink_harness::{
    Client, Cluster, Daemon, Endpoint, Settings, ensure, eventually, number_from_env,
};
use serde_json::{Value, json};
use tokio::time::Instant;

use self::keys::{Arrivals, PARTITIONS, Publisher, WAVE};

const DAEMONS: usize = 3;
const PRIORITY_TIMEOUT: Duration = Duration::from_secs(4);
/// Longer than the timeout of the pin, so that its next owner must wait for unsettled messages.
const ACK_WAIT: Duration = Duration::from_secs(10);
/// With fewer, the messages of a key would be too far apart for a fail-over to mix them up.
const MESSAGES_PER_KEY: usize = 200;
/// About how long a kill and the return from it take. It spreads the messages over the kills.
const ROUND: Duration = Duration::from_secs(18);
const POLL: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug)]
enum Kill {
    /// It stays down until the others have taken over.
    Daemon(usize),
    /// It is started again at once, as by a service manager.
    DaemonBriefly(usize),
    Server(usize),
}

impl Kill {
    const fn of_round(round: usize) -> Self {
        let victim = round % DAEMONS;
        match round % 4 {
            0 => Self::Daemon(victim),
            2 => Self::DaemonBriefly(victim),
            _ => Self::Server(victim),
        }
    }
}

struct Setup {
    daemons: Vec<Daemon>,
    settings: Settings,
    cluster: Cluster,
    client: Client,
    arrivals: Arc<Mutex<Arrivals>>,
    _endpoint: Endpoint,
}

impl Setup {
    async fn start(keys: usize) -> Self {
        let (cluster, client) = Cluster::start().await;
        let transform = json!({
            "src": "src.*",
            "dest": format!("{{{{partition({PARTITIONS},1)}}}}.src.{{{{wildcard(1)}}}}"),
        });
        let streams = [
            json!({ "name": "SRC", "subjects": ["src.*"], "num_replicas": 3, "subject_transform": transform }),
            json!({ "name": "DLQ", "subjects": ["dlq.>"], "num_replicas": 3 }),
        ];
        for stream in &streams {
            client.create_stream(stream).await;
            client
                .all_replicas_current(stream["name"].as_str().unwrap())
                .await;
        }
        let endpoint = Endpoint::start();
        // So that a kill finds messages in flight.
        endpoint.slow_down(Duration::from_millis(20));
        let settings = settings(cluster.urls(), &endpoint);
        let mut daemons: Vec<_> = (0..DAEMONS)
            .map(|number| start(&settings, number))
            .collect();
        for daemon in &mut daemons {
            daemon.ready().await;
        }
        Self {
            daemons,
            settings,
            cluster,
            client,
            arrivals: Arrivals::record_at(&endpoint, keys),
            _endpoint: endpoint,
        }
    }

    /// Returns how long the fail-over took.
    async fn survive(&mut self, kill: Kill, publisher: &Publisher) -> Duration {
        match kill {
            Kill::Daemon(number) => self.daemons[number].kill(),
            Kill::DaemonBriefly(number) => {
                self.daemons[number].kill();
                self.daemons[number] = start(&self.settings, number);
            }
            Kill::Server(number) => self.cluster.nodes[number].kill(),
        }
        let took = self.all_partitions_move(publisher).await;
        match kill {
            Kill::Daemon(number) => self.daemons[number] = start(&self.settings, number),
            Kill::DaemonBriefly(_) => {}
            Kill::Server(number) => {
                self.cluster.nodes[number].restart().await;
                self.client.all_replicas_current("SRC").await;
            }
        }
        self.all_partitions_are_home().await;
        took
    }

    /// Waits until the stream has a leader, and then until the endpoint has a message of each
    /// partition that was published after this call. Returns the time of the second wait.
    async fn all_partitions_move(&self, publisher: &Publisher) -> Duration {
        let first = publisher.first_unsent();
        eventually("the stream confirms messages", async || {
            let has_moved = publisher.first_unsent() > first;
            ensure(has_moved, format!("none after {first}"))
        })
        .await;
        let began = Instant::now();
        eventually("every partition has a new message", async || {
            let newest = self.arrivals.lock().unwrap().newest;
            let has_all = newest.iter().all(|newest| *newest >= first);
            ensure(has_all, format!("{newest:?} < {first}"))
        })
        .await;
        began.elapsed()
    }

    async fn all_partitions_are_home(&mut self) {
        for daemon in &mut self.daemons {
            daemon.ready().await;
        }
        eventually_every(POLL, "every partition is at home", async || {
            for (number, daemon) in self.daemons.iter().enumerate() {
                let status: Value = serde_json::from_str(&daemon.get("/status").await.1).unwrap();
                for partition in 0..PARTITIONS {
                    let found = &status["partitions"][partition.to_string()];
                    let is_home = partition % DAEMONS == number;
                    let role = if is_home { "home" } else { "standby" };
                    if found["role"] != role || found["pinned"] != is_home {
                        return Err(format!("daemon {number}, partition {partition}: {found}"));
                    }
                }
            }
            Ok(())
        })
        .await;
    }

    fn logs(&self) -> String {
        let logs = self.daemons.iter().map(Daemon::log);
        logs.collect::<Vec<_>>().join("\n--- the next daemon\n")
    }
}

fn settings(urls: Vec<String>, endpoint: &Endpoint) -> Settings {
    let mut settings = Settings::parse(&format!(
        r#"
        [consumer]
        stream = "SRC"
        durable = "w"
        mode = "create_if_missing"
        ack_wait = "{ACK_WAIT:?}"
        priority_group = "jetsink"
        priority_timeout = "{PRIORITY_TIMEOUT:?}"
        partitions = {{ count = {PARTITIONS}, daemons = {DAEMONS} }}
        [delivery]
        order = "subject"
        strict = true
        [dead_letter]
        subject = "dlq.src"
        stream = "DLQ"
        [sink]
        type = "http"
        http.batch = "ndjson"
        "#
    ));
    settings
        .set("nats.servers", urls)
        .set("sink.http.url", endpoint.url());
    settings
}

fn start(settings: &Settings, number: usize) -> Daemon {
    let instance = format!("jetsink-{number}");
    Daemon::start(settings, &[("JETSINK_INSTANCE", &instance)])
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_keep_their_order_while_daemons_and_servers_are_killed() {
    let kills = number_from_env("JETSINK_KILLS", 3_usize);
    let messages = number_from_env("JETSINK_PARTITION_MESSAGES", 3_000_usize);
    let keys = (messages / MESSAGES_PER_KEY).max(WAVE);
    let margin = Duration::from_secs(number_from_env("JETSINK_MARGIN_SECONDS", 45_usize) as u64);
    let per_message = ROUND * u32::try_from(kills).unwrap() / u32::try_from(messages).unwrap();
    let mut setup = Setup::start(keys).await;
    let publisher = Publisher::start(setup.cluster.urls(), keys, per_message).await;
    setup.all_partitions_are_home().await;

    let mut too_slow = Vec::new();
    for kill in (0..kills).map(Kill::of_round) {
        let took = setup.survive(kill, &publisher).await;
        println!("{kill:?}: all partitions moved again after {took:.1?}");
        let too_early = setup.arrivals.lock().unwrap().too_early.clone();
        assert!(too_early.is_empty(), "{too_early:?}\n{}", setup.logs());
        if took > PRIORITY_TIMEOUT + ACK_WAIT + margin {
            too_slow.push((kill, took));
        }
    }

    let published = publisher.finish(messages).await;
    eventually("the endpoint has every message", async || {
        let distinct = setup.arrivals.lock().unwrap().distinct;
        let has_all = distinct == published;
        ensure(has_all, format!("{distinct} of {published}"))
    })
    .await;
    let dead_letters = setup.client.stream_info("DLQ").await;
    assert_eq!(dead_letters["state"]["messages"], 0);
    let arrivals = setup.arrivals.lock().unwrap();
    assert_eq!(arrivals.too_early, [""; 0], "{}", setup.logs());
    let duplicates = arrivals.duplicates;
    println!("{published} messages of {keys} keys in order, {duplicates} duplicates");
    assert!(too_slow.is_empty(), "{too_slow:?}\n{}", setup.logs());
}
