//! Classifies the server's errors by their SQLSTATE: does a row cause the error, is the sink down,
//! or should the write be repeated? The server's texts can quote values of a row, so jetsink shows
//! none of them.

use jetsink_base::secret::REDACTED;
use jetsink_diagnostics::{Detail, KnownCause};
use jetsink_disposition::{Fault, Refusal};
use jetsink_sinks_contract::sql::failure::{SqlFailure, SqlFailureCause};
use jetsink_sinks_contract::url::UrlSettings as _;
use jetsink_sinks_table::ledger::{Execution, SavepointFailure};
use jetsink_sinks_table::{ColumnValue, TableLayout};
use serde::Deserialize;
use tokio_postgres::error::{DbError, SqlState};
use tokio_postgres::{Config, Error};

use super::PostgresSettings;
use super::parts::PARTS_TABLE;
use super::session::InsertMethod;
use super::stage::STAGE;
use super::types::max_length;

/// Why a transaction failed. It has stored nothing, but a write that commits in parts keeps its
/// earlier parts.
#[derive(Debug)]
pub(super) enum Failure {
    /// The row with this number cannot be stored.
    Row(usize, Fault),
    /// A column has changed since the session read the table.
    TableChanged,
    /// The insert method does not work for these rows: a direct `COPY` needs a temporary table
    /// instead, or a rehearsal (a test insert that is rolled back) proves nothing.
    UnsuitableMethod,
    /// The messages should be written again with this method, which leaves the bad ones out.
    RetryWith(InsertMethod),
    /// The row of a rehearsal conflicts with a stored one.
    Duplicate,
    /// Another program behind the same pooler has used the name of the statement.
    NameTaken,
    /// The statement or the transaction has exceeded a timeout of the server.
    TimedOut(Fault),
    /// The connection is lost.
    ConnectionLost,
    /// The connection was lost during a commit, so the rows may be stored.
    CommitUnknown,
    /// The fault of the transaction. The server names no row.
    Fault(Fault),
}

/// Classifies the errors of one table.
#[derive(Debug, Default)]
pub(super) struct Classifier {
    /// The table as the server names it in errors; empty if it is unknown.
    pub(super) table: String,
    pub(super) layout: TableLayout,
    /// The partitions depend on the time at which the stream stored a message.
    pub(super) is_partitioned_by_time: bool,
}

/// The error of a message that a statement has left out.
#[derive(Default, Deserialize)]
pub(super) struct RowError {
    pub(super) line: usize,
    pub(super) code: String,
    pub(super) column: Option<String>,
    pub(super) constraint: Option<String>,
    /// See [`Diagnosis::is_raised`].
    pub(super) is_raised: bool,
    /// See [`Diagnosis::partition_key`].
    pub(super) partition_key: Option<String>,
}

/// The parts of a server's error that quote no value.
#[derive(Default)]
struct Diagnosis<'a> {
    code: &'a str,
    /// The line of the row, from 0.
    line: Option<usize>,
    column: Option<&'a str>,
    constraint: Option<&'a str>,
    /// A `RAISE` of PL/pgSQL has produced the error, so its code is the choice of the trigger.
    is_raised: bool,
    /// For a missing partition: the columns of the partition key, if the server lists them.
    partition_key: Option<&'a str>,
    is_row_security: bool,
    is_wraparound: bool,
}

impl Diagnosis<'_> {
    /// Whether a trigger refuses the row on purpose. With some codes it asks for another try: those
    /// of a missing parent, a read-only server, a lock, a lost connection, a rolled-back
    /// transaction, a lack of resources, an operator's intervention and an I/O error.
    fn is_refusal_by_trigger(&self) -> bool {
        let asks_for_retry = matches!(self.code, "23503" | "25006" | "55P03")
            || matches!(self.code.get(..2), Some("08" | "40" | "53" | "57" | "58"));
        self.is_raised && !asks_for_retry
    }

    /// The failure of the row, if the server names one, or else of the transaction.
    const fn failure(&self, fault: Fault) -> Failure {
        match self.line {
            Some(line) => Failure::Row(line, fault),
            None => Failure::Fault(fault),
        }
    }
}

