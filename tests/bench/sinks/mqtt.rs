//! The mqtt sink with QoS 1, and a bare loop that writes ready packets to a socket and counts the responses. Both use MQTT 3.1.1 and
//! 100 unconfirmed messages.

use std::ops::Range;

use jetsink_harness::servers::Mosquitto;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use crate::shared::per_second;
use crate::{Options, Rates, TIMEOUT, open, write};

const WINDOW: usize = 100;
/// Bytes of a PUBACK of MQTT 3.1.1.
const PUBACK: usize = 4;

pub(crate) async fn compare(options: &Options) {
    let broker = Mosquitto::start("allow_anonymous true").await;
    let port = broker.port();
    let sink = format!(
        "[sink]\ntype = \"mqtt\"\n[sink.mqtt]\nurl = \"mqtt://127.0.0.1:{port}\"\nclient_id = \"bench\"\nversion = \"3.1.1\"\n"
    );
    let (sink, batches) = open(&sink).await;
    let mut rates = Rates::default();
    for round in 0..options.rounds {
        let sequences = round * options.messages..(round + 1) * options.messages;
        rates.bare.push(bare(port, sequences.clone()).await);
        rates.sink.push(write(&sink, batches, sequences).await);
    }
    rates.print("mqtt");
}

async fn bare(port: u16, sequences: Range<u64>) -> f64 {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    socket.set_nodelay(true).unwrap();
    socket
        .write_all(b"\x10\x10\x00\x04MQTT\x04\x02\x00\x3c\x00\x04bare")
        .await
        .unwrap();
    let mut answer = [0; PUBACK];
    socket.read_exact(&mut answer).await.unwrap();
    assert_eq!(answer, [0x20, 2, 0, 0], "the broker accepts the client");
    let count = sequences.end - sequences.start;
    let packets: Vec<Vec<u8>> = (0..count)
        .map(|number| packet(number % 60_000 + 1))
        .collect();
    let (mut answers, mut sent, mut confirmed) = (vec![0; 64 * 1024], 0, 0);
    let began = Instant::now();
    while confirmed / PUBACK < packets.len() {
        let end = packets.len().min(confirmed / PUBACK + WINDOW);
        if end > sent {
            socket
                .write_all(&packets[sent..end].concat())
                .await
                .unwrap();
            sent = end;
        }
        confirmed += timeout(TIMEOUT, socket.read(&mut answers))
            .await
            .unwrap()
            .unwrap();
    }
    per_second(count, began.elapsed())
}

/// A PUBLISH with QoS 1 and 256 bytes.
fn packet(id: u64) -> Vec<u8> {
    let topic = b"orders/1";
    let length = u16::try_from(2 + topic.len() + 2 + 256).unwrap();
    let mut packet = vec![
        0x32,
        u8::try_from(length % 128).unwrap() | 0x80,
        u8::try_from(length / 128).unwrap(),
    ];
    packet.extend([0, 8]);
    packet.extend(topic);
    packet.extend(u16::try_from(id).unwrap().to_be_bytes());
    packet.extend([b'x'; 256]);
    packet
}
