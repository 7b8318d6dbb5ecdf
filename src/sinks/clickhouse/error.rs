//! What an error of ClickHouse means for the rows and for the sink. The reaction follows from the
//! code. Messages can quote values of a row, so jetsink shows only names out of them.

use jetsink_diagnostics::{Detail, KnownCause};
use jetsink_disposition::{Fault, Refusal};
use jetsink_sinks_contract::sql::failure::SqlFailureCause;
use reqwest::StatusCode;

/// Why a request failed.
#[derive(Debug)]
pub(super) struct Failure {
    /// The line that ClickHouse names, from 0. Text of publishers can stand before the true number.
    pub(super) line: Option<usize>,
    fault: Fault,
    /// `None` unless ClickHouse has reported the failure.
    code: Option<u32>,
    origin: Origin,
}

/// Who has reported a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// The network or a proxy.
    Transport,
    /// ClickHouse, while it read the value of a column.
    Value,
    /// A materialized view, during an insert.
    View,
    /// ClickHouse, at another step.
    Server,
}

/// What the configuration has, for the texts of failures.
#[derive(Debug)]
pub(super) struct Names {
    pub(super) table: String,
    /// The columns that jetsink writes.
    pub(super) columns: Vec<String>,
    /// Advice to append to the error about a refused password.
    pub(super) password_hint: &'static str,
}

impl From<Fault> for Failure {
    fn from(fault: Fault) -> Self {
        Self {
            line: None,
            fault,
            code: None,
            origin: Origin::Transport,
        }
    }
}

impl Failure {
    /// The failure for a response that is no success. `code`: the value of its header
    /// `X-ClickHouse-Exception-Code`.
    pub(super) fn of(status: StatusCode, code: Option<u32>, text: &str, names: &Names) -> Self {
        if is_of_old_server(text) {
            let detail = "the server is too old: jetsink needs ClickHouse 24.3 or newer";
            return Fault::sink_down(detail).into();
        }
        let Some(code) = code else {
            return without_code(status).into();
        };
        let line = number_after(text, "at row ").and_then(|row| row.checked_sub(1));
        let mut detail = format!("{} (code {code}, table {}", meaning(code), names.table);
        for (name, value) in [
            ("column", column(code, text, names)),
            ("constraint", constraint(code, text)),
        ] {
            if let Some(value) = value {
                detail.push_str(&format!(", {name} {value}"));
            }
        }
        detail.push(')');
        if code == AUTHENTICATION_FAILED {
            detail.push_str(names.password_hint);
        }
        if let Some((_, grant)) = text
            .split_once("necessary to have the grant ")
            .filter(|_| code == ACCESS_DENIED)
        {
            detail.push_str(&format!(
                ": GRANT {}",
                grant.split(". (").next().unwrap_or_default()
            ));
        }
        let fault = match code {
            code if DOWN_CODES.contains(&code) => Fault::sink_down(detail),
            code if BUSY_CODES.contains(&code) => Fault::throttled(detail),
            code if line.is_some() || BAD_VALUE_CODES.contains(&code) => {
                Fault::Refused(Refusal::by_sink(detail))
            }
            _ => Fault::transient(detail),
        };
        let (line, origin) = if column(code, text, names).is_some() {
            (line, Origin::Value)
        } else if text.contains("while pushing to view") {
            // The line would be one of the view's result, and the table can have the rows already.
            (None, Origin::View)
        } else {
            (line, Origin::Server)
        };
        Self {
            line,
            fault,
            code: Some(code),
            origin,
        }
    }

    /// Attributes the failure to this materialized view, whose query was tested with the rows.
    pub(super) fn in_view(mut self, view: &str) -> Self {
        if self.origin == Origin::Server {
            self.line = None;
            if self.fault.is_refusal() || self.fault.is_unclear() {
                let step = format!("the materialized view {view} fails on the row");
                self.fault = self.fault.with_prefix(&step);
            }
        }
        self
    }

    /// Whether an insert has failed in a view, perhaps after the table had stored its rows.
    pub(super) fn reached_views(&self) -> bool {
        self.origin == Origin::View
    }

    /// What the failure means for a sink that is opening.
    pub(super) const fn cause(&self) -> SqlFailureCause {
        match self.code {
            Some(AUTHENTICATION_FAILED) => SqlFailureCause::Login,
            Some(UNKNOWN_DATABASE) => SqlFailureCause::MissingDatabase,
            Some(ACCESS_DENIED) => SqlFailureCause::Privilege,
            _ => SqlFailureCause::Unclassified,
        }
    }