impl RowError {
    /// Whether the row is certainly the cause. Code 54000 can also mean a wraparound of transaction
    /// ids, and PL/pgSQL hides the routine that would tell. The batch is then split, and a plain
    /// insert decides.
    pub(super) fn blames_row(&self) -> bool {
        self.code != "54000" || self.is_raised || self.constraint.is_some()
    }
}

impl Failure {
    /// Whether the session must be replaced. The next session reads the table again, so it converts
    /// to the new types, and its error can name what is missing.
    pub(super) const fn ends_session(&self) -> bool {
        matches!(
            self,
            Self::ConnectionLost
                | Self::CommitUnknown
                | Self::TableChanged
                | Self::Fault(Fault::SinkDown { .. })
        )
    }

    pub(super) fn into_fault(self) -> Fault {
        match self {
            Self::Row(_, fault) | Self::TimedOut(fault) | Self::Fault(fault) => fault,
            Self::UnsuitableMethod | Self::RetryWith(_) | Self::Duplicate => {
                Fault::sink_down("PostgreSQL cannot store rows in this table")
            }
            Self::NameTaken => Fault::throttled(
                "another program behind the same pooler uses the names of jetsink's statements",
            ),
            Self::TableChanged => Fault::throttled("the columns of the table keep changing"),
            Self::ConnectionLost | Self::CommitUnknown => {
                Fault::transient("the connection to PostgreSQL was lost")
            }
        }
    }
}

impl Classifier {
    /// The failure of a statement that stores rows.
    pub(super) fn failure(&self, error: &Error, method: InsertMethod) -> Failure {
        let Some(error) = error.as_db_error() else {
            return Failure::ConnectionLost;
        };
        let diagnosis = Diagnosis {
            code: error.code().code(),
            line: self.line(error),
            column: error.column().or_else(|| self.unreadable_column(error)),
            constraint: error.constraint(),
            is_raised: error.routine() == Some("exec_stmt_raise"),
            partition_key: partition_key(error),
            is_row_security: is_row_security(error),
            is_wraparound: is_wraparound(error),
        };
        self.classify(&diagnosis, method)
    }

    /// The failure of a message that a statement has left out.
    pub(super) fn failure_of_row(&self, error: &RowError) -> Failure {
        let diagnosis = Diagnosis {
            code: &error.code,
            line: error.blames_row().then_some(error.line),
            column: error.column.as_deref(),
            constraint: error.constraint.as_deref(),
            is_raised: error.is_raised,
            partition_key: error.partition_key.as_deref(),
            ..Diagnosis::default()
        };
        self.classify(&diagnosis, InsertMethod::InParts)
    }

    /// The server's refusal of a text that is too long for this column.
    pub(super) fn too_long(&self, column: &str) -> Refusal {
        Refusal::by_sink(self.describe(&Diagnosis {
            code: "22001",
            column: Some(column),
            ..Diagnosis::default()
        }))
    }

    /// Whether `COPY` cannot read a value, so that no temporary table takes its row either.
    pub(super) fn is_unreadable(&self, error: &Error) -> bool {
        let error = error.as_db_error();
        error.is_some_and(|error| self.unreadable_column(error).is_some())
    }

