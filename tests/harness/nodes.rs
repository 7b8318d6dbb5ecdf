//! Three servers that form one cluster.

use async_nats::ConnectOptions;
use rustix::process::Signal;
use serde_json::Value;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::{Client, Server, ServerKind, ServerPlan, ensure, eventually, free_port};

/// Clusters that run at the same time. With more of them, two cores leave a server without processor time for longer than an ack
/// wait, and the tests beside them fail.
static CLUSTERS: Semaphore = Semaphore::const_new(2);

/// The cluster; its nodes keep their ports over restarts.
#[derive(Debug)]
pub struct Cluster {
    pub nodes: Vec<Server>,
    _turn: SemaphorePermit<'static>,
}

impl Cluster {
    /// Starts three nodes and waits until they have a leader for JetStream.
    pub async fn start() -> (Self, Client) {
        let turn = CLUSTERS.acquire().await.unwrap();
        let ports = [free_port(), free_port(), free_port()];
        let routes = ports
            .map(|port| format!("\"nats://127.0.0.1:{port}\""))
            .join(", ");
        let mut nodes = Vec::new();
        for (number, port) in ports.iter().enumerate() {
            // The servers do not tell clients the addresses of the other nodes, so the test decides which nodes a daemon can
            // reach.
            // The server lets no lame duck mode be shorter than 30 s, but ends it once it has sent every client away.
            let extra = format!(
                "max_payload: 65536\nserver_name: node{number}\nlame_duck_duration: \"30s\"\n\
                 lame_duck_grace_period: \"500ms\"\ncluster {{ name: three, no_advertise: true, \
                 listen: \"127.0.0.1:{port}\", routes: [{routes}] }}"
            );
            nodes.push(
                Server::start(&ServerPlan {
                    kind: ServerKind::New,
                    extra,
                })
                .await,
            );
        }
        let cluster = Self { nodes, _turn: turn };
        let client = Client::connect_to(cluster.urls(), ConnectOptions::new()).await;
        eventually("three nodes form a cluster", async || {
            let stats = client.try_api("INFO", &Value::Null).await?;
            ensure(stats["api"]["errors"].is_u64(), stats.to_string())
        })
        .await;
        (cluster, client)
    }

    /// Where clients connect.
    pub fn urls(&self) -> Vec<String> {
        self.nodes.iter().map(Server::url).collect()
    }
}

impl Server {
    /// Ends it in lame duck mode: it hands its leaders over, takes no new client and sends the others away one by one.
    pub async fn lame_duck(&mut self) {
        self.end_by(Signal::USR2).await;
    }
}

impl Client {
    /// The state of the durable, once it has a leader. A replica that has not started yet responds
    /// with a blank state.
    pub async fn durable_with_leader(&self) -> Value {
        eventually("the durable has a leader", async || {
            let info = self.consumer_info("SRC", "w").await;
            ensure(info["cluster"]["leader"].is_string(), info.to_string()).map(|()| info)
        })
        .await
    }

    /// The number of the node that leads the durable.
    pub async fn durable_leader(&self) -> usize {
        let info = self.durable_with_leader().await;
        let name = info["cluster"]["leader"].as_str().unwrap();
        name.strip_prefix("node").unwrap().parse().unwrap()
    }

    /// Waits until every replica of this stream has every message.
    pub async fn all_replicas_current(&self, stream: &str) {
        eventually(
            "every replica is online and has every message",
            async || {
                let info = self
                    .try_api(&format!("STREAM.INFO.{stream}"), &Value::Null)
                    .await?;
                let replicas = info["cluster"]["replicas"]
                    .as_array()
                    .ok_or_else(|| info.to_string())?;
                let current = replicas
                    .iter()
                    .all(|one| one["current"] == true && one["offline"] != true);
                ensure(current && replicas.len() == 2, info["cluster"].to_string())
            },
        )
        .await;
    }
}
