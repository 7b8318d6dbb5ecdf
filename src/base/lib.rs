//! Small building blocks. Every module may import them, and they import only each other.
//!
//! | module | what it holds |
//! |---|---|
//! | [`clock`] | timestamps, and a clock that tests can replace |
//! | [`reason`] | the stable codes that say why a message was rejected |
//! | `subject` | subject patterns |
//! | `value` | the types of configuration values (durations, sizes, URLs) and their validation |
//! | `secret` | values that never appear in output, and the sources they are read from |
//! | `json` | strict parsing and writing of JSON |
//! | `error` | an error and its causes as one line |
//! | `time` | reads the times that publishers write |
//! | `activity` | slows the timers of a pipeline that has nothing to do |
//! | `backoff`, `log_throttle` | the delays between retries; log lines that would repeat |
//! | `input`, `variable` | bounded reads of the files that a user names; environment variables |
//! | `mount` | the mount point of a path |
//! | `pipeline_name` | the pipeline for which a thread works, for log lines |
//! | `derived_durable` | the name of a durable that the user has not named |
//! | `closed_set`, `text` | enums with stable names; plurals, UUIDs and similar names |
//! | `tls` | verifies the certificate of a server |
//! | `terminal` | colour and wrapped lines |
//! | `failpoint` | crash points, in test builds only |

pub(crate) mod activity;
pub(crate) mod backoff;
pub mod clock;
pub(crate) mod closed_set;
pub(crate) mod derived_durable;
pub(crate) mod error;
#[cfg(feature = "testing")]
pub mod failpoint;
pub(crate) mod input;
#[cfg(feature = "testing")]
pub mod json;
#[cfg(not(feature = "testing"))]
pub(crate) mod json;
pub(crate) mod log_throttle;
pub(crate) mod mount;
pub(crate) mod pipeline_name;
pub(crate) mod position;
pub mod reason;
#[cfg(feature = "testing")]
pub mod secret;
#[cfg(not(feature = "testing"))]
pub(crate) mod secret;
#[cfg(feature = "testing")]
pub mod subject;
#[cfg(not(feature = "testing"))]
pub(crate) mod subject;
pub(crate) mod terminal;
pub(crate) mod text;
pub(crate) mod time;
pub(crate) mod tls;
pub(crate) mod value;
pub(crate) mod variable;
