use super::*;
use crate::GiveUpAfter;
use crate::evidence::Evidence;

const SECOND: Duration = Duration::from_secs(1);

/// One failure of a record that has waited for 30 s.
#[derive(Clone)]
struct Row {
    history: RetryHistory,
    fault: Fault,
    observation: Observation,
    rules: RetryRules,
}

/// The decision, with each step of the backoff as a delay of that many seconds.
#[derive(Debug, PartialEq)]
enum Then {
    Exhausted,
    DestinationFailed,
    Hold,
    AwaitDestination,
    Retry { seconds: u64, batch: usize },
}

const ANY: usize = usize::MAX;

const fn retry(seconds: u64, batch: usize) -> Then {
    Then::Retry { seconds, batch }
}

fn failure(fault: Fault) -> Row {
    let began = Instant::now();
    let mut history = RetryHistory::default();
    history.note_failure(RetryCause::of(&fault), true, 0, began);
    history.lacks_parent = fault.is_missing_reference();
    Row {
        history,
        fault,
        observation: Observation {
            now: began + 30 * SECOND,
            clock_start: began,
            scope: FailureScope::OwnResult,
            others_pass: false,
            is_reachable: true,
            is_counted: false,
            destination: DestinationState::Unsuspected,
        },
        rules: RetryRules {
            max_attempts: 5,
            max_delay: 40 * SECOND,
            ..RetryRules::default()
        },
    }
}

fn unclear() -> Row {
    failure(Fault::transient("502"))
}

fn throttled() -> Row {
    failure(Fault::throttled("503"))
}

fn down() -> Row {
    failure(Fault::sink_down("403"))
}

impl Row {
    fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    /// The record has this many counted failures, each after one stored write. 18 are conclusive.
    fn counted(mut self, failures: u32) -> Self {
        self.history.evidence = Evidence::with_counted(failures);
        self.history.busy_evidence = Evidence::with_counted(failures);
        self.history.backoff_step = 8;
        self.observation.is_counted = true;
        self.observation.others_pass = true;
        self
    }

    fn limit(mut self, seconds: u32) -> Self {
        self.rules.sink.looks_like_bad_messages = true;
        self.rules.give_up_after = Some(GiveUpAfter::Limit(seconds * SECOND));
        self
    }

    fn among(self, scope: FailureScope) -> Self {
        self.with(|row| row.observation.scope = scope)
    }

    fn at(self, destination: DestinationState) -> Self {
        self.with(|row| row.observation.destination = destination)
    }

    fn step(&self) -> RetryDecision {
        let delay_of = |step| step * SECOND;
        next_step(
            self.history,
            &self.fault,
            &self.observation,
            &self.rules,
            delay_of,
        )
    }

    fn then(&self) -> Then {
        match self.step() {
            RetryDecision::DeadLetter(verdict, _) if verdict.ground() == Ground::Busy => {
                Then::DestinationFailed
            }
            RetryDecision::DeadLetter(..) => Then::Exhausted,
            RetryDecision::Hold(_) => Then::Hold,
            RetryDecision::Retry { history, .. } if history.awaits == Awaits::Destination => {
                Then::AwaitDestination
            }
            RetryDecision::Retry { history, due } => retry(
                (due - self.observation.now).as_secs(),
                history.max_batch_size,
            ),
        }
    }
}

fn check<const ROWS: usize>(table: [(Row, Then); ROWS]) {
    for (number, (row, expected)) in table.into_iter().enumerate() {
        assert_eq!(row.then(), expected, "row {number}");
    }
}

#[test]
fn only_a_sink_that_cannot_be_reached_causes_a_hold() {
    check([
        (
            down().with(|row| row.observation.is_reachable = false),
            Then::Hold,
        ),
        (down(), retry(1, ANY)),
    ]);
}

#[test]
fn a_batch_is_halved_if_one_of_its_records_can_be_the_cause() {
    let shared = FailureScope::Shared(9);
    let among_successes = |row: &mut Row| {
        row.history.failures_among_successes = 2;
        row.observation.others_pass = true;
    };
    check([
        (unclear().among(shared), retry(1, 5)),
        (unclear().among(shared).with(among_successes), retry(0, 5)),
        (unclear().among(FailureScope::OnlyRecord), retry(1, 1)),
        (down().among(shared), retry(1, 5)),
        (throttled().among(shared), retry(1, ANY)),
        (throttled().among(shared).with(among_successes), retry(0, 5)),
    ]);
}

#[test]
fn a_throttled_batch_is_split_by_destination_at_once() {
    let is_split = |row: Row| matches!(row.step(), RetryDecision::Retry { history, .. } if history.is_split_by_destination);
    assert!(is_split(throttled().among(FailureScope::Shared(9))));
    assert!(!is_split(throttled()));
}