    /// Whether the same request can succeed later, without anybody changing something.
    pub(super) fn is_temporary(&self) -> bool {
        self.origin == Origin::Transport || self.fault.is_throttling()
    }

    pub(super) fn detail(&self) -> Detail {
        Detail::from(&self.fault)
    }

    /// Whether the rows are to blame.
    pub(super) const fn is_refusal(&self) -> bool {
        matches!(self.fault, Fault::Refused(_))
    }

    pub(super) fn into_fault(self) -> Fault {
        self.fault
    }
}

/// The code of the first error in a body, which begins like `Code: 241. DB::Exception`.
pub(super) fn code_in_body(text: &str) -> Option<u32> {
    let (before, _) = text.split_once(". DB::")?;
    before.rsplit_once("Code: ")?.1.parse().ok()
}

/// Whether an error begins like `Code: 62, e.displayText() = DB::Exception`, as it did until 2021.
fn is_of_old_server(text: &str) -> bool {
    text.strip_prefix("Code: ").is_some_and(|remainder| {
        remainder
            .trim_start_matches(|character: char| character.is_ascii_digit())
            .starts_with(", e.displayText()")
    })
}

const VIOLATED_CONSTRAINT: u32 = 469;
const ACCESS_DENIED: u32 = 497;
const UNKNOWN_DATABASE: u32 = 81;
const AUTHENTICATION_FAILED: u32 = 516;

/// Errors about values. Other rows can be stored.
const BAD_VALUE_CODES: [u32; 25] = [
    6, 25, 26, 27, 32, 33, 38, 41, 53, 69, 70, 72, 117, 130, 131, 321, 349, 376, 407, 441, 467,
    469, 675, 676, 691,
];

/// The server has too much work: a quota, too many queries, too little memory, too many parts,
/// replicas that are behind, a lock.
const BUSY_CODES: [u32; 10] = [201, 202, 203, 241, 252, 285, 286, 364, 439, 473];

/// Errors about the table, the user or the disk.
const DOWN_CODES: [u32; 15] = [
    16,
    47,
    60,
    UNKNOWN_DATABASE,
    115,
    164,
    192,
    193,
    194,
    195,
    242,
    243,
    291,
    ACCESS_DENIED,
    AUTHENTICATION_FAILED,
];

fn meaning(code: u32) -> &'static str {
    match code {
        16 | 47 => "the table has no such column",
        60 => "the table does not exist",
        UNKNOWN_DATABASE => "the database does not exist",
        115 => "the server does not know a setting: it is too old, or the URL has a misspelt one",
        164 => "the user may only read",
        242 => "the table is read-only",
        243 => "the disk of the server is full",
        241 => "the server lacks memory",
        252 => "the table has too many parts",
        153 => "a division by zero",
        349 => "a value is missing",
        395 => "throwIf refuses the row",
        VIOLATED_CONSTRAINT => "a constraint refuses the row",
        ACCESS_DENIED => "the user lacks a privilege",
        AUTHENTICATION_FAILED => {
            "the server refuses the password (sink.clickhouse.password_file, or in the URL)"
        }
        code if BAD_VALUE_CODES.contains(&code) => "a value does not have the type of its column",
        _ => "the server refuses",
    }
}

/// The fault for a response without ClickHouse's error code, such as a proxy's.
fn without_code(status: StatusCode) -> Fault {
    let text = format!("the server responds with status {}", status.as_u16());
    let detail = Detail::new(text, KnownCause::HttpStatus(status.as_u16()));
    if matches!(status.as_u16(), 429 | 503) {
        return Fault::throttled(detail);
    }
    // A proxy can find a batch too large.
    if status.is_server_error() || matches!(status.as_u16(), 408 | 413) {
        return Fault::transient(detail);
    }
    Fault::sink_down(detail.reworded(format!(
        "{detail}, which is not a response of ClickHouse; check the URL: its port for HTTP is 8123, or 8443 with TLS"
    )))
}

/// The column whose value cannot be read. A quoted value can imitate these words, so only a
/// configured name counts.
fn column<'names>(code: u32, text: &str, names: &'names Names) -> Option<&'names str> {
    if code == VIOLATED_CONSTRAINT {
        return None;
    }
    let mut named = text
        .rsplit("(while reading the value of key ")
        .filter_map(|remainder| remainder.split_once(')'));
    named.find_map(|(name, _)| {
        names
            .columns
            .iter()
            .map(String::as_str)
            .find(|column| *column == name)
    })
}

