//! A proxy that delays every byte by the same time, and can limit the bandwidth.

use std::sync::{Arc, Mutex};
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
    /// All connections share the bandwidth, which each direction has in full.
    pub(crate) async fn start(
        target: u16,
        round_trip: Duration,
        bits_per_second: Option<u32>,
    ) -> Self {
        let directions = [(); 2].map(|()| {
            Arc::new(Direction {
                delay: round_trip / 2,
                bits_per_second,
                busy_until: Mutex::new(Instant::now()),
            })
        });
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        Self {
            port,
            accepting: tokio::spawn(accept(listener, target, directions)),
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

/// One direction of all connections.
#[derive(Debug)]
struct Direction {
    delay: Duration,
    bits_per_second: Option<u32>,
    /// When it has sent all that it has accepted so far.
    busy_until: Mutex<Instant>,
}

impl Direction {
    /// Queues this many bytes behind the earlier ones, and returns when they arrive.
    fn send(&self, bytes: usize) -> Instant {
        let bits = u64::try_from(bytes).unwrap() * 8;
        let sending = self
            .bits_per_second
            .map_or(Duration::ZERO, |rate| Duration::from_secs(bits) / rate);
        let mut busy_until = self.busy_until.lock().unwrap();
        *busy_until = Instant::now().max(*busy_until) + sending;
        *busy_until + self.delay
    }
}

async fn accept(listener: TcpListener, target: u16, [up, down]: [Arc<Direction>; 2]) {
    loop {
        let (near, _) = listener.accept().await.unwrap();
        let far = TcpStream::connect(("127.0.0.1", target)).await.unwrap();
        for end in [&near, &far] {
            end.set_nodelay(true).unwrap();
        }
        let ((near_read, near_write), (far_read, far_write)) =
            (near.into_split(), far.into_split());
        carry(near_read, far_write, Arc::clone(&up));
        carry(far_read, near_write, Arc::clone(&down));
    }
}

/// Carries one direction of one connection until either side closes it.
fn carry(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, direction: Arc<Direction>) {
    let (sender, mut under_way) = mpsc::channel::<(Instant, Vec<u8>)>(UNDER_WAY);
    tokio::spawn(async move {
        loop {
            let mut bytes = Vec::with_capacity(64 * 1024);
            let Ok(1..) = from.read_buf(&mut bytes).await else {
                return;
            };
            bytes.shrink_to_fit();
            if sender
                .send((direction.send(bytes.len()), bytes))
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
