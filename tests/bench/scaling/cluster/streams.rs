//! The cluster, its two streams, and the CPU time of its servers.

use std::time::Duration;

use async_nats::ConnectOptions;
use futures_util::{StreamExt as _, stream};
use jetsink_harness::daemon::processor_time;
use jetsink_harness::{Client, Cluster, Server};
use serde_json::json;

use super::cases::PARTITIONS;
use crate::shared::payload;

/// The subjects of each stream, which its transform hashes into the partitions.
const KEYS: u64 = 1_000;
/// How many publishes wait for their confirmation at once.
const PUBLISHES_IN_FLIGHT: usize = 1_000;

/// The CPU time of each server, in microseconds for each message.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ServerCost {
    /// The leader of the stream.
    pub(super) leader: f64,
    /// The two others, starting with [`Stream::follower`].
    pub(super) followers: [f64; 2],
}

impl ServerCost {
    pub(super) fn total(&self) -> f64 {
        self.leader + self.followers.iter().sum::<f64>()
    }
}

/// A stream whose subject transform puts the partition first.
#[derive(Debug)]
pub(super) struct Stream {
    pub(super) name: String,
    pub(super) replicas: u32,
    /// The name of the server that leads it.
    pub(super) leader_name: String,
    /// The index of that server.
    pub(super) leader: usize,
    /// What it cost to store the messages.
    pub(super) publish_cost: ServerCost,
}

impl Stream {
    /// The index of a server that does not lead it.
    pub(super) const fn follower(&self) -> usize {
        (self.leader + 1) % 3
    }
}

/// Three servers with the same messages in two streams, of one replica and of three.
#[derive(Debug)]
pub(super) struct Streams {
    cluster: Cluster,
    pub(super) client: Client,
    pub(super) all: Vec<Stream>,
    /// The messages of each stream.
    pub(super) messages: u64,
}

impl Streams {
    pub(super) async fn fill(messages: u64) -> Self {
        let (cluster, client) = Cluster::start().await;
        let mut streams = Self {
            cluster,
            client,
            all: Vec::new(),
            messages,
        };
        for replicas in [1, 3] {
            let mut stream = streams.create(replicas).await;
            stream.publish_cost = streams.publish(&stream).await;
            streams.all.push(stream);
        }
        streams
    }

    pub(super) fn with_replicas(&self, replicas: u32) -> &Stream {
        let found = self.all.iter().find(|stream| stream.replicas == replicas);
        found.unwrap()
    }

    pub(super) fn servers(&self) -> &[Server] {
        &self.cluster.nodes
    }

    /// The CPU time that each server has used so far.
    pub(super) fn cpu_times(&self) -> [Duration; 3] {
        std::array::from_fn(|index| processor_time(self.servers()[index].id()))
    }

    /// What the servers have spent on these messages since [`cpu_times`](Self::cpu_times).
    pub(super) fn cost_since(
        &self,
        before: [Duration; 3],
        stream: &Stream,
        messages: u64,
    ) -> ServerCost {
        let now = self.cpu_times();
        let [leader, followers @ ..] = [0, 1, 2].map(|offset| {
            let index = (stream.leader + offset) % 3;
            microseconds_each(now[index] - before[index], messages)
        });
        ServerCost { leader, followers }
    }

    async fn create(&self, replicas: u32) -> Stream {
        let name = format!("R{replicas}");
        let subjects = format!("{name}.*");
        let partitioned = format!("{{{{partition({PARTITIONS},1)}}}}.{name}.{{{{wildcard(1)}}}}");
        let config = json!({
            "name": name,
            "subjects": [subjects],
            "subject_transform": { "src": subjects, "dest": partitioned },
            "storage": "file",
            "num_replicas": replicas,
        });
        self.client.create_stream(&config).await;
        if replicas > 1 {
            self.client.all_replicas_current(&name).await;
        }
        let info = self.client.stream_info(&name).await;
        let leader_name = info["cluster"]["leader"].as_str().unwrap().to_owned();
        Stream {
            name,
            replicas,
            leader: leader_name.trim_start_matches("node").parse().unwrap(),
            leader_name,
            publish_cost: ServerCost::default(),
        }
    }

    /// Publishes at the stream's leader, with a confirmation for each message as producers ask for.
    async fn publish(&self, target: &Stream) -> ServerCost {
        let producer = Client::connect(&self.servers()[target.leader], ConnectOptions::new()).await;
        let before = self.cpu_times();
        stream::iter(0..self.messages)
            .for_each_concurrent(PUBLISHES_IN_FLIGHT, |number| {
                let subject = format!("{}.{}", target.name, number % KEYS);
                let confirmation = producer.core().request(subject, payload(number).into());
                async move {
                    confirmation.await.unwrap();
                }
            })
            .await;
        if target.replicas > 1 {
            self.client.all_replicas_current(&target.name).await;
        }
        let cost = self.cost_since(before, target, self.messages);
        let info = self.client.stream_info(&target.name).await;
        assert_eq!(
            info["state"]["messages"], self.messages,
            "the stream has every published message"
        );
        cost
    }
}

pub(super) fn microseconds_each(time: Duration, messages: u64) -> f64 {
    time.as_secs_f64() * 1e6 / f64::from(u32::try_from(messages).unwrap())
}
