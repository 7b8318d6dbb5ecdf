//! Small building blocks, which every other crate may use.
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
//! | `failpoint` | crash points, which act only in test builds |

// `secret_setting!` names types in strings, where `$crate` does not work.
extern crate self as jetsink_base;

pub mod activity;
pub mod backoff;
pub mod clock;
mod closed_set;
pub mod derived_durable;
pub mod error;
pub mod failpoint;
pub mod input;
pub mod json;
pub mod log_throttle;
pub mod mount;
pub mod pipeline_name;
pub mod position;
pub mod reason;
pub mod secret;
pub mod subject;
pub mod terminal;
pub mod text;
pub mod time;
pub mod tls;
pub mod value;
pub mod variable;
