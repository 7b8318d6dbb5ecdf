//! What can go wrong with a plug-in or a command. No text quotes its standard output, which can hold a payload.

use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use jetsink_base::error::chain;
use jetsink_base::secret::SecretError;
use jetsink_base::value::duration;
use jetsink_diagnostics::{Detail, KnownCause};
use jetsink_disposition::Fault;

use super::script_flaw::ScriptFlaw;

/// A program without a greeting is often a script that expects one message.
const ORDINARY_COMMAND: &str = ". To run an ordinary command for each message, write \
    --to 'command:PROGRAM', or set sink.exec.each_message = true (docs/guides/exec-sink.md)";

/// The program is not ready for a request. No record can be the cause.
#[derive(Debug, thiserror::Error)]
pub(super) enum StartError {
    #[error("cannot start the program: {0} was not found in PATH; write its full path")]
    NotInPath(String),
    #[error(
        "cannot start the program: the command's first item contains a space, and no program \
         has that name; write each argument as a separate item"
    )]
    Unsplit,
    #[error("cannot start the program {program}: {cause}{}", spawn_remedy(cause))]
    Spawn { program: String, cause: io::Error },
    #[error("cannot start the program {program}: {flaw}")]
    Script { program: String, flaw: ScriptFlaw },
    #[error(
        "cannot start the program without its variable {variable}: {}",
        chain(cause)
    )]
    Secret {
        variable: String,
        cause: SecretError,
    },
    #[error(
        "the plug-in printed no greeting within {}; it must flush standard output after each \
         line, and a slow plug-in needs a longer start_timeout{stderr}{ORDINARY_COMMAND}",
        duration::format(*timeout)
    )]
    Silent { timeout: Duration, stderr: String },
    #[error("instead of its greeting, {cause}{stderr}{ORDINARY_COMMAND}")]
    NoGreeting { cause: PluginError, stderr: String },
    #[error("jetsink has killed the program's previous process, which has not ended yet")]
    StillRunning,
}

fn spawn_remedy(error: &io::Error) -> &'static str {
    let kind = error.kind();
    if kind == io::ErrorKind::NotFound {
        "; check its path, and the interpreter in its #! line"
    } else if kind == io::ErrorKind::PermissionDenied {
        "; make it executable for jetsink's user, or name its interpreter first"
    } else if error.raw_os_error() == Some(rustix::io::Errno::NOEXEC.raw_os_error()) {
        "; a script needs a #! line, or its interpreter before it in the command"
    } else {
        ""
    }
}

/// A running plug-in has ended or broken the protocol. What it has stored is unknown.
#[derive(Debug, thiserror::Error)]
pub(super) enum PluginError {
    #[error("the plug-in ended ({0})")]
    Ended(ExitStatus),
    #[error("the plug-in closed its standard input or output")]
    Closed,
    #[error("the plug-in printed a line of more than {0} bytes")]
    LineTooLong(usize),
    #[error(
        "the plug-in printed a stray line of {bytes} bytes on standard output ({cause}); \
         everything but the protocol belongs on standard error"
    )]
    StrayLine { bytes: usize, cause: String },
    #[error(
        "the plug-in printed a stray line on standard output between two requests; everything \
         but the protocol belongs on standard error"
    )]
    Unrequested,
    #[error("the plug-in asks for a version of the protocol other than 1")]
    UnknownProtocol,
    #[error("the plug-in named a guarantee other than effectively_once and at_least_once")]
    UnknownGuarantee,
    #[error("the plug-in responded to batch {0} with another batch number")]
    WrongBatch(u64),
    #[error(
        "the plug-in responded with the wrong number of results: {results} for a batch of {records}"
    )]
    WrongCount { records: usize, results: usize },
    #[error(
        "the plug-in's response must have exactly one of results, refused, retry, throttled and down"
    )]
    UnclearResponse,
    #[error(
        "item {0} of the plug-in's results is neither \"stored\" nor an object with one text \
         named refused, retry, throttled or down"
    )]
    UnclearVerdict(usize),
    #[error("the plug-in did not exit within {} of the end of its input", duration::format(*.0))]
    DoesNotExit(Duration),
}

impl From<StartError> for Fault {
    fn from(error: StartError) -> Self {
        let cause = if let StartError::Silent { stderr, .. }
        | StartError::NoGreeting { stderr, .. } = &error
        {
            KnownCause::named_by(stderr)
        } else {
            None
        };
        Self::sink_down(Detail::new(error.to_string(), cause))
    }
}

/// A record can be the cause, so the fault is transient, and retries show who is to blame.
impl From<PluginError> for Fault {
    fn from(error: PluginError) -> Self {
        Self::transient(error.to_string())
    }
}
