//! Decides what a failed system call means: one record is refused, a new try can help, or the whole
//! sink is down.

use std::io;
use std::path::{Path, PathBuf};

use jetsink_base::reason::ReasonCode;
use jetsink_diagnostics::{Detail, KnownCause};
use jetsink_disposition::{Fault, Refusal};
use jetsink_sinks_contract::OpenError;
use rustix::io::Errno;

use super::Partition;

/// A failed system call.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation} {}: {cause}{}", path.display(), self.errno().map_or("", remedy))]
pub struct FileFailure {
    /// What was tried, as a verb.
    pub(crate) operation: &'static str,
    /// The file or directory.
    pub path: PathBuf,
    /// The error of the system call.
    pub cause: io::Error,
}

impl FileFailure {
    pub fn new(operation: &'static str, path: &Path, cause: impl Into<io::Error>) -> Self {
        Self {
            operation,
            path: path.into(),
            cause: cause.into(),
        }
    }

    /// A file that somebody moved, removed or truncated while jetsink wrote to it.
    pub fn moved(path: &Path) -> Self {
        let cause = io::Error::new(
            io::ErrorKind::NotFound,
            "somebody moved, removed or cut the file meanwhile",
        );
        Self::new("finish writing", path, cause)
    }

    /// Whether [`Self::moved`] has made this failure.
    pub fn is_moved(&self) -> bool {
        self.errno().is_none() && self.cause.kind() == io::ErrorKind::NotFound
    }

    pub fn errno(&self) -> Option<Errno> {
        Errno::from_io_error(&self.cause)
    }

    /// Whether the file was removed or moved away. A link or an archive perhaps has its name now.
    pub fn is_gone(&self) -> bool {
        matches!(
            self.errno(),
            Some(Errno::NOENT | Errno::LOOP | Errno::NOTDIR)
        )
    }

    pub fn detail(&self) -> Detail {
        let cause = match self.errno() {
            Some(Errno::NOSPC | Errno::DQUOT) => Some(KnownCause::DiskFull),
            Some(Errno::ROFS) => Some(KnownCause::ReadOnlyFileSystem),
            _ => None,
        };
        Detail::new(self.to_string(), cause)
    }

    /// Classifies the failure as an outage of the sink, or as transient.
    #[must_use]
    pub fn fault(&self) -> Fault {
        match self.errno() {
            Some(errno) if is_outage(errno) => Fault::sink_down(self.detail()),
            // The file ended too early, or a write wrote nothing. These errors have no number.
            None if matches!(
                self.cause.kind(),
                io::ErrorKind::UnexpectedEof | io::ErrorKind::WriteZero
            ) =>
            {
                Fault::sink_down(self.detail())
            }
            _ => Fault::transient(self.detail()),
        }
    }

    /// Classifies a failure to open or create the subdirectory `partition`. Its records are refused
    /// if the name is too long. Where the message chooses the directory, they are also refused if a
    /// link or file has that name, or if there are too many directories.
    pub fn fault_opening_partition(&self, partitioning: &Partition, partition: &str) -> Fault {
        match self.errno() {
            Some(Errno::LOOP | Errno::NOTDIR | Errno::MLINK)
                if partitioning.separates_messages() =>
            {
                Fault::Refused(Refusal::by_sink(self.to_string()))
            }
            Some(Errno::NAMETOOLONG) => Fault::Refused(Refusal {
                reason: ReasonCode::NameTooLong,
                detail: self.to_string(),
            }),
            _ => self.fault_in_partition(partitioning, partition),
        }
    }

    /// Classifies a failure inside the subdirectory `partition`. If `partitioning` depends on more
    /// than the time, other messages can go elsewhere, so an outage concerns only this partition.
    pub fn fault_in_partition(&self, partitioning: &Partition, partition: &str) -> Fault {
        let fault = self.fault();
        if partitioning.separates_messages() && matches!(fault, Fault::SinkDown { .. }) {
            Fault::PlaceDown {
                place: partition.to_owned(),
                detail: self.detail(),
            }
        } else {
            fault
        }
    }
}

