//! Loopback ports that stay reserved while a server is down.

use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use tokio::net::TcpSocket;

/// Below the range that the kernel gives to outgoing connections: a client that reconnects to a dead server's port can
/// then neither take the port nor connect to itself.
const ALL: Range<u16> = 11_000..30_000;
const BLOCK: u16 = 100;

static BLOCKS: Mutex<Blocks> = Mutex::new(Blocks {
    guards: Vec::new(),
    left: 0..0,
});

/// The ports that this process may use. Test processes run side by side, and a port is used long after it was given: a
/// process therefore takes whole blocks, each by listening on its first port until the process ends.
struct Blocks {
    guards: Vec<TcpListener>,
    left: Range<u16>,
}

/// A free port that no other test gets.
pub fn free_port() -> u16 {
    let mut blocks = BLOCKS.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        if let Some(port) = blocks.left.find(|port| is_free(*port)) {
            return port;
        }
        let (guard, first) = ALL
            .step_by(usize::from(BLOCK))
            .find_map(|first| Some((listen(first)?, first)))
            .expect("a block of free loopback ports between 11000 and 30000");
        blocks.guards.push(guard);
        blocks.left = first + 1..first + BLOCK;
    }
}

/// Takes the port without listening. A process that another thread starts at this moment has the socket too, for a short time. If
/// the socket listened, the server that gets the port could not.
fn is_free(port: u16) -> bool {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, port).into()).is_ok()
}

fn listen(port: u16) -> Option<TcpListener> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok()
}
