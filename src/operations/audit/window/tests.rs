use super::*;
use crate::operations::audit::messages::sequences_between;

/// When the stream was created.
const CREATED: Timestamp = Timestamp(1_000_000);
/// When the stream stored its messages.
const STORED: Timestamp = Timestamp(5_000_000);

const fn message(sequence: u64) -> Identity {
    Identity {
        sequence,
        stored_at: STORED,
    }
}

/// A window with the message 1, which must have this many records.
fn window_with(status: Status, expected: usize) -> Window {
    let mut window = Window::new(1, 1, CREATED);
    if status != Status::Gone {
        window.add_message(message(1), status, expected);
    }
    window
}

/// The tally of a window, in which all that is unaccounted for is missing.
fn tally_of(window: Window) -> Tally {
    let last = u64::try_from(window.slots.len()).unwrap();
    let mut tally = Tally::default();
    for sequence in window.finish(&sequences_between(1, last), &mut tally) {
        tally.add(sequence, Outcome::Missing);
    }
    tally
}

fn outcome_of(window: Window) -> Outcome {
    let tally = tally_of(window);
    let mut outcomes = Outcome::NAMES.into_iter().map(|(outcome, ..)| outcome);
    outcomes.find(|outcome| tally.count(*outcome) == 1).unwrap()
}

#[test]
fn status_records_and_dead_letter_give_one_outcome() {
    // The status, the expected and the found records, whether there is a dead letter.
    let cases = [
        (Status::Settled, 1, 1, false, Outcome::Stored),
        (Status::Settled, 1, 1, true, Outcome::Stored),
        (Status::Settled, 0, 1, false, Outcome::Stored),
        (Status::Settled, 1, 2, false, Outcome::Doubled),
        (Status::Settled, 1, 0, true, Outcome::DeadLettered),
        (Status::Settled, 0, 0, false, Outcome::Skipped),
        (Status::Settled, 1, 0, false, Outcome::Missing),
        (Status::NotConsumed, 0, 0, false, Outcome::NotConsumed),
        (Status::NotConsumed, 0, 1, false, Outcome::Stored),
        (Status::NearStart, 1, 0, false, Outcome::NotConsumed),
        (Status::Unsettled, 0, 0, false, Outcome::Unsettled),
        (Status::Unsettled, 0, 2, false, Outcome::Unsettled),
        (Status::Gone, 0, 1, false, Outcome::Gone),
        (Status::Gone, 0, 2, false, Outcome::Doubled),
    ];
    for case @ (status, expected, found, has_letter, outcome) in cases {
        let mut window = window_with(status, expected);
        if has_letter {
            window.add_letter(1, Some(STORED), STORED);
        }
        for _ in 0..found {
            window.record(message(1).into());
        }
        assert_eq!(outcome_of(window), outcome, "{case:?}");
    }
}

#[test]
fn a_message_with_items_needs_a_row_for_each() {
    for (items, has_duplicates, outcome) in [
        (3, false, Outcome::Stored),
        (2, false, Outcome::Missing),
        (3, true, Outcome::Doubled),
    ] {
        let mut window = window_with(Status::Settled, 3);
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
        window.add_letter(1, Some(earlier), STORED);
        window.add_letter(1, None, earlier);
        tally_of(window)
    };
    assert!(with_leftovers(Status::Settled).missing.contains(1));
    assert!(with_leftovers(Status::Gone).untraced.contains(1));
}

#[test]
fn messages_that_are_gone_are_split_by_their_traces() {
    let mut window = Window::new(1, 3, CREATED);
    window.record(message(1).into());
    window.add_letter(2, Some(STORED), STORED);
    let tally = tally_of(window);
    assert_eq!(tally.count(Outcome::Gone), 3);
    assert_eq!(tally.gone_stored, 1);
    assert_eq!(tally.gone_dead_lettered, 1);
    assert_eq!(Vec::from_iter(tally.untraced), [3]);
}

#[test]
fn near_the_start_of_the_durable_the_first_record_marks_the_start() {
    let mut window = Window::new(1, 3, CREATED);
    for sequence in 1..=3 {
        window.add_message(message(sequence), Status::NearStart, 1);
    }
    window.record(message(2).into());
    let tally = tally_of(window);
    assert_eq!(tally.count(Outcome::NotConsumed), 1);
    assert_eq!(Vec::from_iter(tally.missing), [3]);
}