impl From<FileFailure> for OpenError {
    fn from(failure: FileFailure) -> Self {
        Self::Down(failure.detail().into())
    }
}

/// Whether the error probably lasts until an operator repairs something.
const fn is_outage(errno: Errno) -> bool {
    matches!(
        errno,
        Errno::NOSPC
            | Errno::DQUOT
            | Errno::ROFS
            | Errno::ACCESS
            | Errno::PERM
            | Errno::IO
            | Errno::NOENT
            | Errno::LOOP
            | Errno::NOTDIR
            | Errno::STALE
            | Errno::FBIG
            | Errno::NXIO
            | Errno::NODEV
    )
}

/// Returns the advice to append to the error's text, or an empty string.
const fn remedy(errno: Errno) -> &'static str {
    match errno {
        Errno::NOSPC => "; free space on this file system, or inodes (df -i)",
        Errno::DQUOT => "; raise the quota or free space",
        Errno::ROFS => "; mount the file system writable",
        Errno::ACCESS | Errno::PERM => {
            "; the user of the daemon must own the directory and everything in it (chown -R)"
        }
        Errno::LOOP | Errno::NOTDIR => {
            "; put a real directory or file there: jetsink follows no links"
        }
        Errno::NOENT | Errno::STALE => {
            "; bring the directory back, or restart jetsink to begin a new one. A program that \
             collects the files must leave .jetsink alone"
        }
        Errno::IO => "; check the disk",
        Errno::FBIG => "; raise the limit on file size",
        Errno::MFILE => {
            "; raise the limit on open files of this process (ulimit -n, or LimitNOFILE= of a systemd unit)"
        }
        Errno::MLINK => {
            "; there are too many directories, use a partition with fewer values or move old directories away"
        }
        Errno::EXIST => "; another file already has the new name, move that file away",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(errno: Errno) -> FileFailure {
        FileFailure::new("write", Path::new("/data/x.ndjson.open"), errno)
    }

    #[test]
    fn a_disk_that_fails_is_down_and_a_shortage_of_this_process_is_transient() {
        for errno in [
            Errno::NOSPC,
            Errno::DQUOT,
            Errno::ROFS,
            Errno::ACCESS,
            Errno::IO,
            Errno::NOENT,
            Errno::FBIG,
        ] {
            let fault = failure(errno).fault();
            assert!(
                matches!(&fault, Fault::SinkDown { detail } if detail.contains("/data/x.ndjson.open")),
                "{fault:?}"
            );
        }
        for errno in [
            Errno::MFILE,
            Errno::NFILE,
            Errno::NOMEM,
            Errno::INTR,
            Errno::AGAIN,
        ] {
            assert!(
                matches!(failure(errno).fault(), Fault::Transient { .. }),
                "{errno:?}"
            );
        }
    }

    #[test]
    fn a_link_in_place_of_a_partition_is_the_fault_of_its_records_only() {
        let [by_subject, by_day] = ["subject", "day"].map(|text| Partition::parse(text).unwrap());
        for errno in [Errno::LOOP, Errno::NOTDIR, Errno::NAMETOOLONG, Errno::MLINK] {
            assert!(matches!(
                failure(errno).fault_opening_partition(&by_subject, "a"),
                Fault::Refused(_)
            ));
        }
        for errno in [Errno::NOSPC, Errno::LOOP, Errno::NOTDIR] {
            assert!(matches!(
                failure(errno).fault_opening_partition(&by_day, "a"),
                Fault::SinkDown { .. }
            ));
        }
        let fault = failure(Errno::PERM).fault_opening_partition(&by_subject, "a");
        assert!(matches!(fault, Fault::PlaceDown { place, .. } if place == "a"));
    }
}