    fn classify(&self, error: &Diagnosis<'_>, method: InsertMethod) -> Failure {
        let code = error.code;
        let of_row = |fault| error.failure(fault);
        let detail = self.describe(error);
        match (code, code.get(..2).unwrap_or_default()) {
            ("23505" | "23P01", _) if method == InsertMethod::Rehearsal => Failure::Duplicate,
            _ if error.is_refusal_by_trigger() => of_row(Fault::Refused(Refusal::by_sink(detail))),
            // The row is there already or breaks another unique index, the table has row-level
            // security, or it is a view.
            ("23505" | "0A000" | "42809", _) if method == InsertMethod::Direct => {
                Failure::UnsuitableMethod
            }
            // "no partition of relation found for row" has no constraint.
            ("23514", _) if error.constraint.is_none() => self.no_partition(error),
            ("23503", _) => Failure::Fault(Fault::MissingReference {
                detail: detail.into(),
            }),
            // A policy can be wrong for all rows as well as for this one.
            ("42501", _) if error.is_row_security => Failure::Fault(Fault::transient(detail)),
            (
                "2200H" | "25006" | "2D000" | "3F000" | "42501" | "42703" | "42P01" | "42P10"
                | "53100",
                _,
            )
            | (_, "58") => Failure::Fault(Fault::sink_down(detail)),
            ("54000", _) if error.is_wraparound => Failure::Fault(Fault::sink_down(detail)),
            ("44000" | "54000" | "P0001", _) | (_, "22" | "23") => {
                of_row(Fault::Refused(Refusal::by_sink(detail)))
            }
            ("42P05" | "26000", _) => Failure::NameTaken,
            ("55P03", _) => of_row(Fault::throttled(detail)),
            ("57014" | "25P04", _) if !error.is_raised => {
                Failure::TimedOut(Fault::throttled(detail))
            }
            ("53300", _) => Failure::Fault(Fault::throttled(Detail::new(
                detail,
                KnownCause::DatabaseConnectionLimit,
            ))),
            ("40001" | "40P01" | "57014", _) => Failure::Fault(Fault::throttled(detail)),
            (_, "08" | "57") => Failure::ConnectionLost,
            _ => of_row(Fault::transient(detail)),
        }
    }

    /// The failure for a missing partition. A partition by time is an outage, since all new
    /// messages need it. If a value of the message decides, one wrong value must not stop the other
    /// messages.
    fn no_partition(&self, error: &Diagnosis<'_>) -> Failure {
        let detail = format!(
            "table {} has no partition for the message (SQLSTATE 23514): create it",
            self.table
        );
        // A table can be partitioned by time at one level, and by a value at another.
        let has_time = |key: &str| {
            let mut columns = key.split(", ").map(|name| name.trim_matches('"'));
            columns.any(|name| self.layout.timestamp() == Some(name))
        };
        if self.is_partitioned_by_time && error.partition_key.is_none_or(has_time) {
            return Failure::Fault(Fault::sink_down(detail));
        }
        let place = format!("partition of table {}", self.table);
        error.failure(Fault::PlaceDown {
            place,
            detail: detail.into(),
        })
    }

    /// The line of the row, from 0. The context begins with `COPY orders, line 3, column total:
    /// "…"`, also in other languages. Another beginning is that of a trigger, and the rest can
    /// contain text of a publisher.
    fn line(&self, error: &DbError) -> Option<usize> {
        let remainder = self.context(error)?;
        let digits = remainder
            .find(|character: char| character.is_ascii_digit())
            .and_then(|start| remainder.get(start..))?;
        let end = digits
            .find(|character: char| !character.is_ascii_digit())
            .unwrap_or(digits.len());
        digits.get(..end)?.parse::<usize>().ok()?.checked_sub(1)
    }

