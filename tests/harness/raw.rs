//! A publisher that writes the bytes of the protocol itself, since NATS clients refuse to send malformed messages.
//!
//! Each publish waits for the confirmation of its stream. A PONG would not do: the server answers a
//! PING before the stream has stored the messages that came earlier.

use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{DEADLINE, Server};

/// Makes the inbox of each connection its own.
static CONNECTIONS: AtomicU64 = AtomicU64::new(0);

/// One raw connection.
#[derive(Debug)]
pub struct RawClient {
    stream: BufReader<TcpStream>,
    inbox: String,
}

impl RawClient {
    pub async fn connect(server: &Server) -> Self {
        Self::connect_with(server, "").await
    }

    /// The same, signed in.
    pub async fn connect_as(server: &Server, user: &str, password: &str) -> Self {
        Self::connect_with(
            server,
            &format!(",\"user\":\"{user}\",\"pass\":\"{password}\""),
        )
        .await
    }

    async fn connect_with(server: &Server, more: &str) -> Self {
        let stream = TcpStream::connect(("127.0.0.1", server.port()))
            .await
            .unwrap();
        // Without this, the kernel would hold small writes back until the server has confirmed earlier bytes.
        stream.set_nodelay(true).unwrap();
        let mut client = Self {
            stream: BufReader::new(stream),
            inbox: format!("_INBOX.raw.{}", CONNECTIONS.fetch_add(1, Ordering::Relaxed)),
        };
        let options = format!(
            "{{\"verbose\":false,\"pedantic\":false,\"headers\":true,\"no_responders\":true{more}}}"
        );
        let greeting = format!("CONNECT {options}\r\nSUB {} 0\r\nPING\r\n", client.inbox);
        client.send(greeting.as_bytes()).await;
        assert_eq!(client.next_line().await, "PONG");
        client
    }

    /// `PUB` with any body. Returns the sequence.
    pub async fn publish(&mut self, subject: &str, payload: &[u8]) -> u64 {
        self.publish_bytes(subject.as_bytes(), None, payload).await
    }

    /// `HPUB` with any header block, its closing empty line included. Returns the sequence.
    pub async fn publish_with_block(&mut self, subject: &str, block: &[u8], payload: &[u8]) -> u64 {
        self.publish_bytes(subject.as_bytes(), Some(block), payload)
            .await
    }

    /// `PUB` or `HPUB` with any subject that the protocol can carry. Returns the sequence.
    pub async fn publish_bytes(
        &mut self,
        subject: &[u8],
        block: Option<&[u8]>,
        payload: &[u8],
    ) -> u64 {
        let head = block.unwrap_or_default();
        let inbox = &self.inbox;
        let arguments = match block {
            Some(_) => format!(" {inbox} {} {}\r\n", head.len(), head.len() + payload.len()),
            None => format!(" {inbox} {}\r\n", payload.len()),
        };
        let verb: &[u8] = if block.is_some() { b"HPUB " } else { b"PUB " };
        self.send(&[verb, subject, arguments.as_bytes(), head, payload, b"\r\n"].concat())
            .await;
        let line = self.next_line().await;
        assert!(
            line.starts_with("MSG "),
            "no stream has confirmed the publish: {line}"
        );
        let response: Value = serde_json::from_str(&self.next_line().await).unwrap();
        assert!(response["error"].is_null(), "not stored: {response}");
        response["seq"].as_u64().unwrap()
    }

    /// Pulls messages from durable `w` of stream `SRC` and leaves them unsettled.
    pub async fn pull_and_leave(mut self, count: usize) {
        let batch = count.to_string();
        let pull = format!(
            "PUB $JS.API.CONSUMER.MSG.NEXT.SRC.w raw {}\r\n{batch}\r\n",
            batch.len()
        );
        self.send(format!("SUB raw 1\r\n{pull}").as_bytes()).await;
        let (mut lines, mut deliveries) = (self.stream.split(b'\n'), 0);
        while deliveries < count {
            let line = timeout(DEADLINE, lines.next_segment())
                .await
                .unwrap()
                .unwrap()
                .unwrap();
            deliveries += usize::from(line.starts_with(b"MSG ") || line.starts_with(b"HMSG "));
        }
    }

    async fn send(&mut self, bytes: &[u8]) {
        self.stream.get_mut().write_all(bytes).await.unwrap();
    }

    /// The next line from the server, other than `INFO` and `PING`.
    async fn next_line(&mut self) -> String {
        loop {
            let mut line = String::new();
            let read = timeout(DEADLINE, self.stream.read_line(&mut line)).await;
            let length = read.expect("no response in time").unwrap();
            assert_ne!(length, 0, "the server closed the connection");
            match line.trim_end() {
                "PING" => self.send(b"PONG\r\n").await,
                info if info.starts_with("INFO ") => {}
                refusal if refusal.starts_with("-ERR") => panic!("the server refused: {refusal}"),
                other => return other.to_owned(),
            }
        }
    }
}
