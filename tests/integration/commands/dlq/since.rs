//! With `--since`, the commands do not read messages that are much older.

use jetsink_base::clock::Timestamp;
use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::Format;
use jetsink_harness::{Rig, RigPlan, ServerKind, dlq, letter, small};
use jetsink_message::envelope::builder::envelope;
use jetsink_nats::StreamPages;

use crate::nats::fixture::{connect, connection_settings};

const SIZE: (Stage, ReasonCode) = (Stage::Size, ReasonCode::PayloadTooLarge);

async fn letters(rig: &Rig, numbers: std::ops::RangeInclusive<u64>) {
    let parts =
        numbers.flat_map(|number| letter(&envelope(number).build(), SIZE, Format::Json, 65_536));
    rig.client.store_parts("dlq.src", parts.collect()).await;
}

#[tokio::test]
async fn much_older_letters_are_not_read() {
    let rig = Rig::start().await;
    // The commands count each message that they read and that is not a dead letter.
    rig.client.publish_many("dlq.src", small(3_000)).await;
    letters(&rig, 1..=1).await;
    for command in [
        &["ls"][..],
        &["stats"],
        &["export"],
        &["redrive", "--dry-run"],
    ] {
        let looked_at = async |since| {
            let words = [command, &["--stream", "DLQ", "--since", since]].concat();
            let said = dlq(&rig.server, &words).await.assert_success().err;
            let count = said.split_once(" messages are not dead letters and were skipped");
            count.map_or(0, |(count, _)| {
                count.lines().last().unwrap().parse::<u64>().unwrap()
            })
        };
        assert_eq!(
            looked_at("2000-01-01T00:00:00Z").await,
            3_000,
            "{command:?}"
        );
        let looked_at = looked_at("2099-01-01T00:00:00Z").await;
        assert!(
            looked_at <= 500,
            "{command:?}: {looked_at} messages that are all too old"
        );
    }
}

#[tokio::test]
async fn the_beginning_of_a_time_is_found_among_gaps() {
    for kind in [ServerKind::New, ServerKind::Old] {
        let rig = RigPlan::default().on(kind).start().await;
        rig.client.publish_many("dlq.src", small(6_000)).await;
        let gone: Vec<u64> = (1_000..=5_000)
            .filter(|sequence| sequence % 700 != 0)
            .collect();
        rig.client.delete_many("DLQ", &gone).await;
        let connection = connect(&connection_settings(&rig.server)).await;
        let (mut pages, state) = StreamPages::open(&connection, "DLQ").await.unwrap();
        for wanted in [1, 999, 1_400, 3_500, 5_001, 6_000] {
            let time = pages.get(wanted).await.unwrap().unwrap().stored_at;
            let found = pages
                .first_since(time, (state.first, state.last))
                .await
                .unwrap();
            let needless = (found..wanted)
                .filter(|sequence| gone.binary_search(sequence).is_err())
                .count();
            assert!(
                found <= wanted && needless <= 500,
                "{kind:?}: {found} for {wanted}"
            );
        }
        let later = Timestamp(i64::MAX);
        let found = pages
            .first_since(later, (state.first, state.last))
            .await
            .unwrap();
        assert!(found > 5_500, "{kind:?}: {found}");
    }
}
