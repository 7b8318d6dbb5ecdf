//! The variables that tests read, and those that their child processes get.

use std::ffi::OsStr;
use std::process::Command;
use std::str::FromStr;
use std::{env, fs};

/// The only variables that a child process inherits.
const INHERITED: [&str; 5] = [
    "PATH",
    "LD_LIBRARY_PATH",
    "TMPDIR",
    "RUST_BACKTRACE",
    "LLVM_PROFILE_FILE",
];
/// A home directory without nats contexts, `.pgpass` or cloud credentials.
fn home() -> std::path::PathBuf {
    crate::paths::kept("home")
}

/// Replaces the system's CAs, which a debug build parses slowly. Some clients refuse an empty list.
const UNUSED_CA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/unused_ca.crt");

/// A command that none of the developer's servers, credentials, proxies or settings can reach.
pub fn clean_command(program: impl AsRef<OsStr>) -> Command {
    fs::create_dir_all(home()).unwrap();
    let inherited = env::vars_os().filter(|(name, _)| INHERITED.iter().any(|kept| name == kept));
    let mut command = Command::new(program);
    command
        .env_clear()
        .envs(inherited)
        .env("HOME", home())
        .env("SSL_CERT_FILE", UNUSED_CA)
        .env("TERM", "xterm");
    command
}

/// A size or a seed that tests/soak.sh can change.
pub fn number_from_env<T: FromStr>(variable: &str, default: T) -> T {
    let Ok(text) = env::var(variable) else {
        return default;
    };
    text.parse()
        .unwrap_or_else(|_| panic!("{variable} is not a number: {text:?}"))
}
