//! Today's jetsink keeps what each release offered, and continues what it stored. README.md beside this file explains the fixtures.

#[cfg(test)]
mod command_line;
#[cfg(test)]
mod configuration;
#[cfg(test)]
mod dead_letters;
#[cfg(test)]
mod frozen_paths;
#[cfg(test)]
#[path = "../integration/harness/mod.rs"]
#[expect(
    dead_code,
    unused_imports,
    reason = "the harness serves the integration tests as well"
)]
mod harness;
#[cfg(test)]
mod keys;
#[cfg(test)]
mod library;
#[cfg(test)]
mod outputs;
#[cfg(test)]
mod program;
#[cfg(test)]
mod release;
#[cfg(test)]
mod restored;
#[cfg(test)]
mod stored;
