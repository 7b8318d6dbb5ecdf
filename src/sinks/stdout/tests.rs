//! The stdout sink, on real pipes, sockets and files.

use std::io::Read;
use std::ops::RangeInclusive;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::thread::{self, JoinHandle};

use jetsink_conformance::{self as conformance, Rig, write_now};
use jetsink_delivery::{self as delivery, BatchOrder};
use jetsink_message::envelope::Envelope;
use jetsink_message::record::{PayloadMode, RecordContent};
use jetsink_sinks_kit::conformance::{large_message, message, messages};
use tempfile::NamedTempFile;

use super::*;

fn sink_of_payloads(output: impl Into<OwnedFd>) -> StdoutSink {
    let settings = StdoutSettings {
        record: RecordContent::Payload,
        ..StdoutSettings::default()
    };
    StdoutSink::with_output(settings, File::from(output.into())).unwrap()
}

fn payloads(sequences: RangeInclusive<u64>) -> String {
    let lines: Vec<_> = sequences.map(|n| format!("{{\"n\":{n}}}\n")).collect();
    lines.concat()
}

fn read_to_end(reader: impl Read + Send + 'static) -> JoinHandle<String> {
    thread::spawn(move || io::read_to_string(reader).unwrap())
}

/// Writes with a timeout that a reader who does not read soon exceeds. Returns the faults.
async fn write_briefly(sink: &StdoutSink, envelopes: Vec<Envelope>) -> Vec<Fault> {
    let batch = conformance::admit(envelopes);
    let timeout = Duration::from_millis(300);
    let outcome = delivery::write(batch, sink, Turn::now(), timeout, BatchOrder::Kept).await;
    outcome.failed.into_iter().map(|(_, fault)| fault).collect()
}

#[tokio::test]
async fn stdout_conforms() {
    conformance::run(async || {
        let file = NamedTempFile::new().unwrap();
        let settings = StdoutSettings {
            record: RecordContent::Full,
            payload_mode: PayloadMode::JsonOnly,
            ..StdoutSettings::default()
        };
        let sequences = |text: String| {
            let sequence = |line| {
                serde_json::from_str::<serde_json::Value>(line).unwrap()["stream_sequence"].as_u64()
            };
            text.lines().map(|line| sequence(line).unwrap()).collect()
        };
        Rig {
            sink: Arc::new(StdoutSink::with_output(settings, file.reopen().unwrap()).unwrap()),
            stored: Box::new(move || sequences(std::fs::read_to_string(&file).unwrap())),
            ordered: true,
            refused: Some(Envelope {
                payload: "{\"n\":3,\"n\":3}".into(),
                ..message(3)
            }),
            largest: large_message(2, 9 << 20),
        }
    })
    .await;
}

#[tokio::test]
async fn only_the_whole_lines_that_a_reader_took_before_it_left_are_stored() {
    for (bytes, first_unread) in [(0, 1), (payloads(1..=2).len() + 3, 3)] {
        let (reader, writer) = io::pipe().unwrap();
        let sink = sink_of_payloads(writer);
        let reading = read_to_end(reader.take(bytes as u64));
        let failed = write_now(&sink, messages(1..=5)).await;
        reading.join().unwrap();

        let (sequences, faults): (Vec<_>, Vec<_>) = failed.into_iter().unzip();
        assert_eq!(sequences, Vec::from_iter(first_unread..=5));
        let is_down = |fault: &Fault| matches!(fault, Fault::SinkDown { .. });
        assert!(faults.iter().all(is_down), "{faults:?}");
        assert!(is_down(&sink.probe().await.unwrap_err()));
        assert_eq!(sink.close(Duration::MAX).await, Ok(()));
    }
}

#[tokio::test]
async fn a_reader_that_pauses_beyond_the_timeout_gets_each_line_once() {
    let (reader, writer) = io::pipe().unwrap();
    let sink = sink_of_payloads(writer);
    for batch in [1..=5, 6..=10, 1..=5] {
        assert_eq!(write_briefly(&sink, messages(batch)).await.len(), 5);
    }
    let reading = read_to_end(reader);
    assert_eq!(sink.probe().await, Ok(()));
    assert_eq!(write_now(&sink, messages(1..=10)).await, []);
    drop(sink);
    assert_eq!(reading.join().unwrap(), payloads(1..=10));
}

#[tokio::test]
async fn a_full_socket_that_does_not_block_gets_each_line_once() {
    let (reader, writer) = UnixStream::pair().unwrap();
    writer.set_nonblocking(true).unwrap();
    let sink = sink_of_payloads(writer);
    let batch = || vec![large_message(1, 4 << 20), message(2)];
    assert_eq!(write_briefly(&sink, batch()).await.len(), 2);
    let reading = read_to_end(reader);
    assert_eq!(sink.probe().await, Ok(()));
    assert_eq!(write_now(&sink, batch()).await, []);
    drop(sink);
    let text = reading.join().unwrap();
    assert_eq!(text.lines().count(), 2);
    assert!(text.ends_with(&payloads(2..=2)));
}

#[tokio::test]
async fn the_next_reader_of_a_named_pipe_gets_a_torn_line_ended_and_written_again() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("pipe");
    let made = std::process::Command::new("mkfifo").arg(&path).status();
    assert!(made.unwrap().success());
    let first_reader = thread::spawn({
        let path = path.clone();
        move || File::open(path).unwrap().read_exact(&mut [0]).unwrap()
    });
    let sink = sink_of_payloads(File::create(&path).unwrap());
    let batch = || vec![large_message(1, 4 << 20), message(2)];
    assert_eq!(write_now(&sink, batch()).await.len(), 2);
    first_reader.join().unwrap();

    let reading = read_to_end(File::open(&path).unwrap());
    assert_eq!(write_now(&sink, batch()).await, []);
    drop(sink);
    let text = reading.join().unwrap();
    let is_json = |line| serde_json::from_str::<serde_json::Value>(line).is_ok();
    let are_whole: Vec<_> = text.lines().map(is_json).collect();
    assert_eq!(are_whole, [false, true, true]);
}