    /// The error's context after `COPY table, `, if it is about jetsink's own `COPY`.
    fn context<'a>(&self, error: &'a DbError) -> Option<&'a str> {
        let context = error.where_()?.strip_prefix("COPY ")?;
        let of_table = context.strip_prefix(&self.table);
        of_table
            .and_then(|remainder| remainder.strip_prefix(", "))
            .or_else(|| {
                let (name, remainder) = context.split_once(", ")?;
                (name.starts_with(STAGE) || name == PARTS_TABLE).then_some(remainder)
            })
    }

    /// The column of a value that has the wrong type. Only the context names it.
    fn unreadable_column(&self, error: &DbError) -> Option<&str> {
        let (before, _) = self.context(error)?.split_once(": ")?;
        let is_named = |name: &&str| {
            before
                .strip_suffix(*name)
                .is_some_and(|remainder| remainder.ends_with(' '))
        };
        self.layout
            .names()
            .filter(is_named)
            .max_by_key(|name| name.len())
    }

    fn describe(&self, error: &Diagnosis<'_>) -> String {
        let code = error.code;
        let meaning = match code {
            _ if error.is_refusal_by_trigger() => "a trigger refuses the row",
            "21000" => "a row would change twice, or a subquery has several rows",
            "22001" => "a text is too long",
            "2200H" => "a sequence has reached its limit",
            "22003" => "a number is out of range",
            "22007" | "22008" => {
                "a value is not a date or time that the server can read; if it is a Unix time, set \
                 the column's unit"
            }
            "22012" => "a number is divided by zero",
            "22023" => "a function refuses a value",
            "22P02" => {
                "a value does not have the type of its column, which jetsink check --connect names"
            }
            "23001" => "a row in another table still refers to this row",
            "23502" => "a value is missing",
            "23503" => "a row in another table is missing, or still refers to this row",
            "23505" => "a unique value is there already",
            "23514" => "a CHECK refuses the row",
            "25006" => "the server is read-only",
            "25P04" => "the transaction has exceeded transaction_timeout",
            "2D000" => "a procedure must not commit or roll back",
            "40001" | "40P01" => "the transaction conflicts with that of another session",
            "42501" if error.is_row_security => "row-level security refuses the row",
            "42501" => "the user lacks a privilege",
            "42P01" => "the table does not exist",
            "53100" => "the disk of the server is full",
            "54000" if error.is_wraparound => {
                "the server refuses all writes to avoid a wraparound; run VACUUM in each database"
            }
            "54001" => "a value is nested too deeply",
            "55P03" => "another session holds a lock on the table or the row",
            "57014" => "the server has cancelled the statement",
            _ => "the server refuses",
        };
        let mut text = format!("{meaning} (SQLSTATE {code}");
        let table = Some(self.table.as_str()).filter(|table| !table.is_empty());
        for (name, value) in [
            ("table", table),
            ("column", error.column),
            ("constraint", error.constraint),
        ] {
            if let Some(value) = value {
                text.push_str(&format!(", {name} {value}"));
            }
        }
        text + ")"
    }
}

/// The fault for an error of a statement that can change any table, as with the setting `ledger`.
pub(super) fn fault_of_statement(error: &Error) -> Fault {
    let table = error.as_db_error().and_then(DbError::table);
    let classifier = Classifier {
        table: table.unwrap_or_default().to_owned(),
        ..Classifier::default()
    };
    classifier.failure(error, InsertMethod::Staged).into_fault()
}

/// Adds the column and the lengths to the refusal of a text that is too long, since the server names
/// no column.
pub(super) fn with_long_text(
    mut failure: SavepointFailure,
    error: &Error,
    execution: &Execution<'_>,
) -> SavepointFailure {
    if error.code() == Some(&SqlState::STRING_DATA_RIGHT_TRUNCATION)
        && let Fault::Refused(refusal) = &mut failure.fault
    {
        let excess = execution.arguments.iter().find_map(|(parameter, value)| {
            let ColumnValue::Text(text) = value else {
                return None;
            };
            let name = &parameter.column.name;
            let limit = max_length(&parameter.column.type_name)?;
            let length = text.trim_end_matches(' ').chars().count();
            (length > limit).then(|| {
                format!(": column {name} takes {limit} characters, and the text has {length}")
            })
        });
        refusal.detail.extend(excess);
    }
    failure
}

/// The columns in `Partition key of the failing row contains (a, b) = (…)`, in any language.
fn partition_key(error: &DbError) -> Option<&str> {
    let (_, remainder) = error.detail()?.split_once('(')?;
    Some(remainder.split_once(") = (")?.0)
}

/// Whether row-level security has refused the row. A missing privilege has the same code, so the
/// routine decides, whose name is the same in every language.
fn is_row_security(error: &DbError) -> bool {
    error.routine() == Some("ExecWithCheckOptions")
}

/// Whether the server has run out of transaction ids. A row that is too large has the same code.
fn is_wraparound(error: &DbError) -> bool {
    matches!(
        error.routine(),
        Some("GetNewTransactionId" | "GetNewMultiXactId")
    )
}

