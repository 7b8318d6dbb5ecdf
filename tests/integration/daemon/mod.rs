//! The daemon as a process: signals, systemd, standard error; and pipelines without it.

mod blocked_stderr;
mod folder;
mod graceful_stop;
mod idle_stop;
mod pipelines;
mod reload;
mod systemd;
