//! The daemon as a process: signals, systemd, standard error; and pipelines without it.

mod blocked_stderr;
mod burst_memory;
mod crash_points;
mod folder;
mod idle_stop;
mod pipelines;
mod reload;
mod systemd;
