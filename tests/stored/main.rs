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
mod stored;
