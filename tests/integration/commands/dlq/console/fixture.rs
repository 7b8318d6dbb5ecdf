//! A running console, and dead letters for it.

use std::ops::RangeInclusive;
use std::process::Output;

use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::Format;
use jetsink_harness::{DEADLINE, Rig, Settings, eventually, letter, start_dlq};
use jetsink_message::envelope::builder::envelope;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::process::Child;
use tokio::time::timeout;

pub(crate) struct Console {
    child: Child,
    /// The address that it has printed.
    pub(super) url: String,
    /// `127.0.0.1:PORT`
    pub(super) host: String,
    /// `/TOKEN/`
    pub(super) root: String,
}

#[derive(Debug)]
pub(crate) struct Response {
    pub(super) status: u16,
    pub(super) head: String,
    pub(super) body: String,
}

impl Console {
    pub(crate) async fn start(rig: &Rig, flags: &[&str]) -> Self {
        let mut child = start_dlq(&rig.server, &[&["ui"], flags].concat());
        let mut lines = BufReader::new(child.stdout.as_mut().unwrap()).lines();
        let Some(url) = timeout(DEADLINE, lines.next_line()).await.unwrap().unwrap() else {
            panic!("no address: {:?}", child.wait_with_output().await);
        };
        let (host, path) = url
            .strip_prefix("http://")
            .unwrap()
            .split_once('/')
            .unwrap();
        Self {
            host: host.to_owned(),
            root: format!("/{path}"),
            child,
            url,
        }
    }

    /// Sends a request with exactly these header lines, besides those of its framing.
    pub(super) async fn send(&self, request: &str, headers: &[&str], body: &str) -> Response {
        let headers = headers.join("\r\n");
        let length = body.len();
        let request = format!(
            "{request} HTTP/1.1\r\n{headers}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
        );
        let mut stream = TcpStream::connect(&self.host).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        let read = timeout(DEADLINE, stream.read_to_string(&mut response)).await;
        read.unwrap().unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        Response {
            status: head.split(' ').nth(1).unwrap().parse().unwrap(),
            head: head.to_owned(),
            body: body.to_owned(),
        }
    }

    pub(super) async fn get(&self, page: &str) -> Response {
        let host = format!("Host: {}", self.host);
        self.send(&format!("GET {}{page}", self.root), &[&host], "")
            .await
    }

    /// Submits a form as a page of the console does.
    pub(crate) async fn post(&self, page: &str, form: &str) -> Response {
        let host = format!("Host: {}", self.host);
        let origin = format!("Origin: http://{}", self.host);
        self.send(
            &format!("POST {}{page}", self.root),
            &[&host, &origin],
            form,
        )
        .await
    }

    /// Waits until a page contains a text, and returns its HTML.
    pub(crate) async fn shows(&self, page: &str, text: &str) -> String {
        eventually(text, async || {
            let html = self.get(page).await.body;
            if html.contains(text) {
                Ok(html)
            } else {
                Err(html)
            }
        })
        .await
    }

    /// Starts a job, waits for the heading of its preview, and returns `id=N`.
    pub(crate) async fn preview(&self, form: &str, heading: &str) -> String {
        let started = self.post("preview", form).await;
        let mut lines = started.head.lines();
        let id = lines.find_map(|line| line.strip_prefix("location: job?"));
        let id = id.unwrap_or_else(|| panic!("{started:?}"));
        self.shows(&format!("job?{id}"), heading).await;
        id.to_owned()
    }

    /// The most memory that it has used, in KiB.
    pub(super) fn peak_kib(&self) -> u64 {
        let status = format!("/proc/{}/status", self.child.id().unwrap());
        let status = std::fs::read_to_string(status).unwrap();
        let (_, rest) = status.split_once("VmHWM:").unwrap();
        rest.split_whitespace().next().unwrap().parse().unwrap()
    }

    /// Ctrl-C.
    pub(super) async fn interrupt(self) -> Output {
        let id = Pid::from_raw(self.child.id().unwrap().try_into().unwrap()).unwrap();
        kill_process(id, Signal::INT).unwrap();
        let output = timeout(DEADLINE, self.child.wait_with_output()).await;
        output.unwrap().unwrap()
    }
}

/// Writes a configuration, and returns its path.
pub(super) fn configure(rig: &Rig, settings: &Settings) -> String {
    let path = rig.folder().join("console.toml");
    std::fs::write(&path, settings.text()).unwrap();
    path.to_str().unwrap().to_owned()
}

/// Stores a dead letter with the body `{"number":N}` for each number. Every 50th has the reason
/// `sink_refused`, the others `payload_too_large`.
pub(crate) async fn store_letters(rig: &Rig, numbers: RangeInclusive<u64>) {
    let parts = numbers.flat_map(|number| {
        let rejection = if number % 50 == 0 {
            (Stage::Sink, ReasonCode::SinkRefused)
        } else {
            (Stage::Size, ReasonCode::PayloadTooLarge)
        };
        let original = envelope(number).payload(format!("{{\"number\":{number}}}"));
        letter(&original.build(), rejection, Format::Json, 65_536)
    });
    rig.client.store_parts("dlq.src", parts.collect()).await;
}

pub(crate) async fn count(rig: &Rig, stream: &str) -> u64 {
    let info = rig.client.stream_info(stream).await;
    info["state"]["messages"].as_u64().unwrap()
}
