//! A TCP proxy in front of a server. A test cuts, slows down or stops its traffic at a chosen moment.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::free_port;

/// What the proxy does with the bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    /// The bytes pass.
    Open,
    /// Each piece of data arrives this much later.
    Slow(Duration),
    /// This many bytes a second pass towards the clients.
    Limited(u32),
    /// No bytes pass, but every connection stays open, as on a broken route.
    Silent,
    /// The bytes of the clients pass. After this many more answers, those of the server do not.
    WithoutAnswers(usize),
    /// After this many more bytes of a client, its connection is closed. New ones work.
    CutAfter(usize),
    /// All connections are closed after every `period` pieces of a client that contain `COMMIT`,
    /// until `left` more of those have passed.
    CutAfterCommits { period: usize, left: usize },
    /// All connections are closed once a piece of a client that contains this text has passed.
    CutAfterRequest(&'static str),
    /// The last six bytes of each response, where PostgreSQL says that it is ready, arrive late.
    LateEnds,
    /// Every connection is closed, and so is every new one.
    Refused,
}

#[derive(Clone, Copy, Debug)]
struct Network {
    mode: Mode,
    /// How often all connections were cut.
    cuts: usize,
    /// The connections so far.
    connections: usize,
    /// The bytes that have passed towards the clients.
    carried: usize,
}

/// The direction of the bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    ToServer,
    ToClient,
}

/// One listener in front of one server.
#[derive(Debug)]
pub struct Proxy {
    port: u16,
    network: Arc<watch::Sender<Network>>,
    accepting: JoinHandle<()>,
}

impl Proxy {
    /// Starts a proxy for the server on this loopback port.
    pub async fn start(target: u16) -> Self {
        let port = free_port();
        let listener = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
        let network = Arc::new(watch::Sender::new(Network {
            mode: Mode::Open,
            cuts: 0,
            connections: 0,
            carried: 0,
        }));
        let accepting = tokio::spawn(accept(listener, target, Arc::clone(&network)));
        Self {
            port,
            network,
            accepting,
        }
    }

    /// The port for clients.
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Where clients of NATS connect.
    pub fn url(&self) -> String {
        format!("nats://127.0.0.1:{}", self.port)
    }

    fn set(&self, mode: Mode) {
        self.network.send_modify(|network| network.mode = mode);
    }

    /// From now on no bytes pass, and the connections stay open.
    pub fn silence(&self) {
        self.set(Mode::Silent);
    }

    /// From now on the server gets everything, and after this many more answers nobody gets one.
    pub fn hold_answers_after(&self, answers: usize) {
        self.set(Mode::WithoutAnswers(answers));
    }

    /// From now on each piece of bytes arrives this much later.
    pub fn slow_down(&self, delay: Duration) {
        self.set(Mode::Slow(delay));
    }

    /// From now on this many bytes a second pass towards the clients.
    pub fn limit_rate(&self, bytes_per_second: u32) {
        self.set(Mode::Limited(bytes_per_second));
    }

    /// The number of connections so far.
    pub fn connections(&self) -> usize {
        self.network.borrow().connections
    }

    /// The bytes that have passed towards the clients.
    pub fn carried(&self) -> usize {
        self.network.borrow().carried
    }

    /// Closes every connection. New ones work.
    pub fn cut(&self) {
        self.network.send_modify(Network::cut);
    }

    /// Closes all connections as soon as one client has sent this many more bytes. New ones work.
    pub fn cut_after(&self, bytes: usize) {
        self.set(Mode::CutAfter(bytes));
    }

    /// Closes all connections after every `period` commits, so that the server commits and the
    /// client gets no response. New connections work.
    pub fn cut_after_commits(&self, period: usize, times: usize) {
        let left = period * times;
        self.set(Mode::CutAfterCommits { period, left });
    }

    /// Closes all connections once, so that the server gets the request with this text and the client
    /// gets no response. New connections work.
    pub fn cut_after_request(&self, text: &'static str) {
        self.set(Mode::CutAfterRequest(text));
    }

    /// From now on PostgreSQL's `ReadyForQuery` arrives after the rest of its response.
    pub fn delay_ends_of_responses(&self) {
        self.set(Mode::LateEnds);
    }

    /// Closes every connection, and every new one at once.
    pub fn refuse(&self) {
        self.set(Mode::Refused);
    }

    /// Everything comes through again.
    pub fn open(&self) {
        self.set(Mode::Open);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.accepting.abort();
        self.set(Mode::Refused);
    }
}

