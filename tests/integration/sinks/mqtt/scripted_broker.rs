//! A broker whose responses a test decides, for what mosquitto and nats-server never do.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Buf as _;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

/// The Reason String of every failure.
pub(super) const EXPLANATION: &str = "tenant is suspended";
/// The Server Reference of every CONNACK and DISCONNECT that redirects.
pub(super) const OTHER_SERVER: &str = "other.example:1883";

/// What the broker does with a message.
#[derive(Clone, Copy, Debug)]
pub(super) enum Reply {
    /// PUBACK with this code, whatever the QoS.
    Ack(u8),
    /// DISCONNECT with this code.
    Disconnect(u8),
    HangUp,
}

pub(super) struct Script {
    /// The CONNACK code for a client id.
    pub(super) on_connect: Box<dyn FnMut(&str) -> u8 + Send>,
    /// The reply to the message with this `n` in its body.
    pub(super) on_publish: Box<dyn FnMut(u64) -> Reply + Send>,
    /// Server Keep Alive, in seconds. The broker enforces it.
    pub(super) keep_alive: Option<u8>,
    pub(super) seen: FetchResult,
}

#[derive(Debug, Default)]
pub(super) struct FetchResult {
    /// The client id of each connection.
    pub(super) connects: Vec<String>,
    pub(super) stored: Vec<u64>,
    /// The MQTT 5 properties of each stored message.
    pub(super) properties: Vec<String>,
    pub(super) pings: usize,
}

pub(super) struct ScriptedBroker {
    port: u16,
    script: Arc<Mutex<Script>>,
    _serving: AbortOnDropHandle<()>,
}

impl ScriptedBroker {
    pub(super) async fn start(on_publish: impl FnMut(u64) -> Reply + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let script = Arc::new(Mutex::new(Script {
            on_connect: Box::new(|_| 0),
            on_publish: Box::new(on_publish),
            keep_alive: None,
            seen: FetchResult::default(),
        }));
        let shared = Arc::clone(&script);
        let serving = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                stream.set_nodelay(true).unwrap();
                connections.spawn(serve(BufReader::new(stream), Arc::clone(&shared)));
            }
        });
        Self {
            port,
            script,
            _serving: AbortOnDropHandle::new(serving),
        }
    }

    pub(super) const fn port(&self) -> u16 {
        self.port
    }

    pub(super) fn script(&self) -> MutexGuard<'_, Script> {
        self.script.lock().unwrap()
    }
}

async fn serve(mut stream: BufReader<TcpStream>, script: Arc<Mutex<Script>>) -> io::Result<()> {
    let (_, connect) = read_packet(&mut stream).await?;
    let is_v5 = connect[6] == 5;
    let client_id = take_text(&mut &connect[10 + usize::from(is_v5)..]);
    let (code, keep_alive) = {
        let mut script = script.lock().unwrap();
        script.seen.connects.push(client_id.clone());
        ((script.on_connect)(&client_id), script.keep_alive)
    };
    let stated = keep_alive.map_or_else(
        || explained(code),
        |seconds| vec![code, 3, 0x13, 0, seconds],
    );
    stream
        .write_all(&packet(
            0x20,
            &[&[0], if is_v5 { &stated[..] } else { &stated[..1] }],
        ))
        .await?;
    let silence = Duration::from_millis(1500) * keep_alive.map_or(1000, u32::from);
    let mut is_open = code == 0;
    while is_open {
        let (first, content) = timeout(silence, read_packet(&mut stream)).await??;
        let response;
        (response, is_open) = respond(&mut script.lock().unwrap(), first, &content, is_v5);
        stream.write_all(&response).await?;
    }
    // Closing with unread bytes would reset the connection, and could discard the last response.
    stream.shutdown().await?;
    stream.read_to_end(&mut Vec::new()).await.map(drop)
}

/// The response to a packet, and whether the connection stays open.
fn respond(script: &mut Script, first: u8, mut content: &[u8], is_v5: bool) -> (Vec<u8>, bool) {
    if first == 0xc0 {
        script.seen.pings += 1;
        return (packet(0xd0, &[]), true);
    }
    if first >> 4 != 3 {
        return (Vec::new(), false);
    }
    let _topic = take_text(&mut content);
    let id = content.get_u16().to_be_bytes();
    let length = if is_v5 { take_length(&mut content) } else { 0 };
    let (properties, body) = content.split_at(length);
    let number = serde_json::from_slice::<Value>(body).unwrap()["n"]
        .as_u64()
        .unwrap();
    match (script.on_publish)(number) {
        Reply::Ack(code) => {
            if code < 0x80 {
                script.seen.stored.push(number);
                script
                    .seen
                    .properties
                    .push(String::from_utf8_lossy(properties).into_owned());
            }
            (
                packet(
                    0x40,
                    &[&id, &if is_v5 { explained(code) } else { Vec::new() }],
                ),
                true,
            )
        }
        Reply::Disconnect(code) => (packet(0xe0, &[&explained(code)]), false),
        Reply::HangUp => (Vec::new(), false),
    }
}

/// A reason code with its properties.
fn explained(code: u8) -> Vec<u8> {
    let mut properties = Vec::new();
    for (identifier, text, applies) in [
        (0x1f, EXPLANATION, code >= 0x80),
        (0x1c, OTHER_SERVER, code == 0x9c),
    ] {
        if applies {
            properties.extend([identifier, 0, text.len().try_into().unwrap()]);
            properties.extend(text.bytes());
        }
    }
    [
        &[code, properties.len().try_into().unwrap()][..],
        &properties,
    ]
    .concat()
}

/// A packet of less than 128 bytes.
fn packet(first: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    [&[first, content.len().try_into().unwrap()][..], &content].concat()
}

fn take_text(bytes: &mut &[u8]) -> String {
    let length = bytes.get_u16();
    String::from_utf8(bytes.copy_to_bytes(length.into()).into()).unwrap()
}

fn take_length(bytes: &mut &[u8]) -> usize {
    let byte = usize::from(bytes.get_u8());
    if byte < 0x80 {
        byte
    } else {
        byte - 0x80 + (take_length(bytes) << 7)
    }
}

async fn read_packet(stream: &mut BufReader<TcpStream>) -> io::Result<(u8, Vec<u8>)> {
    let first = stream.read_u8().await?;
    let mut length = Vec::new();
    while length.last().is_none_or(|byte| *byte >= 0x80) {
        length.push(stream.read_u8().await?);
    }
    let mut content = vec![0; take_length(&mut &length[..])];
    stream.read_exact(&mut content).await?;
    Ok((first, content))
}
