use super::*;
use crate::audit::messages::sequences_between;

/// When the stream was created.
const CREATED: Timestamp = Timestamp(1_000_000);
/// When the stream stored its messages.
const STORED: Timestamp = Timestamp(5_000_000);

const SETTLED: SequenceStatus = delivered(false, false);
const NEAR_START: SequenceStatus = delivered(true, false);
const ABOVE_FLOOR: SequenceStatus = delivered(false, true);

const fn delivered(is_near_start: bool, is_above_floor: bool) -> SequenceStatus {
    SequenceStatus::Delivered(DeliveryStatus {
        durable: 0,
        is_near_start,
        is_above_floor,
    })
}

const fn message(sequence: u64) -> Identity {
    Identity {
        sequence,
        stored_at: STORED,
    }
}

/// A window with the message 1, which must have this many records.
fn window_with(status: SequenceStatus, expected: usize) -> AuditWindow {
    let mut window = AuditWindow::new(1, 1, CREATED);
    if status != SequenceStatus::Gone {
        window.add_message(message(1), status, expected);
    }
    window
}

/// The tally of a window, in which every settled message without a trace is missing. The server
/// counts one unsettled message.
fn tally_of(window: AuditWindow) -> AuditTally {
    let last = u64::try_from(window.slots.len()).unwrap();
    let mut tally = AuditTally::default();
    let mut unaccounted = UnaccountedSequences::default();
    window.finish(&sequences_between(1, last), &mut tally, &mut unaccounted);
    tally.add_absent(&unaccounted.settled, None);
    for in_flight in unaccounted.in_flight.values_mut() {
        in_flight.unsettled = 1;
        in_flight.count_unsettled(&mut tally);
    }
    tally
}

fn outcome_of(window: AuditWindow) -> AuditOutcome {
    let tally = tally_of(window);
    let mut outcomes = AuditOutcome::NAMES.into_iter().map(|(outcome, ..)| outcome);
    outcomes.find(|outcome| tally.count(*outcome) == 1).unwrap()
}

#[test]
fn status_records_and_dead_letter_give_one_outcome() {
    // The status, the expected and the found records, the dead letter.
    let cases = [
        (SETTLED, 1, 1, DeadLetterStatus::None, AuditOutcome::Stored),
        (
            SETTLED,
            1,
            1,
            DeadLetterStatus::Present,
            AuditOutcome::Stored,
        ),
        (SETTLED, 0, 1, DeadLetterStatus::None, AuditOutcome::Stored),
        (SETTLED, 1, 2, DeadLetterStatus::None, AuditOutcome::Doubled),
        (
            SETTLED,
            1,
            0,
            DeadLetterStatus::Present,
            AuditOutcome::DeadLettered,
        ),
        (SETTLED, 0, 0, DeadLetterStatus::None, AuditOutcome::Skipped),
        (SETTLED, 1, 0, DeadLetterStatus::None, AuditOutcome::Missing),
        (
            SETTLED,
            1,
            0,
            DeadLetterStatus::Discarded,
            AuditOutcome::Discarded,
        ),
        (
            SETTLED,
            1,
            1,
            DeadLetterStatus::Discarded,
            AuditOutcome::Stored,
        ),
        (
            ABOVE_FLOOR,
            1,
            1,
            DeadLetterStatus::None,
            AuditOutcome::Stored,
        ),
        (
            ABOVE_FLOOR,
            1,
            0,
            DeadLetterStatus::Present,
            AuditOutcome::DeadLettered,
        ),
        (
            ABOVE_FLOOR,
            1,
            0,
            DeadLetterStatus::None,
            AuditOutcome::Unsettled,
        ),
        (
            ABOVE_FLOOR,
            1,
            2,
            DeadLetterStatus::None,
            AuditOutcome::Unsettled,
        ),
        (
            SequenceStatus::NotConsumed,
            0,
            0,
            DeadLetterStatus::None,
            AuditOutcome::NotConsumed,
        ),
        (
            SequenceStatus::NotConsumed,
            0,
            1,
            DeadLetterStatus::None,
            AuditOutcome::Stored,
        ),
        (
            NEAR_START,
            1,
            0,
            DeadLetterStatus::None,
            AuditOutcome::NotConsumed,
        ),
        (
            SequenceStatus::Undelivered,
            0,
            0,
            DeadLetterStatus::None,
            AuditOutcome::Unsettled,
        ),
        (
            SequenceStatus::Undelivered,
            0,
            2,
            DeadLetterStatus::None,
            AuditOutcome::Unsettled,
        ),
        (
            SequenceStatus::Gone,
            0,
            1,
            DeadLetterStatus::None,
            AuditOutcome::Gone,
        ),
        (
            SequenceStatus::Gone,
            0,
            2,
            DeadLetterStatus::None,
            AuditOutcome::Doubled,
        ),
    ];
    for case @ (status, expected, found, letter, outcome) in cases {
        let mut window = window_with(status, expected);
        window.add_letter(letter, 1, Some(STORED), STORED);
        for _ in 0..found {
            window.record(message(1).into());
        }
        assert_eq!(outcome_of(window), outcome, "{case:?}");
    }
}

