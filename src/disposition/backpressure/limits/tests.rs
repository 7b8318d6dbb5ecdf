//! The limits against models of destinations, in steps of one millisecond.

use std::collections::VecDeque;

use jetsink_base::backoff::Rng;

use super::*;

const ACCEPTED: Feedback = Feedback {
    accepted: 1,
    throttled: 0,
    retry_after: None,
    is_batch: false,
};
const THROTTLED: Feedback = Feedback {
    accepted: 0,
    throttled: 1,
    retry_after: None,
    is_batch: false,
};

struct Run {
    accepted_per_second: f64,
    throttled_share: f64,
}

/// Sends a backlog for a minute, 64 requests at once. `respond` gets the time in seconds and the
/// accepted requests in flight.
fn run(
    ceiling: Option<f64>,
    latency_ms: u64,
    mut respond: impl FnMut(f64, usize) -> Feedback,
) -> Run {
    let start = Instant::now();
    let mut limits = RequestLimits::new(ceiling, start);
    let mut in_flight: VecDeque<(u64, Feedback, u64)> = VecDeque::new();
    let (mut accepted, mut throttled) = (0, 0);
    for millisecond in 0..60_000 {
        let elapsed = Duration::from_millis(millisecond);
        let now = start + elapsed;
        while in_flight
            .front()
            .is_some_and(|(due, _, _)| *due <= millisecond)
        {
            let (_, feedback, epoch) = in_flight.pop_front().unwrap();
            accepted += feedback.accepted;
            throttled += feedback.throttled;
            limits.adapt(feedback, RetryClass::New, epoch, now);
            limits.release();
        }
        while let CallAdmission::Now { epoch, .. } = limits.admit(1, 64, now) {
            let busy = in_flight
                .iter()
                .filter(|(_, feedback, _)| feedback.accepted > 0)
                .count();
            let feedback = respond(elapsed.as_secs_f64(), busy);
            in_flight.push_back((millisecond + latency_ms, feedback, epoch));
        }
    }
    Run {
        accepted_per_second: to_float(accepted) / 60.0,
        throttled_share: to_float(throttled) / to_float(accepted + throttled),
    }
}

/// A token bucket.
fn bucket(
    rate: f64,
    burst: f64,
    retry_after: Option<Duration>,
) -> impl FnMut(f64, usize) -> Feedback {
    let (mut tokens, mut filled) = (burst, 0.0);
    move |now, _| {
        tokens = (tokens + (now - filled) * rate).min(burst);
        filled = now;
        if tokens < 1.0 {
            return Feedback {
                retry_after,
                ..THROTTLED
            };
        }
        tokens -= 1.0;
        ACCEPTED
    }
}

#[test]
fn the_rate_settles_just_below_the_limit_of_the_destination() {
    for (rate, burst, latency_ms) in [
        (10.0, 5.0, 50),
        (50.0, 10.0, 1),
        (50.0, 10.0, 200),
        (2000.0, 100.0, 5),
    ] {
        let run = run(None, latency_ms, bucket(rate, burst, None));
        assert!(
            run.accepted_per_second > 0.8 * rate,
            "{} of {rate}",
            run.accepted_per_second
        );
        assert!(
            run.throttled_share < 0.15,
            "{} at {rate}",
            run.throttled_share
        );
    }
}

#[test]
fn a_destination_that_asks_for_pauses_gets_few_of_them() {
    let run = run(None, 1, bucket(50.0, 1.0, Some(SECOND)));
    assert!(
        run.accepted_per_second > 25.0,
        "{}",
        run.accepted_per_second
    );
}

#[test]
fn concurrency_settles_at_the_limit_of_the_destination() {
    let run = run(
        None,
        100,
        |_, in_flight| if in_flight < 8 { ACCEPTED } else { THROTTLED },
    );
    assert!(
        run.accepted_per_second > 55.0,
        "{}",
        run.accepted_per_second
    );
    assert!(run.throttled_share < 0.1, "{}", run.throttled_share);
}

#[test]
fn refusals_that_do_not_depend_on_the_rate_do_not_bring_it_down() {
    for one_in in [10, 5, 3, 2] {
        let mut rng = Rng::seeded(1);
        let run = run(None, 20, |_, _| {
            if rng.below(one_in) == 0 {
                THROTTLED
            } else {
                ACCEPTED
            }
        });
        assert!(
            run.accepted_per_second > 100.0,
            "{} with one failure in {one_in}",
            run.accepted_per_second
        );
    }
}

#[test]
fn an_outage_does_not_lower_the_rate_for_long() {
    let run = run(None, 20, |now, _| {
        if (5.0..25.0).contains(&now) {
            THROTTLED
        } else {
            ACCEPTED
        }
    });
    assert!(
        run.accepted_per_second > 0.55 * 3200.0,
        "{}",
        run.accepted_per_second
    );
}

#[test]
fn the_ceiling_holds() {
    for ceiling in [0.5, 20.0, 5000.0] {
        let run = run(Some(ceiling), 1, |_, _| ACCEPTED);
        assert!(
            (0.97..1.01).contains(&(run.accepted_per_second / ceiling)),
            "{}",
            run.accepted_per_second
        );
    }
}

#[test]
fn after_a_pause_requests_resume_below_the_refused_rate() {
    let start = Instant::now();
    let mut limits = RequestLimits::new(None, start);
    for _ in 0..100 {
        assert!(matches!(
            limits.admit(1, 100, start),
            CallAdmission::Now { .. }
        ));
    }
    limits.adapt(
        Feedback {
            retry_after: Some(3 * SECOND),
            ..THROTTLED
        },
        RetryClass::New,
        0,
        start,
    );
    assert_eq!(
        limits.admit(1, 100, start + SECOND),
        CallAdmission::At(start + 3 * SECOND)
    );
    assert!(limits.rate().is_some_and(|rate| rate < 100.0));
}

#[test]
fn messages_that_are_throttled_at_every_try_neither_lower_the_rate_nor_pause_the_others() {
    let now = Instant::now();
    let pause = Feedback {
        retry_after: Some(60 * SECOND),
        ..THROTTLED
    };
    let mut limits = RequestLimits::new(None, now);
    limits.adapt(THROTTLED, RetryClass::New, 0, now);
    assert!(limits.rate().is_some());
    for _ in 0..5 {
        limits.adapt(ACCEPTED, RetryClass::New, 1, now);
        limits.adapt(THROTTLED, RetryClass::Repeated, 0, now);
    }
    limits.adapt(pause, RetryClass::New, 1, now);
    assert_eq!((limits.rate(), limits.paused_until()), (None, now));

    // A real limit shows when many first tries are throttled.
    for _ in 0..16 {
        limits.adapt(THROTTLED, RetryClass::New, 1, now);
    }
    assert!(limits.rate().is_some());
}