#[test]
fn an_unclear_failure_ends_in_a_dead_letter_once_it_is_at_fault_and_has_waited() {
    let parent_is_missing = || failure(Fault::MissingReference { detail: "".into() });
    let never = |row: &mut Row| row.rules.give_up_after = Some(GiveUpAfter::Never);
    let after_outage = |row: &mut Row| row.observation.clock_start = row.observation.now;
    check([
        (unclear().counted(4), retry(9, ANY)),
        // Chance still explains it, so the tries follow each other quickly.
        (unclear().counted(17), retry(2, ANY)),
        (unclear().counted(18), Then::Exhausted),
        (
            unclear()
                .counted(18)
                .with(|row| row.rules.max_attempts = 19),
            retry(9, ANY),
        ),
        (
            unclear()
                .counted(18)
                .with(|row| row.observation.is_counted = false),
            retry(9, ANY),
        ),
        (unclear().counted(18).limit(30), Then::Exhausted),
        (unclear().counted(18).limit(33), retry(3, ANY)),
        (unclear().counted(18).limit(600), retry(9, ANY)),
        (unclear().counted(18).limit(1).with(never), retry(9, ANY)),
        (
            unclear().counted(18).limit(20).with(after_outage),
            retry(9, ANY),
        ),
        (parent_is_missing().counted(18), retry(10, ANY)),
    ]);
}

#[test]
fn down_and_slow_down_end_in_a_dead_letter_only_with_a_limit() {
    let pause = Fault::Throttled {
        detail: "429".into(),
        retry_after: Some(7_000 * SECOND),
    };
    check([
        (throttled().counted(500), retry(9, ANY)),
        (down().counted(500), retry(9, ANY)),
        (throttled().counted(17).limit(20), retry(2, ANY)),
        (throttled().counted(18).limit(20), Then::DestinationFailed),
        (down().counted(18).limit(20), Then::DestinationFailed),
        (down().counted(18).limit(35), retry(5, ANY)),
        (failure(pause), retry(600, ANY)),
    ]);
}

#[test]
fn a_record_shares_the_fate_of_its_destination_unless_it_has_a_witness() {
    let Row { rules, .. } = throttled().limit(0);
    let now = Instant::now();
    let verdict = rules.judge(Case::proven(Ground::Busy, now), Pressure::None, now);
    let past_limit = DestinationState::PastLimit(verdict.unwrap());
    let shared = FailureScope::Shared(9);
    check([
        (
            unclear().among(shared).at(DestinationState::Failing),
            Then::AwaitDestination,
        ),
        (throttled().at(past_limit), Then::DestinationFailed),
        (unclear().counted(3).at(past_limit), retry(9, ANY)),
    ]);
}

#[test]
fn a_row_without_its_parent_waits_exactly_until_its_deadline() {
    let orphan = || {
        failure(Fault::MissingReference { detail: "".into() })
            .counted(18)
            .with(|row| row.rules.max_delay = 10 * SECOND)
    };
    let with_seconds_left = |seconds: u32| {
        orphan().with(|row| {
            row.rules.give_up_after = Some(GiveUpAfter::Limit(seconds * SECOND));
            row.history.wait = Some(Case::proven(Ground::MissingParent, row.observation.now));
        })
    };
    let strict = orphan().counted(0).with(|row| {
        row.rules.strict = true;
        row.rules.max_delay = 32 * SECOND;
    });
    check([
        (orphan(), Then::Exhausted),
        (with_seconds_left(600), retry(9, ANY)),
        (with_seconds_left(3), retry(3, ANY)),
        (strict, retry(2, ANY)),
    ]);
}

#[test]
fn a_plain_limit_counts_only_failures_alone_and_outside_of_a_stop() {
    for (scope, limit, expected) in [
        (FailureScope::OnlyRecord, Some(3), &[1, 2][..]),
        (FailureScope::OwnResult, Some(3), &[1, 2]),
        (FailureScope::Shared(8), Some(3), &[1; 5]),
        (FailureScope::OnlyRecord, None, &[1; 5]),
    ] {
        let (rules, now) = (RetryRules::default(), Instant::now());
        let mut history = RetryHistory::default();
        let delays_until_the_letter = (0..5).map_while(|_| {
            let step = step_after_attempt(history, scope, limit, &rules, now, |step| step * SECOND);
            let RetryDecision::Retry { history: next, due } = step else {
                return None;
            };
            history = next;
            Some((due - now).as_secs())
        });
        assert_eq!(Vec::from_iter(delays_until_the_letter), expected);
    }
}
