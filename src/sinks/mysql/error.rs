//! What an error of the server means for the message and for the sink. The reaction follows from
//! the error's number. Its text can quote values, so jetsink takes only known names from it.

use jetsink_base::value::size;
use jetsink_diagnostics::{Detail, KnownCause};
use jetsink_disposition::{Fault, Refusal};
use jetsink_sinks_contract::sql::failure::{SqlFailure, SqlFailureCause};
use jetsink_sinks_contract::url::UrlSettings as _;
use jetsink_sinks_table::TableLayout;
use mysql_async::{DriverError, Error, IoError, ServerError};

use super::MysqlSettings;
use super::schema::Schema;

pub(super) const NO_SUCH_TABLE: u16 = 1146;
pub(super) const UNSUPPORTED_AUTHENTICATION: &str = "the user has an authentication plugin that \
    jetsink does not support; use caching_sha2_password or mysql_native_password";
const DUPLICATE_ENTRY: u16 = 1062;
const OUT_OF_RANGE: u16 = 1264;
/// The numbers of a `SIGNAL` that sets no `MYSQL_ERRNO`, for the SQLSTATE class 02 and for others.
const SIGNAL_NOT_FOUND: u16 = 1643;
const SIGNAL_EXCEPTION: u16 = 1644;

/// Why a transaction failed. It has stored nothing, unless the connection was lost during its
/// commit.
#[derive(Debug)]
pub(super) enum Failure {
    /// The message at this position cannot be stored now.
    Message(usize, Fault),
    /// The table has changed since the session read it.
    TableChanged,
    /// A statement has exceeded MariaDB's `max_statement_time`.
    TimedOut(Fault),
    /// The connection is lost.
    ConnectionLost,
    /// The fault of the whole transaction.
    Fault(Fault),
}

/// Why a statement failed.
#[derive(Debug)]
pub(super) enum Verdict {
    /// One of its rows can never be stored. The transaction goes on.
    Refused(Refusal),
    /// As `Refused`, because another row has the same value in a unique index.
    Conflict(Refusal),
    /// One of its rows cannot be stored now. The transaction goes on.
    Waits(Fault),
    /// The transaction must end.
    Failed(Failure),
}

/// What jetsink needs to know about the table to classify an error.
#[derive(Debug, Default)]
pub(super) struct Classifier {
    /// Empty for a statement that can change any table.
    table: String,
    columns: Vec<String>,
    /// The column of the stream sequence. The insert overflows it on purpose, to fail on a conflict
    /// in a unique index other than jetsink's.
    sequence: String,
    /// The names of the unique indexes in which such a conflict can occur.
    other_indexes: Vec<String>,
    /// The partitions depend on the time at which the stream stored a message.
    is_partitioned_by_time: bool,
}

impl Failure {
    pub(super) fn into_fault(self) -> Fault {
        match self {
            Self::Message(_, fault) | Self::TimedOut(fault) | Self::Fault(fault) => fault,
            Self::TableChanged => Fault::throttled("the definition of the table keeps changing"),
            Self::ConnectionLost => Fault::transient("the connection to MySQL was lost"),
        }
    }
}

impl Verdict {
    pub(super) fn into_fault(self) -> Fault {
        match self {
            Self::Refused(refusal) | Self::Conflict(refusal) => Fault::Refused(refusal),
            Self::Waits(fault) => fault,
            Self::Failed(failure) => failure.into_fault(),
        }
    }

    pub(super) fn too_large(bytes: usize, limit: usize) -> Self {
        let limit = size::format(limit.try_into().unwrap_or(u64::MAX));
        Self::refused(format!(
            "the statement for the message has {bytes} bytes, and max_allowed_packet is {limit}; raise \
             it at the server, and restart jetsink"
        ))
    }

    fn refused(detail: String) -> Self {
        Self::Refused(Refusal::by_sink(detail))
    }
}

