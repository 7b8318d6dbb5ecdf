//! A proxy that delays every byte by the same time, and does not limit the bandwidth.

use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

/// How many pieces of data can be under way in one direction: more than arrive during the delay, so that they limit no rate.
const UNDER_WAY: usize = 16_384;

/// The proxy in front of one server.
#[derive(Debug)]
pub(crate) struct Line {
    port: u16,
    accepting: JoinHandle<()>,
}

impl Line {
    /// Starts a proxy for the server on this loopback port. Each direction delays by half of the round trip.
    pub(crate) async fn start(target: u16, round_trip: Duration) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        Self {
            port,
            accepting: tokio::spawn(accept(listener, target, round_trip / 2)),
        }
    }

    /// Where clients connect.
    pub(crate) fn url(&self) -> String {
        format!("nats://127.0.0.1:{}", self.port)
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

async fn accept(listener: TcpListener, target: u16, one_way: Duration) {
    loop {
        let (near, _) = listener.accept().await.unwrap();
        let far = TcpStream::connect(("127.0.0.1", target)).await.unwrap();
        for end in [&near, &far] {
            end.set_nodelay(true).unwrap();
        }
        let ((near_read, near_write), (far_read, far_write)) =
            (near.into_split(), far.into_split());
        carry(near_read, far_write, one_way);
        carry(far_read, near_write, one_way);
    }
}

/// Carries one direction of one connection until either side closes it.
fn carry(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, one_way: Duration) {
    let (sender, mut under_way) = mpsc::channel::<(Instant, Vec<u8>)>(UNDER_WAY);
    tokio::spawn(async move {
        loop {
            let mut bytes = Vec::with_capacity(64 * 1024);
            let Ok(1..) = from.read_buf(&mut bytes).await else {
                return;
            };
            bytes.shrink_to_fit();
            if sender
                .send((Instant::now() + one_way, bytes))
                .await
                .is_err()
            {
                return;
            }
        }
    });
    tokio::spawn(async move {
        while let Some((due, bytes)) = under_way.recv().await {
            sleep_until(due).await;
            if to.write_all(&bytes).await.is_err() {
                return;
            }
        }
    });
}
