//! The example sink of each release. Like a real sink it is a module of the library, so `cargo test --lib` compiles and tests it.
//! record.sh adds a module.

#![allow(warnings, clippy::all, clippy::restriction, reason = "frozen code")]

#[rustfmt::skip]
#[path = "releases/e3bc5cb/library/example_sink.rs"]
mod of_e3bc5cb;
#[rustfmt::skip]
#[path = "releases/d1fd5cf/library/example_sink.rs"]
mod of_d1fd5cf;
#[rustfmt::skip]
#[path = "releases/29e62e4/library/example_sink.rs"]
mod of_29e62e4;
#[rustfmt::skip]
#[path = "releases/c631c79/library/example_sink.rs"]
mod of_c631c79;
#[rustfmt::skip]
#[path = "releases/5407b93/library/example_sink.rs"]
mod of_5407b93;
#[rustfmt::skip]
#[path = "releases/f9cc5e0/library/example_sink.rs"]
mod of_f9cc5e0;
#[rustfmt::skip]
#[path = "releases/42ee9b5/library/example_sink.rs"]
mod of_42ee9b5;
#[rustfmt::skip]
#[path = "releases/391b39a/library/example_sink.rs"]
mod of_391b39a;
#[rustfmt::skip]
#[path = "releases/959c61c/library/example_sink.rs"]
mod of_959c61c;
#[rustfmt::skip]
#[path = "releases/2c40d53/library/example_sink.rs"]
mod of_2c40d53;