impl Classifier {
    pub(super) fn new(table: &str, layout: &TableLayout, schema: &Schema) -> Self {
        let identity = schema.table.index_for(layout);
        let indexes = schema.index_names.iter().zip(&schema.table.unique);
        let has_inexact_key = layout.key.iter().any(|name| {
            let column = schema.column(name);
            column.is_some_and(|column| !column.has_exact_collation())
        });
        let others = indexes.filter_map(|(name, columns)| {
            if Some(columns.as_slice()) != identity {
                return Some(name.clone());
            }
            has_inexact_key
                .then(|| format!("{name}, whose collation treats some distinct keys as equal"))
        });
        Self {
            table: table.to_owned(),
            columns: schema
                .columns
                .iter()
                .map(|column| column.name.clone())
                .collect(),
            sequence: layout.version().pop().unwrap_or_default().to_owned(),
            other_indexes: others.collect(),
            is_partitioned_by_time: layout
                .timestamp()
                .is_some_and(|time| schema.is_partitioned_by(time)),
        }
    }

    /// Classifies the error of a statement that can change any table, as with the setting `ledger`.
    /// The error may name one of `columns`.
    pub(super) fn verdict_of_statement(columns: Vec<String>, error: &Error) -> Verdict {
        let mut classifier = Self {
            columns,
            ..Self::default()
        };
        if let Error::Server(error) = error {
            match error.code {
                // The name of the index follows the value.
                DUPLICATE_ENTRY => {
                    let index = error
                        .message
                        .rsplit_once(" for key '")
                        .unwrap_or_default()
                        .1;
                    classifier
                        .other_indexes
                        .push(index.trim_end_matches('\'').to_owned());
                }
                // The deletes of the referring rows can still be on their way.
                1217 | 1451 => {
                    return Verdict::Waits(Fault::MissingReference {
                        detail: classifier.describe(error).into(),
                    });
                }
                _ if error.state == "21000" => return Verdict::refused(classifier.describe(error)),
                _ => {}
            }
        }
        classifier.verdict(error)
    }

    /// Classifies the error of a statement that inserts no rows.
    pub(super) fn failure(&self, error: &Error) -> Failure {
        match self.verdict(error) {
            Verdict::Refused(refusal) | Verdict::Conflict(refusal) => {
                Failure::Fault(Fault::transient(refusal.detail))
            }
            Verdict::Waits(fault) => Failure::Fault(fault),
            Verdict::Failed(failure) => failure,
        }
    }

    /// Classifies the error of an insert. [`meaning`] explains most of the numbers.
    pub(super) fn verdict(&self, error: &Error) -> Verdict {
        let Error::Server(error) = error else {
            return Verdict::Failed(Failure::ConnectionLost);
        };
        let detail = self.describe(error);
        let fault = match (error.code, error.state.get(..2).unwrap_or_default()) {
            _ if is_refusal_by_trigger(error) => return Verdict::refused(detail),
            (1216 | 1452, _) | (SIGNAL_EXCEPTION, "23") => {
                return Verdict::Waits(Fault::MissingReference {
                    detail: detail.into(),
                });
            }
            (SIGNAL_EXCEPTION, "40" | "70") => Fault::throttled(detail),
            // All new messages need the partition of their time. If a value of the message decides,
            // one wrong value must not stop the others.
            (1526, _) if !self.is_partitioned_by_time => {
                let place = format!("partition of table {}", self.table);
                return Verdict::Waits(Fault::PlaceDown {
                    place,
                    detail: detail.into(),
                });
            }
            // A full disk, a read-only server, a missing object or privilege, or exhausted ids.
            (1021 | 1030 | 1114, _)
            | (1036 | 1290 | 1792 | 1836 | 1874 | 1881, _)
            | (1044 | 1049 | 1054 | 1142 | 1143 | NO_SUCH_TABLE | 1364 | 1449 | 1526, _)
            | (1305 | 1318 | 1370 | 1399, _)
            | (167 | 1467, _) => Fault::sink_down(detail),
            // The SQLSTATE classes for invalid data and violated constraints.
            (_, "22" | "23") if self.is_conflict(error) => {
                return Verdict::Conflict(Refusal::by_sink(detail));
            }
            (1118 | 1265 | 1366 | 1411 | 3819, _) | (_, "22" | "23") => {
                return Verdict::refused(detail);
            }
            (1969, _) => return Verdict::Failed(Failure::TimedOut(Fault::throttled(detail))),
            (1226, _) => Fault::throttled(Detail::new(detail, KnownCause::DatabaseConnectionLimit)),
            // Locks, resource limits and cancelled statements.
            (1205 | 1213 | 1317 | 1637 | 3024 | 3101 | 3572, _) => Fault::throttled(detail),
            (1927 | 4031, _) | (_, "08") => return Verdict::Failed(Failure::ConnectionLost),
            _ => Fault::transient(detail),
        };
        Verdict::Failed(Failure::Fault(fault))
    }