#[test]
fn a_message_with_items_needs_a_row_for_each() {
    for (items, has_duplicates, outcome) in [
        (3, false, AuditOutcome::Stored),
        (2, false, AuditOutcome::Missing),
        (3, true, AuditOutcome::Doubled),
    ] {
        let mut window = window_with(SETTLED, 3);
        window.record(StoredRecord {
            items,
            has_duplicates,
            ..message(1).into()
        });
        assert_eq!(outcome_of(window), outcome, "{items} items");
    }
}

#[test]
fn records_and_dead_letters_of_an_earlier_stream_do_not_count() {
    let earlier = Timestamp(CREATED.0 - 1);
    let with_leftovers = |status| {
        let mut window = window_with(status, 1);
        window.record(StoredRecord::new(1, RecordTime::Exact(earlier)));
        window.add_letter(DeadLetterStatus::Present, 1, Some(earlier), STORED);
        window.add_letter(DeadLetterStatus::Present, 1, None, earlier);
        tally_of(window)
    };
    assert!(with_leftovers(SETTLED).missing.contains(1));
    assert!(with_leftovers(SequenceStatus::Gone).untraced.contains(1));
}

#[test]
fn messages_that_are_gone_are_split_by_their_traces() {
    let mut window = AuditWindow::new(1, 4, CREATED);
    window.add_letter(DeadLetterStatus::Discarded, 4, Some(STORED), STORED);
    window.record(message(1).into());
    window.add_letter(DeadLetterStatus::Present, 2, Some(STORED), STORED);
    let tally = tally_of(window);
    assert_eq!(tally.count(AuditOutcome::Gone), 4);
    assert_eq!(tally.gone_discarded, 1);
    assert_eq!(tally.gone_stored, 1);
    assert_eq!(tally.gone_dead_lettered, 1);
    assert_eq!(Vec::from_iter(tally.untraced), [3]);
}

#[test]
fn near_the_start_of_the_durable_the_first_record_marks_the_start() {
    let mut window = AuditWindow::new(1, 3, CREATED);
    for sequence in 1..=3 {
        window.add_message(message(sequence), NEAR_START, 1);
    }
    window.record(message(2).into());
    let tally = tally_of(window);
    assert_eq!(tally.count(AuditOutcome::NotConsumed), 1);
    assert_eq!(Vec::from_iter(tally.missing), [3]);
}

#[test]
fn a_dead_letter_that_outlived_its_discard_counts() {
    let mut window = window_with(SETTLED, 1);
    window.add_letter(DeadLetterStatus::Present, 1, Some(STORED), STORED);
    window.add_letter(DeadLetterStatus::Discarded, 1, Some(STORED), STORED);
    assert_eq!(outcome_of(window), AuditOutcome::DeadLettered);
}

#[test]
fn only_data_that_may_hold_records_leaves_an_audit_incomplete() {
    let mut torn = window_with(SETTLED, 1);
    torn.note_destroyed("a torn line".into());
    assert!(tally_of(torn).is_complete());
    let mut unread = window_with(SETTLED, 1);
    unread.warn("an unknown format".into());
    assert!(!tally_of(unread).is_complete());
}

#[test]
fn a_slot_is_as_small_as_the_size_of_a_window_assumes() {
    assert!(size_of::<SequenceSlot>() <= 24);
}
