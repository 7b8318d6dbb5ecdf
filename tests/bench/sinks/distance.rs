//! Backfills with the default settings, over a long round trip to the database or to NATS. Each
//! rate includes the start of the process, and is compared with the rate on loopback.

use std::time::Duration;

use jetsink_harness::servers::{Mysql, Postgres};
use jetsink_harness::{Endpoint, Jetsink, RigPlan, ServerKind};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::shared::{payload, per_second, publish};
use crate::{Options, Rates};

const ONE_WAY_DELAY: Duration = Duration::from_millis(15);

pub(crate) async fn compare(options: &Options) {
    let mut plan = RigPlan::unlimited_deliveries().on(ServerKind::New);
    plan.server.extra.clear();
    let rig = plan.start().await;
    publish(&rig.client, "SRC", options.messages, |number| {
        ("src.orders".to_owned(), payload(number))
    })
    .await;
    let nats = rig.server.url();

    let postgres = Postgres::start().await;
    let mariadb = Mysql::start().await;
    for (name, url, port) in [
        ("postgres", postgres.url(), postgres.port()),
        ("mariadb", mariadb.url(), mariadb.port()),
    ] {
        let distant_url = url.replace(&port.to_string(), &distant(port).await.to_string());
        let into_table = async |url: &str, table: String| {
            backfill(options, &nats, &table, &format!("{url} --table {table}")).await
        };
        let mut rates = Rates::default();
        for round in 0..options.rounds {
            rates
                .bare
                .push(into_table(&url, format!("near_{name}_{round}")).await);
            rates
                .sink
                .push(into_table(&distant_url, format!("far_{name}_{round}")).await);
        }
        rates.print_beside(&format!("distant {name}"), "loopback");
    }

    let distant_nats = format!("nats://127.0.0.1:{}", distant(rig.server.port()).await);
    let to_endpoint = async |server: &str, durable: String| {
        let endpoint = Endpoint::start();
        backfill(options, server, &durable, &endpoint.url()).await
    };
    let mut rates = Rates::default();
    for round in 0..options.rounds {
        rates
            .bare
            .push(to_endpoint(&nats, format!("near_http_{round}")).await);
        rates
            .sink
            .push(to_endpoint(&distant_nats, format!("far_http_{round}")).await);
    }
    rates.print_beside("http, distant NATS", "loopback");
}

/// Returns a port that forwards to `target` with the delay. Unlike the tests' `Proxy`, this link
/// keeps reading while earlier bytes are on their way, so the delay does not limit its bandwidth.
async fn distant(target: u16) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let server = TcpStream::connect(("127.0.0.1", target)).await.unwrap();
            client.set_nodelay(true).unwrap();
            server.set_nodelay(true).unwrap();
            let (from_client, to_client) = client.into_split();
            let (from_server, to_server) = server.into_split();
            tokio::spawn(forward_late(from_client, to_server));
            tokio::spawn(forward_late(from_server, to_client));
        }
    });
    port
}

async fn forward_late(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
    let (sender, mut in_transit) = mpsc::channel(4096);
    tokio::spawn(async move {
        let mut buffer = vec![0; 256 << 10];
        while let Ok(count @ 1..) = from.read(&mut buffer).await {
            let arrival = Instant::now() + ONE_WAY_DELAY;
            if sender
                .send((arrival, buffer[..count].to_vec()))
                .await
                .is_err()
            {
                return;
            }
        }
    });
    while let Some((arrival, bytes)) = in_transit.recv().await {
        sleep_until(arrival).await;
        if to.write_all(&bytes).await.is_err() {
            return;
        }
    }
}

/// Copies the stream through a new durable, and returns the messages per second.
async fn backfill(options: &Options, server: &str, durable: &str, destination: &str) -> f64 {
    let line = format!(
        "run --server {server} --stream SRC --durable {durable} --until-end --to {destination}"
    );
    let began = Instant::now();
    Jetsink::line(&line).run().await.assert_success();
    per_second(options.messages, began.elapsed())
}