/// The failure when jetsink cannot read or prepare the table.
pub(super) fn cannot_use(settings: &PostgresSettings, error: &Error) -> SqlFailure {
    let cause = if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) {
        SqlFailureCause::Privilege
    } else {
        SqlFailureCause::Unclassified
    };
    let (url, why) = (settings.shown_url(), why_unusable(settings, error));
    SqlFailure::new(cause, why.reworded(format!("cannot use {url}: {why}")))
}

/// Why a server has refused a connection. `None` if no server has responded.
pub(super) fn cause_of_refusal(error: &Error) -> Option<SqlFailureCause> {
    let Some(error) = error.as_db_error() else {
        return lacks_password(error).then_some(SqlFailureCause::MissingSecret);
    };
    Some(match error.code().code() {
        "28000" | "28P01" => SqlFailureCause::Login,
        "3D000" => SqlFailureCause::MissingDatabase,
        "42501" => SqlFailureCause::Privilege,
        "53300" => SqlFailureCause::ConnectionLimit,
        // PgBouncer gives one code to all its errors.
        _ if error.message().contains("max_client_conn") => SqlFailureCause::ConnectionLimit,
        _ => SqlFailureCause::Unclassified,
    })
}

/// Whether the server wants a password, and the client has none. The library has no code for that.
fn lacks_password(error: &Error) -> bool {
    std::error::Error::source(error)
        .is_some_and(|cause| cause.to_string().contains("password missing"))
}

/// Why a connection attempt has failed. Poolers give one code to all their errors, so this includes
/// the server's text. No row has been sent yet, so the text cannot quote one.
pub(super) fn why_not_connected(
    settings: &PostgresSettings,
    attempt: &Config,
    error: &Error,
) -> Detail {
    const MAX_CHARS: usize = 300;
    let cause = why_unusable(settings, error);
    let Some(error) = error.as_db_error() else {
        return cause;
    };
    let mut text = error.message().to_owned();
    if let Some(password) = attempt.get_password().filter(|bytes| !bytes.is_empty()) {
        text = text.replace(&*String::from_utf8_lossy(password), REDACTED);
    }
    let text: String = text
        .replace(char::is_control, " ")
        .chars()
        .take(MAX_CHARS)
        .collect();
    Detail::new(
        format!("{cause}; the server says: {text}"),
        KnownCause::named_by(&text),
    )
}

/// The cause of an error, without the server's text.
fn why_unusable(settings: &PostgresSettings, error: &Error) -> Detail {
    match error.as_db_error() {
        Some(error) => {
            let meaning = match error.code().code() {
                "28P01" => "the server refuses the password (sink.postgres.password_file, or in the URL)",
                "28000" => "the server refuses the user; check that the role exists and that pg_hba.conf allows this connection",
                "3D000" => "the database does not exist",
                "42501" => "the user lacks a privilege, or does not own the table",
                "55P03" => "another session holds a lock on the table",
                "53300" => "the server has too many connections",
                "57P03" => "the server is starting or stopping",
                _ => "the server refuses",
            };
            let password = settings.password.source().filter(|_| error.code().code() == "28P01");
            let hint = password.map_or("", |password| password.refusal_hint());
            format!("{meaning} (SQLSTATE {}){hint}", error.code().code()).into()
        }
        None => match std::error::Error::source(error).map(Detail::foreign) {
            Some(_) if lacks_password(error) => {
                "the server wants a password: set sink.postgres.password_file".into()
            }
            Some(cause) if cause.contains("does not support TLS") => {
                "the server has no TLS; on a private network write sslmode=disable in the URL, which also overrides PGSSLMODE".into()
            }
            Some(cause) if cause.contains("UnknownIssuer") => {
                cause.reworded(format!("{cause}; write sslrootcert=FILE with the server's CA in the URL, or sslmode=require to accept any certificate"))
            }
            Some(cause) if cause.contains("UnsupportedCertVersion") => {
                cause.reworded(format!("the server's certificate has version 1: {cause}"))
            }
            Some(cause) => cause,
            None => Detail::foreign(error),
        },
    }
}
