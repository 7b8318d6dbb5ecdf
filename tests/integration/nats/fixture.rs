//! The module `nats` alone, against a real server: code that its tests share.

use std::time::Duration;

use jetsink_delivery::{Budget, Received, Source, SourceError};
use jetsink_harness::{DEADLINE, Server};
use jetsink_jetstream::connection::ConnectionSettings;
use jetsink_nats::{
    BindMode, BindPlan, BoundConsumer, Connection, ConsumerSettings, IsolatingSource, NatsError,
    PullSettings, bind,
};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

pub(crate) const PLENTY: Budget = Budget {
    messages: 10_000,
    bytes: 64 << 20,
};

pub(crate) fn connection_settings(server: &Server) -> ConnectionSettings {
    ConnectionSettings {
        servers: vec![server.url()],
        name: "test".into(),
        ping_interval: Duration::from_secs(20),
        ..ConnectionSettings::default()
    }
}

pub(crate) async fn connect(settings: &ConnectionSettings) -> Connection {
    Connection::open(settings, std::sync::Arc::new(()))
        .await
        .unwrap()
}

/// Durable `w` of stream `SRC` with the default settings.
pub(crate) fn consumer_settings(mode: BindMode) -> ConsumerSettings {
    ConsumerSettings {
        stream: "SRC".into(),
        durable: "w".into(),
        mode,
        expires: Duration::from_secs(2),
        ..ConsumerSettings::default()
    }
}

pub(crate) async fn bind_with(
    connection: &Connection,
    settings: &ConsumerSettings,
) -> Result<BoundConsumer, NatsError> {
    bind(
        connection,
        settings,
        BindPlan {
            wanted_ack_pending: 1000,
            ..BindPlan::default()
        },
    )
    .await
}

/// A connection and the durable bound on it.
pub(crate) async fn bound(server: &Server) -> (Connection, BoundConsumer) {
    let connection = connect(&connection_settings(server)).await;
    let bound = bind_with(&connection, &consumer_settings(BindMode::Bind))
        .await
        .unwrap();
    (connection, bound)
}

pub(crate) async fn source(
    bound: &BoundConsumer,
    messages: usize,
    bytes: usize,
) -> IsolatingSource {
    let expires = Duration::from_secs(2);
    let settings = PullSettings {
        messages,
        bytes,
        bytes_give_way: false,
        expires,
        crash_limit: 10,
    };
    let (_nobody, given_up) = mpsc::channel(1);
    IsolatingSource::open(bound, settings, given_up)
        .await
        .unwrap()
}

/// Pulls until `count` deliveries are there; every refusal on the way is returned as well.
pub(crate) async fn pull_until(
    source: &mut IsolatingSource,
    count: usize,
) -> (Vec<Received>, Vec<SourceError>) {
    let end = Instant::now() + DEADLINE;
    let (mut received, mut refused) = (Vec::new(), Vec::new());
    while received.len() < count {
        let pulled = timeout_at(end, source.pull(PLENTY)).await;
        match pulled.unwrap_or_else(|_| panic!("{} of {count}, {refused:?}", received.len())) {
            Ok(some) => received.extend(some),
            Err(error @ SourceError::Again { .. }) => refused.push(error),
            Err(error) => panic!("{error}, after {} of {count}", received.len()),
        }
    }
    (received, refused)
}

/// Pulls until it fails for good.
pub(crate) async fn pull_until_it_ends(source: &mut IsolatingSource) -> SourceError {
    let end = Instant::now() + DEADLINE;
    loop {
        match timeout_at(end, source.pull(PLENTY))
            .await
            .expect("pulling does not end")
        {
            Ok(_) | Err(SourceError::Again { .. }) => {}
            Err(error) => return error,
        }
    }
}

pub(crate) fn stream_sequences(received: &[Received]) -> Vec<u64> {
    received
        .iter()
        .map(|delivery| delivery.envelope().stream_sequence)
        .collect()
}