async fn accept(listener: TcpListener, target: u16, network: Arc<watch::Sender<Network>>) {
    loop {
        let Ok((near, _)) = listener.accept().await else {
            continue;
        };
        if network.borrow().mode == Mode::Refused {
            continue;
        }
        let Ok(far) = TcpStream::connect(("127.0.0.1", target)).await else {
            continue;
        };
        // Without it each small response would wait for the acknowledgement of the last one.
        drop(near.set_nodelay(true));
        drop(far.set_nodelay(true));
        network.send_modify(|network| network.connections += 1);
        let ((near_read, near_write), (far_read, far_write)) =
            (near.into_split(), far.into_split());
        tokio::spawn(carry(
            near_read,
            far_write,
            Way::ToServer,
            Arc::clone(&network),
        ));
        tokio::spawn(carry(
            far_read,
            near_write,
            Way::ToClient,
            Arc::clone(&network),
        ));
    }
}

/// Carries one direction of one connection, until either side or the test ends it.
async fn carry(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    way: Way,
    network: Arc<watch::Sender<Network>>,
) {
    let mut changes = network.subscribe();
    let cuts = changes.borrow().cuts;
    let mut bytes = vec![0; 64 * 1024];
    loop {
        let now = *changes.borrow_and_update();
        let stops = match now.mode {
            Mode::Refused => return,
            Mode::Silent => true,
            Mode::WithoutAnswers(left) => way == Way::ToClient && left == 0,
            Mode::Open
            | Mode::Slow(_)
            | Mode::Limited(_)
            | Mode::CutAfter(_)
            | Mode::CutAfterCommits { .. }
            | Mode::CutAfterRequest(_)
            | Mode::LateEnds => false,
        };
        if now.cuts > cuts {
            return;
        }
        let rate = if let (Mode::Limited(rate), Way::ToClient) = (now.mode, way) {
            Some(rate)
        } else {
            None
        };
        // A limited link passes small pieces, fifty a second.
        let piece = rate.map_or(bytes.len(), |rate| {
            usize::try_from(rate / 50).unwrap().clamp(1, bytes.len())
        });
        let read = tokio::select! {
            biased;
            changed = changes.changed() => match changed {
                Ok(()) => continue,
                Err(_ended) => return,
            },
            read = from.read(&mut bytes[..piece]), if !stops => read,
        };
        // Bytes that were read while the network changes are on the wire: they may arrive.
        let Some(count) = read.ok().filter(|count| *count > 0) else {
            return;
        };
        if let Mode::Slow(delay) = now.mode {
            sleep(delay).await;
        }
        if let Some(rate) = rate {
            sleep(Duration::from_secs(u64::try_from(count).unwrap()) / rate).await;
        }
        let most = if let Mode::CutAfter(left) = now.mode {
            left
        } else {
            count
        };
        let passing = if way == Way::ToServer {
            count.min(most)
        } else {
            count
        };
        let mut unsent = &bytes[..passing];
        if (now.mode, way) == (Mode::LateEnds, Way::ToClient) {
            let start = unsent.split_off(..passing.saturating_sub(6)).unwrap();
            drop(to.write_all(start).await);
            sleep(Duration::from_millis(20)).await;
        }
        if to.write_all(unsent).await.is_err() {
            return;
        }
        match way {
            Way::ToServer => network.send_if_modified(|network| {
                network.count(passing)
                    || network.count_commit(unsent)
                    || network.find_request(unsent)
            }),
            Way::ToClient => network.send_if_modified(|network| network.count_answer(passing)),
        };
    }
}

impl Network {
    const fn cut(&mut self) {
        self.mode = Mode::Open;
        self.cuts += 1;
    }

    /// Counts a response. Returns true if no other one passes.
    fn count_answer(&mut self, bytes: usize) -> bool {
        self.carried += bytes;
        let Mode::WithoutAnswers(left) = &mut self.mode else {
            return false;
        };
        *left = left.saturating_sub(1);
        *left == 0
    }

    /// Counts a commit in these bytes of a client. Returns true if all connections must be closed.
    fn count_commit(&mut self, bytes: &[u8]) -> bool {
        let Mode::CutAfterCommits { period, left } = &mut self.mode else {
            return false;
        };
        if *left == 0 || memchr::memmem::find(bytes, b"COMMIT").is_none() {
            return false;
        }
        *left -= 1;
        let is_due = left.is_multiple_of(*period);
        self.cuts += usize::from(is_due);
        is_due
    }

    /// Returns true if these bytes of a client have the request after which all connections close.
    fn find_request(&mut self, bytes: &[u8]) -> bool {
        let Mode::CutAfterRequest(text) = self.mode else {
            return false;
        };
        let is_found = memchr::memmem::find(bytes, text.as_bytes()).is_some();
        if is_found {
            self.cut();
        }
        is_found
    }

    /// Counts bytes of a client. Returns true if all connections must be closed now.
    fn count(&mut self, bytes: usize) -> bool {
        let Mode::CutAfter(left) = &mut self.mode else {
            return false;
        };
        *left = left.saturating_sub(bytes);
        let is_used_up = *left == 0;
        if is_used_up {
            self.cut();
        }
        is_used_up
    }
}
