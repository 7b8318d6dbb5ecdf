//! The daemon as a process: signals, systemd, standard error.

mod blocked_stderr;
mod graceful_stop;
mod reload;
mod systemd;