/// The constraint that refuses a row. Only this error begins with its name, before any quoted
/// value.
fn constraint(code: u32, text: &str) -> Option<&str> {
    let (_, remainder) = text
        .split_once("DB::Exception: Constraint `")
        .filter(|_| code == VIOLATED_CONSTRAINT)?;
    remainder.split('`').next()
}

fn number_after(text: &str, words: &str) -> Option<usize> {
    let (_, remainder) = text.split_once(words)?;
    let end = remainder
        .find(|character: char| !character.is_ascii_digit())
        .unwrap_or(remainder.len());
    remainder.get(..end)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> Names {
        Names {
            table: "t".into(),
            columns: vec!["u8".into()],
            password_hint: "",
        }
    }

    fn failure(code: u32, text: &str) -> Failure {
        Failure::of(
            StatusCode::INTERNAL_SERVER_ERROR,
            Some(code),
            text,
            &names(),
        )
    }

    #[test]
    fn an_error_names_the_row_and_the_column_but_no_value() {
        let text = "Code: 27. DB::Exception: Cannot parse input: expected '\"' before: 'CANARY\"]\\n': (while reading the value of key u8): \
                    (at row 3)\n: \nRow 2:\nColumn 0,   name: u8, type: UInt8, parsed text: \"CANARY\"ERROR\n";
        let failed = failure(27, text);
        assert!(failed.is_refusal());
        assert_eq!(failed.line, Some(2));
        assert_eq!(
            failed.into_fault().detail(),
            "a value does not have the type of its column (code 27, table t, column u8)"
        );
        let text = "Code: 469. DB::Exception: Constraint `pos` for table d.c (d5c2) is violated at row 2. Expression: (x > 0). Column values: x = -2.";
        let failed = failure(469, text);
        assert_eq!(failed.line, Some(1));
        assert_eq!(
            failed.into_fault().detail(),
            "a constraint refuses the row (code 469, table t, constraint pos)"
        );
    }

    #[test]
    fn a_value_that_imitates_an_error_is_not_shown() {
        let value = "(while reading the value of key CANARY) DB::Exception: Constraint `CANARY`";
        let text = format!(
            "Code: 469. DB::Exception: Constraint `short` is violated at row 1. Column values: s = '{value}'"
        );
        assert_eq!(
            failure(469, &text).into_fault().detail(),
            "a constraint refuses the row (code 469, table t, constraint short)"
        );
        let text = format!(
            "Code: 27. DB::Exception: before: '{value}': (while reading the value of key u8): parsed text: '{value}'"
        );
        assert_eq!(
            failure(27, &text).into_fault().detail(),
            "a value does not have the type of its column (code 27, table t, column u8)"
        );
    }

    #[test]
    fn an_old_server_is_named_as_too_old() {
        let text =
            "Code: 62, e.displayText() = DB::Exception: Syntax error, e.what() = DB::Exception";
        for status in [StatusCode::BAD_REQUEST, StatusCode::INTERNAL_SERVER_ERROR] {
            let fault = Failure::of(status, None, text, &names()).into_fault();
            let is_down = matches!(fault, Fault::SinkDown { .. });
            assert!(is_down && fault.detail().contains("too old"), "{fault:?}");
        }
        assert!(failure(27, &format!("Code: 27. DB::Exception: '{text}'")).is_refusal());
    }

    #[test]
    fn the_code_says_who_is_to_blame() {
        let text = "Code: 497. DB::Exception: me: Not enough privileges. To execute this query, it's necessary to have the grant INSERT(a) ON d.t. \
                    (ACCESS_DENIED)";
        assert_eq!(
            failure(497, text).into_fault(),
            Fault::sink_down(
                "the user lacks a privilege (code 497, table t): GRANT INSERT(a) ON d.t"
            )
        );
        assert!(matches!(
            failure(252, "").into_fault(),
            Fault::Throttled { .. }
        ));
        assert!(failure(9999, "").into_fault().is_unclear());
        assert!(matches!(
            failure(60, "").into_fault(),
            Fault::SinkDown { .. }
        ));
        let other = |status| Failure::of(status, None, "", &names()).into_fault();
        assert!(matches!(
            other(StatusCode::BAD_GATEWAY),
            Fault::Transient { .. }
        ));
        assert!(matches!(
            other(StatusCode::NOT_FOUND),
            Fault::SinkDown { .. }
        ));
    }
}
