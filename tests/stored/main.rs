//! Today's jetsink continues what each release stored, and runs the set-ups of the releases since
//! 0.10.0. README.md beside this file explains the fixtures.

#[cfg(test)]
mod configuration;
#[cfg(test)]
mod dead_letters;
#[cfg(test)]
mod discards;
#[cfg(test)]
mod durables;
#[cfg(test)]
mod iceberg;
#[cfg(test)]
mod jvm;
#[cfg(test)]
mod keys;
#[cfg(test)]
mod outputs;
#[cfg(test)]
mod program;
#[cfg(test)]
mod release;
#[cfg(test)]
mod restored;
#[cfg(test)]
#[path = "../support/servers/mod.rs"]
#[expect(dead_code, unused_imports, reason = "other targets use more")]
mod servers;
#[cfg(test)]
mod stored;
#[cfg(test)]
#[path = "../support/mod.rs"]
#[expect(dead_code, unused_imports, reason = "other targets use more")]
mod support;
