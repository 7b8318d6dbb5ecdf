//! Dead letters of more than two parts: the daemon writes them, and every command takes them whole.

use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::{Format, Part};
use jetsink_harness::{Daemon, Jetsink, Rig, RigPlan, dlq, letter, on_both};
use jetsink_message::envelope::builder::envelope;
use serde_json::json;

const SIZE: (Stage, ReasonCode) = (Stage::Size, ReasonCode::PayloadTooLarge);

fn body(seed: u64) -> Vec<u8> {
    (0..50_000)
        .map(|index| u8::try_from((index + seed) % 251).unwrap())
        .collect()
}

async fn left(rig: &Rig, stream: &str) -> u64 {
    rig.client.stream_info(stream).await["state"]["messages"]
        .as_u64()
        .unwrap()
}

async fn bodies(rig: &Rig) -> Vec<Vec<u8>> {
    rig.client
        .messages("SRC")
        .await
        .into_iter()
        .map(|message| message.payload)
        .collect()
}

#[tokio::test]
async fn the_only_copy_goes_into_a_stream_of_small_messages_and_comes_back() {
    on_both(async |kind| {
        let plan = RigPlan::default().on(kind).source("retention", "workqueue");
        let rig = plan.dead_letters("max_msg_size", 16_384).start().await;
        rig.client.publish("src.bad", body(0)).await;
        let mut daemon = Daemon::start(&rig.settings_for_small(), &[]);
        rig.drained().await;
        daemon.ready().await;
        daemon.stop().await;
        assert_eq!((left(&rig, "SRC").await, left(&rig, "DLQ").await), (0, 4));

        let file = rig.folder().join("letters");
        let file = file.to_str().unwrap();
        dlq(&rig.server, &["export", "--stream", "DLQ", "-o", file])
            .await
            .assert_success();
        rig.client
            .create_stream(&json!({ "name": "COPY", "subjects": ["copy.>"] }))
            .await;
        dlq(
            &rig.server,
            &[
                "import", file, "--stream", "COPY", "--to", "copy.x", "--yes",
            ],
        )
        .await
        .assert_success();
        assert!(
            dlq(&rig.server, &["show", "4", "--raw", "--stream", "COPY"])
                .await
                .assert_success()
                .out
                == body(0)
        );
        dlq(&rig.server, &["redrive", "--stream", "COPY", "--yes"])
            .await
            .assert_success();
        assert!(bodies(&rig).await == [body(0)]);
        assert_eq!(left(&rig, "COPY").await, 0);
    })
    .await;
}

/// A daemon publishes many dead letters side by side, so the parts of one are far apart.
#[tokio::test]
async fn parts_are_found_among_those_of_many_other_letters() {
    const LETTERS: u64 = 64;
    let rig = Rig::start().await;
    let of = |sequence| {
        letter(
            &envelope(sequence).payload(body(sequence)).build(),
            SIZE,
            Format::Json,
            3_500,
        )
    };
    let letters: Vec<Vec<Part>> = (1..=LETTERS).map(of).collect();
    assert_eq!(letters[0].len(), 32);
    let parts = (0..32).flat_map(|number| letters.iter().map(move |parts| parts[number].clone()));
    rig.client.store_parts("dlq.src", parts.collect()).await;

    let listed = dlq(&rig.server, &["ls", "--stream", "DLQ", "--format", "json"])
        .await
        .assert_success();
    assert_eq!((listed.lines().len(), listed.err.as_str()), (64, ""));
    for sequence in ["1", "1985"] {
        let shown = dlq(&rig.server, &["show", sequence, "--raw", "--stream", "DLQ"])
            .await
            .assert_success();
        assert!(shown.out == body(1), "{sequence}");
    }
    let first = dlq(
        &rig.server,
        &["redrive", "--limit", "1", "--dry-run", "--stream", "DLQ"],
    )
    .await
    .assert_success();
    assert_eq!(
        first.err, "",
        "the parts of the others are not read, and not missing"
    );
    dlq(
        &rig.server,
        &["redrive", "--sequence", "2", "--stream", "DLQ", "--yes"],
    )
    .await
    .assert_success();
    assert!(bodies(&rig).await == [body(2)]);
    let ran = dlq(
        &rig.server,
        &[
            "discard",
            "--all",
            "--because",
            "x",
            "--stream",
            "DLQ",
            "--yes",
        ],
    )
    .await
    .assert_success();
    assert_eq!(
        (ran.text().as_str(), left(&rig, "DLQ").await),
        ("discarded 63, kept 0\n", 0)
    );
}

#[tokio::test]
async fn verify_takes_the_sequences_of_several_parts_of_one_letter() {
    let rig = Rig::start().await;
    let of = |sequence| {
        letter(
            &envelope(sequence).payload(body(0)).build(),
            SIZE,
            Format::Json,
            30_000,
        )
    };
    assert_eq!(
        rig.client
            .store_parts("dlq.src", [of(1), of(2)].concat())
            .await,
        [1, 2, 3, 4]
    );
    let file = rig.folder().join("jetsink.toml");
    std::fs::write(&file, rig.settings_for_small().text()).unwrap();
    let verify = async |flag, second| {
        let line = format!("verify {flag} DLQ --sequence 1 --sequence {second}");
        let output = Jetsink::line(&line).config(&file).run().await;
        (output.code, output.combined())
    };
    for (flag, second, code, words) in [
        ("--dead-letter-stream", "2", 1, "50000 bytes"),
        (
            "--dead-letter-stream",
            "3",
            65,
            "are not parts of one dead letter",
        ),
        ("--stream", "2", 65, "give --sequence once"),
    ] {
        let said = verify(flag, second).await;
        assert!(said.0 == Some(code) && said.1.contains(words), "{said:?}");
    }
}
