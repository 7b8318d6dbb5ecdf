//! What an error of SQLite means for the record and for the sink.

use jetsink_diagnostics::{Detail, KnownCause};
use jetsink_disposition::{Fault, Refusal};
use rusqlite::{Error, ffi};

use super::SqliteSettings;

/// SQLite's own text for this error is only "disk I/O error".
const NO_TEMPORARY_DIRECTORY: &str = "disk I/O error: SQLite has no writable directory for temporary files; \
    set the variable SQLITE_TMPDIR to a writable directory, and restart jetsink";

/// The fault of an error while a row is written.
#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
pub(super) fn fault_of(error: Error) -> Fault {
    let Error::SqliteFailure(failure, text) = &error else {
        return Fault::transient(describe("SQLite fails", &error));
    };
    let refused = |detail: String| Fault::Refused(Refusal::by_sink(detail));
    let code = failure.extended_code.get();
    match (code, code & 0xff) {
        // These texts name the table, the column or the constraint, and no value.
        (
            ffi::SQLITE_CONSTRAINT_CHECK
            | ffi::SQLITE_CONSTRAINT_NOTNULL
            | ffi::SQLITE_CONSTRAINT_UNIQUE
            | ffi::SQLITE_CONSTRAINT_PRIMARYKEY
            | ffi::SQLITE_CONSTRAINT_DATATYPE,
            _,
        ) => refused(
            text.clone()
                .unwrap_or_else(|| "a constraint of the table".into()),
        ),
        (ffi::SQLITE_CONSTRAINT_FOREIGNKEY, _) => Fault::MissingReference {
            detail: "FOREIGN KEY constraint failed".into(),
        },
        // The text of a trigger can quote values.
        (_, ffi::SQLITE_CONSTRAINT) => {
            refused("a trigger or a constraint of the table refuses the row".into())
        }
        (_, ffi::SQLITE_TOOBIG) => refused("the row is larger than SQLite allows".into()),
        (_, ffi::SQLITE_MISMATCH) => {
            refused("the value for an INTEGER PRIMARY KEY is not an integer".into())
        }
        (_, ffi::SQLITE_BUSY | ffi::SQLITE_LOCKED) => {
            Fault::throttled("another program writes to the database for longer than 5 seconds")
        }
        (
            _,
            ffi::SQLITE_CANTOPEN
            | ffi::SQLITE_CORRUPT
            | ffi::SQLITE_FULL
            | ffi::SQLITE_IOERR
            | ffi::SQLITE_NOTADB
            | ffi::SQLITE_PERM
            | ffi::SQLITE_READONLY,
        ) => Fault::sink_down(describe("the database does not work", &error)),
        _ => Fault::transient(describe("SQLite fails", &error)),
    }
}

/// Whether the error has this extended code.
pub(super) fn is_code(error: &Error, code: std::ffi::c_int) -> bool {
    matches!(error, Error::SqliteFailure(failure, _) if failure.extended_code.get() == code)
}

/// Whether the row has a unique value of another row.
pub(super) fn is_conflict(error: &Error) -> bool {
    [
        ffi::SQLITE_CONSTRAINT_UNIQUE,
        ffi::SQLITE_CONSTRAINT_PRIMARYKEY,
    ]
    .into_iter()
    .any(|code| is_code(error, code))
}

/// The fault when the file cannot be opened or its table cannot be read.
pub(super) fn cannot_use(settings: &SqliteSettings, error: &Error) -> Fault {
    let remedy = match error.sqlite_error_code() {
        Some(ffi::ErrorCode::CannotOpen) => {
            "; does its directory exist, and may jetsink write there?"
        }
        _ => "",
    };
    let detail = describe(&format!("cannot use {}", settings.path.display()), error);
    Fault::sink_down(detail.reworded(format!("{detail}{remedy}")))
}

/// What the error means, without the text of the statement.
fn describe(failure: &str, error: &Error) -> Detail {
    let meaning = match error.sqlite_extended_error_code() {
        Some(ffi::SQLITE_IOERR_GETTEMPPATH) => NO_TEMPORARY_DIRECTORY,
        Some(code) => ffi::code_to_str(code),
        None => "an error of the driver",
    };
    let cause = is_code(error, ffi::SQLITE_FULL).then_some(KnownCause::DiskFull);
    Detail::new(format!("{failure}: {meaning}"), cause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_temporary_directory_names_the_variable() {
        let error = Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_IOERR_GETTEMPPATH), None);
        assert!(describe("SQLite fails", &error).contains("SQLITE_TMPDIR"));
    }
}