    /// Whether another row has the same value in a unique index.
    fn is_conflict(&self, error: &ServerError) -> bool {
        let column = self.column(&error.message);
        let is_sequence = column.is_some_and(|name| name.eq_ignore_ascii_case(&self.sequence));
        error.code == DUPLICATE_ENTRY || (error.code == OUT_OF_RANGE && is_sequence)
    }

    fn describe(&self, error: &ServerError) -> String {
        let code = error.code;
        let table = if self.table.is_empty() {
            String::new()
        } else {
            format!(", table {}", self.table)
        };
        if is_refusal_by_trigger(error) {
            return format!("a trigger refuses the row (error {code}{table})");
        }
        if self.is_conflict(error) {
            let names = format!("{table}, index {}", self.other_indexes.join(" or "));
            return format!(
                "another row has the same value in a unique index ({})",
                names.trim_start_matches(", ")
            );
        }
        let subject = match (code, self.column(&error.message)) {
            // These two quote no value.
            (3819 | 4025, _) => {
                let name = error.message.split(['\'', '`']).nth(1).unwrap_or_default();
                format!(", constraint {name}")
            }
            (_, Some(column)) => format!(", column {column}"),
            (_, None) => String::new(),
        };
        format!("{} (error {code}{table}{subject})", meaning(code))
    }

    /// The column that an error names after any value: `column 'a'`, `Field 'a'`, or `a` with the
    /// names of table and database before it.
    fn column(&self, message: &str) -> Option<&str> {
        // Errors write both "column" and "Column".
        let (_, remainder) = message
            .rsplit_once("olumn ")
            .or_else(|| message.split_once("Field "))?;
        let is_named = |name: &&String| {
            [
                format!("'{name}'"),
                format!(".{name}'"),
                format!("`{name}` at"),
            ]
            .iter()
            .any(|quoted| remainder.contains(quoted))
        };
        self.columns.iter().find(is_named).map(String::as_str)
    }
}

/// Whether a trigger refuses the row on purpose. With some SQLSTATEs it asks for another try: those
/// of a missing parent, a lost connection, a rolled-back transaction and a cancelled statement.
fn is_refusal_by_trigger(error: &ServerError) -> bool {
    let class = error.state.get(..2).unwrap_or_default();
    let asks_for_retry = error.state == "23503" || matches!(class, "08" | "40" | "70");
    // Only a `SIGNAL` has the class 45, whatever its number.
    class == "45" || (matches!(error.code, SIGNAL_NOT_FOUND | SIGNAL_EXCEPTION) && !asks_for_retry)
}

const fn meaning(code: u16) -> &'static str {
    match code {
        167 | 1467 => "AUTO_INCREMENT has reached its limit",
        1021 | 1114 => "the disk of the server, or the table, is full",
        1036 | 1290 | 1792 | 1836 | 1874 | 1881 => "the server is read-only",
        1040 | 1203 | 1226 => {
            "the server or the user has reached a limit on connections or requests"
        }
        1044 => "the user may not use the database, or it does not exist",
        1045 | 1698 => {
            "the server refuses the user or the password (sink.mysql.password_file, or in the URL)"
        }
        1048 | 1364 => "a value is missing",
        1049 => "the database does not exist",
        1054 => "a column does not exist",
        1118 => "the row is too large",
        1129 => "the server has blocked this host after too many connection errors",
        1130 => "no user of the server may connect from this host",
        1142 | 1143 | 1370 => "the user lacks a privilege",
        NO_SUCH_TABLE => "the table does not exist",
        1242 => "a subquery has several rows",
        1205 | 3572 => "another session holds a lock on the table or the row",
        1213 | 3101 => "the transaction conflicts with that of another session",
        1216 | 1452 => "a row in another table is missing",
        1217 | 1451 => "a row in another table still refers to this row",
        OUT_OF_RANGE => "a number is out of range",
        1265 | 1292 | 1411 => "a value does not fit the type of its column",
        1298 => "the server does not know the time zone in sink.mysql.time_zone",
        1305 | 1318 => "a procedure or function does not exist with these arguments",
        1317 | 1969 | 3024 => "the server has cancelled the statement",
        1366 => "a value does not fit the type or the character set of its column",
        1399 => "a procedure must not commit, roll back or define tables",
        1406 => "a value is too long",
        1449 => "the definer of a trigger does not exist",
        1526 => "the table has no partition for the message: create it",
        SIGNAL_EXCEPTION => "a trigger asks for another try",
        1820 | 1862 => "the password has expired",
        3118 | 4151 => "the user is locked",
        3140 | 3157 => "a value is not JSON, or is nested too deeply",
        3159 => "the server requires TLS: write ssl-mode=VERIFY_IDENTITY in the URL",
        3819 | 4025 => "a CHECK refuses the row",
        _ => "the server refuses",
    }
}

