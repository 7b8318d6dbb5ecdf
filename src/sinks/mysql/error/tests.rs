//! The verdicts on the errors of MySQL and MariaDB.

use super::*;

/// A value of a message, which servers quote in their errors.
const VALUE: &str = "CANARY";

fn classifier() -> Classifier {
    Classifier {
        table: "orders".into(),
        columns: ["total", "stream_sequence"].map(String::from).into(),
        sequence: "stream_sequence".into(),
        other_indexes: vec!["by_number".into()],
        is_partitioned_by_time: false,
    }
}

fn error(code: u16, state: &str, message: &str) -> Error {
    Error::Server(ServerError {
        code,
        state: state.into(),
        message: message.into(),
    })
}

fn outcome(verdict: &Verdict) -> &'static str {
    match verdict {
        Verdict::Refused(_) => "refused",
        Verdict::Conflict(_) => "conflict",
        Verdict::Waits(Fault::MissingReference { .. }) => "waits for a parent row",
        Verdict::Waits(Fault::PlaceDown { .. }) => "waits for a partition",
        Verdict::Failed(Failure::Fault(Fault::SinkDown { .. })) => "down",
        Verdict::Failed(Failure::Fault(Fault::Throttled { .. })) => "throttled",
        Verdict::Failed(Failure::Fault(Fault::Transient { .. })) => "unclear",
        Verdict::Failed(Failure::ConnectionLost) => "connection lost",
        Verdict::Waits(_) | Verdict::Failed(_) => "unexpected",
    }
}

fn refusal(code: u16, state: &str, message: &str) -> Refusal {
    let verdict = classifier().verdict(&error(code, state, message));
    let Verdict::Refused(refusal) = verdict else {
        panic!("{verdict:?}");
    };
    refusal
}

#[test]
fn each_error_has_its_verdict_and_passes_on_no_value() {
    let cases = [
        (1406, "22001", "refused"),
        (1048, "23000", "refused"),
        (1062, "23000", "conflict"),
        (1062, "45000", "refused"),
        (1366, "HY000", "refused"),
        (1644, "45000", "refused"),
        (1644, "42000", "refused"),
        (1644, "23000", "refused"),
        (1643, "02000", "refused"),
        (1644, "23503", "waits for a parent row"),
        (1644, "40001", "throttled"),
        // A trigger can signal the number of a lock timeout.
        (1205, "45000", "refused"),
        (1452, "23000", "waits for a parent row"),
        (1526, "HY000", "waits for a partition"),
        (1114, "HY000", "down"),
        (1290, "HY000", "down"),
        (1142, "42000", "down"),
        (NO_SUCH_TABLE, "42S02", "down"),
        // A new column without a default fails every row.
        (1364, "HY000", "down"),
        // MariaDB reports an exhausted AUTO_INCREMENT with the state of bad data.
        (167, "22003", "down"),
        (1205, "HY000", "throttled"),
        (1213, "40001", "throttled"),
        (1927, "70100", "connection lost"),
        (1053, "08S01", "connection lost"),
        (9999, "HY000", "unclear"),
        (9999, "", "unclear"),
    ];
    for (code, state, expected) in cases {
        let verdict = classifier().verdict(&error(code, state, &format!("value '{VALUE}'")));
        assert_eq!(outcome(&verdict), expected, "{code} {state}");
        assert!(!format!("{verdict:?}").contains(VALUE), "{verdict:?}");
    }
}

#[test]
fn a_missing_partition_for_the_present_time_is_an_outage() {
    let classifier = Classifier {
        is_partitioned_by_time: true,
        ..classifier()
    };
    let verdict = classifier.verdict(&error(1526, "HY000", ""));
    assert_eq!(outcome(&verdict), "down");
}

#[test]
fn an_error_of_the_driver_ends_the_connection() {
    let verdict = classifier().verdict(&DriverError::ConnectionClosed.into());
    assert_eq!(outcome(&verdict), "connection lost");
}

#[test]
fn a_statement_without_rows_refuses_no_message() {
    let fault = classifier().failure(&error(1406, "22001", "")).into_fault();
    assert!(matches!(fault, Fault::Transient { .. }), "{fault:?}");
}

#[test]
fn a_refusal_names_the_column_in_the_spelling_of_either_server() {
    let messages = [
        "Incorrect integer value: 'CANARY' for column 'total' at row 1",
        "Incorrect integer value: 'CANARY' for column `shop`.`orders`.`total` at row 1",
        "Incorrect integer value: 'column 'stream_sequence'' for column 'total' at row 1",
    ];
    for message in messages {
        let detail = refusal(1366, "HY000", message).detail;
        let ending = "(error 1366, table orders, column total)";
        assert!(detail.ends_with(ending), "{detail}");
    }
    let detail = refusal(4025, "23000", "CONSTRAINT `positive` failed").detail;
    assert!(detail.ends_with("constraint positive)"), "{detail}");
}

#[test]
fn only_an_overflow_of_the_sequence_stands_for_a_conflict() {
    let overflow = |column: &str| {
        let message = format!("Out of range value for column '{column}' at row 1");
        classifier().verdict(&error(OUT_OF_RANGE, "22003", &message))
    };
    let conflict = overflow("stream_sequence");
    assert_eq!(outcome(&conflict), "conflict");
    assert!(conflict.into_fault().detail().ends_with("index by_number)"));
    assert_eq!(outcome(&overflow("total")), "refused");
}
