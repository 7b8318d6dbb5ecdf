//! Rotation, compression, partitions, names and payloads.

use std::os::unix::fs::symlink;

use bytes::Bytes;
use jetsink_base::reason::ReasonCode;
use jetsink_conformance::DEADLINE;
use jetsink_message::envelope::{Body, Headers};
use jetsink_sinks_kit::disk::DirectoryHandle;
use sha2::{Digest as _, Sha256};

use super::*;

#[tokio::test]
async fn segments_rotate_and_are_compressed() {
    for (compression, ending) in [
        (Compression::Gzip, "ndjson.gz"),
        (Compression::Zstd, "ndjson.zst"),
    ] {
        let directory = TempDir::new().unwrap();
        let settings = FileSettings {
            rotate_bytes: ByteSize(2_000),
            compression,
            ..settings(directory.path())
        };
        let sink = open(&settings);
        for start in (0..100).step_by(10) {
            write_ok(&sink, messages(start..start + 10)).await;
        }
        assert_eq!(sink.close(DEADLINE).await, Ok(()));
        let files = contents(directory.path());
        assert!(
            files.len() >= 5 && files.keys().all(|name| name.ends_with(ending)),
            "{:?}",
            files.keys()
        );
        assert_eq!(sequences(directory.path()), (0..100).collect::<Vec<_>>());
        drop(sink);
        let sink = reopen(&settings);
        write_ok(&sink, messages(0..101)).await;
        assert_eq!(sequences(directory.path()), (0..=100).collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn compression_goes_on_after_a_start_and_a_final_file_wins() {
    let directory = TempDir::new().unwrap();
    let raw = FileSettings {
        rotate_bytes: ByteSize(1),
        ..settings(directory.path())
    };
    let sink = open(&raw);
    write_ok(&sink, messages(1..=3)).await;
    write_ok(&sink, messages(4..=6)).await;
    assert_eq!(sink.close(DEADLINE).await, Ok(()));
    drop(sink);
    let names: Vec<_> = contents(directory.path()).into_keys().collect();
    // The daemon died after it had compressed the first segment, and before it removed the raw
    // file. The second segment is half compressed.
    let text = fs::read(directory.path().join(&names[0])).unwrap();
    fs::write(
        directory.path().join(format!("{}.zst", names[0])),
        zstd::encode_all(text.as_slice(), 1).unwrap(),
    )
    .unwrap();
    fs::write(
        directory
            .path()
            .join(format!(".jetsink/{}.zst.tmp", names[1])),
        b"half",
    )
    .unwrap();
    let sink = reopen(&FileSettings {
        compression: Compression::Zstd,
        ..raw
    });
    assert_eq!(sink.close(DEADLINE).await, Ok(()));
    let files = contents(directory.path());
    assert_eq!(
        files.keys().cloned().collect::<Vec<_>>(),
        [format!("{}.zst", names[0]), format!("{}.zst", names[1])]
    );
    assert_eq!(sequences(directory.path()), (1..=6).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn an_old_segment_is_closed_without_traffic() {
    let directory = TempDir::new().unwrap();
    let settings = settings(directory.path());
    let sink = open(&settings);
    write_ok(&sink, messages(1..=3)).await;
    tokio::time::advance(settings.rotate_age.0).await;
    sink.memory().note_ack_floor(0).await;
    assert!(
        contents(directory.path())
            .into_keys()
            .all(|name| name.ends_with(".ndjson"))
    );
}

#[tokio::test]
async fn many_partitions_share_a_few_open_files() {
    for layout in [Layout::Segments, Layout::OneFilePerMessage] {
        let directory = TempDir::new().unwrap();
        let settings = FileSettings {
            partition: Partition::parse("subject").unwrap(),
            max_open_files: 8,
            ..settings(directory.path())
        };
        let sink = open_as(layout, &settings);
        let batch = || {
            let mut batch = messages(0..600);
            batch.iter_mut().for_each(|envelope| {
                envelope.subject = format!("tenant.{}", envelope.stream_sequence % 300)
            });
            batch
        };
        write_ok(&*sink, batch()).await;
        write_ok(&*sink, batch()).await;
        #[cfg(target_os = "linux")]
        if layout == Layout::Segments {
            let held = fs::read_dir("/proc/self/fd")
                .unwrap()
                .filter_map(|entry| fs::read_link(entry.unwrap().path()).ok())
                .filter(|path| {
                    path.starts_with(directory.path()) && path.to_str().unwrap().contains("ORDERS-")
                })
                .count();
            assert!((2..=8).contains(&held), "{held} files are open");
        }
        assert_eq!(sink.close(DEADLINE).await, Ok(()));
        drop(sink);
        let sink = reopen_as(layout, &settings);
        write_ok(&*sink, batch()).await;
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 301);
        let mut found = sequences(directory.path());
        found.sort_unstable();
        assert_eq!(found, (0..600).collect::<Vec<_>>());
        let of_7: Vec<_> = sequences(&directory.path().join("tenant.7"));
        assert_eq!(of_7, [7, 307]);
    }
}

#[tokio::test]
async fn messages_are_partitioned_by_the_day_they_were_stored_on() {
    let directory = TempDir::new().unwrap();
    let sink = open(&FileSettings {
        partition: Partition::parse("day").unwrap(),
        ..settings(directory.path())
    });
    let mut late = message(2);
    late.stored_at = late.stored_at.plus(Duration::from_secs(86_400));
    write_ok(&sink, vec![message(1), late, message(3)]).await;
    assert_eq!(sequences(&directory.path().join("2026-11-30")), [1, 3]);
    assert_eq!(sequences(&directory.path().join("2026-12-01")), [2]);
}

#[tokio::test]
async fn directories_of_a_template_are_found_again() {
    for layout in [Layout::Segments, Layout::OneFilePerMessage] {
        let directory = TempDir::new().unwrap();
        let settings = FileSettings {
            partition: Partition::parse("{tokens[0]}/hour={timestamp:%H}").unwrap(),
            ..settings(directory.path())
        };
        for _ in 0..2 {
            let sink = reopen_as(layout, &settings);
            write_ok(&*sink, messages(1..=3)).await;
            assert_eq!(
                sequences(&directory.path().join("orders/hour=22")),
                [1, 2, 3]
            );
        }
    }
}

#[test]
fn a_template_makes_a_bounded_number_of_directories() {
    let directory = TempDir::new().unwrap();
    let base = Arc::new(DirectoryHandle::open_base(directory.path()).unwrap());
    for path in ["a/x", "b/y", "a/x"] {
        assert!(base.open_or_create_partition(path, 2).is_ok(), "{path}");
    }
    let refused = base.open_or_create_partition("c", 2).unwrap_err();
    let by = Partition::parse("{subject}").unwrap();
    assert!(
        matches!(refused.fault_opening_partition(&by, "c"), Fault::Refused(_)),
        "{refused}"
    );
}

#[tokio::test]
async fn no_subject_leaves_the_directory() {
    for layout in [Layout::Segments, Layout::OneFilePerMessage] {
        let outside = TempDir::new().unwrap();
        let directory = TempDir::new_in(outside.path()).unwrap();
        let target = TempDir::new().unwrap();
        symlink(target.path(), directory.path().join("linked")).unwrap();
        fs::write(directory.path().join("a-file"), "").unwrap();
        let settings = FileSettings {
            partition: Partition::parse("subject").unwrap(),
            ..settings(directory.path())
        };
        let sink = open_as(layout, &settings);
        let subjects = [
            "../../x",
            "/etc/x",
            "a/b",
            "..",
            ".",
            ".jetsink",
            "a\0b",
            "CON",
            "linked",
            "a-file",
            "x.y",
            &"s".repeat(300),
        ];
        let mut batch = messages(0..12);
        for (envelope, subject) in batch.iter_mut().zip(subjects) {
            envelope.subject = subject.into();
        }
        let failed = write_now(&*sink, batch).await;
        let mut reasons = Vec::new();
        for (sequence, fault) in failed {
            let Fault::Refused(refusal) = fault else {
                panic!("{fault:?}")
            };
            reasons.push((sequence, refusal.reason));
        }
        reasons.sort_unstable();
        let refused = ReasonCode::SinkRefused;
        assert_eq!(
            reasons,
            [(8, refused), (9, refused), (11, ReasonCode::NameTooLong)]
        );
        assert_eq!(fs::read_dir(target.path()).unwrap().count(), 0);
        assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 1);
        assert_eq!(sequences(directory.path()).len(), 9);
    }
}

#[tokio::test]
async fn the_memory_is_not_reached_through_a_link() {
    let directory = TempDir::new().unwrap();
    let target = TempDir::new().unwrap();
    symlink(target.path(), directory.path().join(".jetsink")).unwrap();
    let error = try_open(&settings(directory.path()), "ORDERS", "sink").unwrap_err();
    assert!(matches!(error, OpenError::Down(_)), "{error}");
    assert_eq!(fs::read_dir(target.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn a_full_record_says_everything_about_a_message() {
    let directory = TempDir::new().unwrap();
    let sink = open(&settings(directory.path()));
    let mut envelope = message(7);
    let mut headers = Headers::new();
    headers.append("Nats-Msg-Id", "id \"7\"");
    headers.append("X-A", "1");
    headers.append("x-a", "\u{2028}");
    headers.append("X-A", Bytes::from_static(b"\xff\x00"));
    envelope.headers = headers;
    envelope.payload = Bytes::from_static(b"{\n \"n\": 1.10,\r\n \"big\": 18446744073709551615}\n");
    let mut omitted = message(8);
    omitted.body = Body::Omitted {
        original_size: Some(70_000),
        malformed: false,
    };
    omitted.payload = Bytes::new();
    write_ok(&sink, vec![envelope, omitted]).await;
    let files = contents(directory.path());
    let lines: Vec<_> = files.values().next().unwrap().lines().collect();
    assert_eq!(
        lines,
        [
            "{\"subject\":\"orders.1\",\"stream\":\"ORDERS\",\"stream_sequence\":7,\
             \"timestamp\":\"2026-11-30T22:36:27.322861484Z\",\"message_id\":\"id \\\"7\\\"\",\
             \"idempotency_key\":\"stream-sequence:ORDERS:7\",\
             \"headers\":{\"Nats-Msg-Id\":\"id \\\"7\\\"\",\"X-A\":[\"1\",{\"base64\":\"/wA=\"}],\"x-a\":\"\\u2028\"},\
             \"payload_spelling\":\"7add8b55;;1\\n11\\r0\\n;\\n\",\
             \"payload\":{  \"n\": 1.10,   \"big\": 18446744073709551615}}",
            "{\"subject\":\"orders.2\",\"stream\":\"ORDERS\",\"stream_sequence\":8,\
             \"timestamp\":\"2026-11-30T22:36:27.322911484Z\",\"message_id\":null,\
             \"idempotency_key\":\"stream-sequence:ORDERS:8\",\"headers\":{},\
             \"payload_omitted\":{\"omitted_reason\":\"headers_only\",\"original_size_bytes\":70000},\"payload\":null}",
        ]
    );
}

#[tokio::test]
async fn any_payload_is_one_line_that_parses_alone() {
    let large = "x\u{2028}\n".repeat(140_000);
    let payloads: [&[u8]; 10] = [
        b"a\nb\r\n",
        "\u{2028}\u{85}".as_bytes(),
        b"\0",
        b"",
        b"\xff\xfe\n",
        b"[1,\n2]",
        b"{\"a\":1,\"a\":2}",
        b"\"\\ud83d\"",
        b"1e400000",
        large.as_bytes(),
    ];
    for (record, mode) in [
        (RecordContent::Full, PayloadMode::JsonOrEnvelope),
        (RecordContent::Payload, PayloadMode::JsonOrEnvelope),
        (RecordContent::Payload, PayloadMode::TextEnvelope),
        (RecordContent::Full, PayloadMode::BytesEnvelope),
    ] {
        let directory = TempDir::new().unwrap();
        let sink = open(&FileSettings {
            record,
            payload_mode: mode,
            ..settings(directory.path())
        });
        let mut batch = messages(0..10);
        for (envelope, payload) in batch.iter_mut().zip(payloads) {
            envelope.payload = Bytes::copy_from_slice(payload);
        }
        write_ok(&sink, batch).await;
        let files = contents(directory.path());
        let text = files.values().next().unwrap();
        assert!(!text.contains(['\r', '\u{85}', '\u{2028}', '\u{2029}', '\0']));
        assert_eq!(text.matches('\n').count(), 10);
        for (line, payload) in text.lines().zip(payloads) {
            let parsed: serde_json::Value = serde_json::from_str(line).unwrap();
            let value = if record == RecordContent::Full {
                &parsed["payload"]
            } else {
                &parsed
            };
            if let Some(facts) = value.get("_nats_sinks") {
                assert_eq!(
                    facts["size_bytes"].as_u64(),
                    u64::try_from(payload.len()).ok()
                );
                assert_eq!(facts["sha256"].as_str().unwrap().len(), 64);
                let mut hex = Vec::new();
                jetsink_base::json::write_hex(&Sha256::digest(payload), &mut hex);
                assert_eq!(facts["sha256"].as_str().unwrap().as_bytes(), hex);
                let text = value["payload"].as_str().unwrap();
                if facts["payload_encoding"] == "utf-8" {
                    assert_eq!(text.as_bytes(), payload);
                } else {
                    use base64::Engine as _;
                    assert_eq!(
                        base64::engine::general_purpose::STANDARD
                            .decode(text)
                            .unwrap(),
                        payload
                    );
                }
            } else {
                assert_eq!(
                    *value,
                    serde_json::from_slice::<serde_json::Value>(payload).unwrap()
                );
            }
        }
    }
}