pub(super) const fn code_of(error: &Error) -> Option<u16> {
    if let Error::Server(error) = error {
        Some(error.code)
    } else {
        None
    }
}

/// Whether the user lacks a privilege for the table.
pub(super) const fn is_denied(error: &Error) -> bool {
    matches!(code_of(error), Some(1142 | 1143))
}

/// The failure when jetsink cannot read or prepare the table.
pub(super) fn cannot_use(settings: &MysqlSettings, error: &Error) -> SqlFailure {
    let (url, why) = (settings.shown_url(), why_unusable(settings, error));
    SqlFailure::new(
        cause_of(error),
        why.reworded(format!("cannot use {url}: {why}")),
    )
}

/// Why a statement has failed.
pub(super) const fn cause_of(error: &Error) -> SqlFailureCause {
    match code_of(error) {
        Some(1040 | 1203 | 1226) => SqlFailureCause::ConnectionLimit,
        _ if is_denied(error) => SqlFailureCause::Privilege,
        _ => SqlFailureCause::Unclassified,
    }
}

/// Why an attempt to connect has failed.
pub(super) const fn cause_of_refusal(error: &Error) -> SqlFailureCause {
    match code_of(error) {
        Some(1044 | 1045 | 1698) => SqlFailureCause::Login,
        Some(1049) => SqlFailureCause::MissingDatabase,
        _ => cause_of(error),
    }
}

/// Why jetsink cannot connect or read the table, with a remedy if one is known.
pub(super) fn why_unusable(settings: &MysqlSettings, error: &Error) -> Detail {
    match error {
        Error::Server(ServerError { code, .. }) => {
            let password = settings.password.source().filter(|_| *code == 1045);
            let hint = password.map_or("", |password| password.refusal_hint());
            format!("{} (error {code}){hint}", meaning(*code)).into()
        }
        Error::Driver(DriverError::NoClientSslFlagFromServer) => {
            "the server has no TLS; on a private network write ssl-mode=DISABLED in the URL".into()
        }
        Error::Driver(
            DriverError::UnknownAuthPlugin { .. }
            | DriverError::CleartextPluginDisabled
            | DriverError::MysqlOldPasswordDisabled,
        ) => UNSUPPORTED_AUTHENTICATION.into(),
        Error::Io(IoError::Io(cause)) => with_tls_advice(Detail::foreign(cause)),
        Error::Io(IoError::Tls(cause)) => Detail::foreign(cause),
        Error::Driver(_) | Error::Other(_) | Error::Url(_) => Detail::foreign(error),
    }
}

fn with_tls_advice(error: Detail) -> Detail {
    match error.cause() {
        Some(KnownCause::CertificateOfVersion1) => {
            error.reworded(format!("the server's certificate has version 1: {error}"))
        }
        // The library takes no verifier of jetsink's, which would accept a trusted certificate.
        Some(KnownCause::SelfSignedCertificate) => {
            "the server's certificate is marked as a CA; issue it again with openssl req -x509 \
             -addext basicConstraints=critical,CA:FALSE, and set sink.mysql.ca_file to it"
                .into()
        }
        _ if error.contains("certificate") => error.reworded(format!(
            "{error}; set sink.mysql.ca_file, or write ssl-mode=REQUIRED in the URL to accept any \
             certificate"
        )),
        _ => error,
    }
}

#[cfg(test)]
mod tests;
