//! Promises about the code and its tests that the compiler cannot check.

use std::path::Path;

use crate::files::{fail_with, files, rust_files, text};
use crate::source::code;

#[test]
fn only_the_pull_loop_makes_deliveries() {
    let allowed = |path: &Path| {
        // `replay.rs` makes deliveries of stored messages. They cannot settle anything.
        ["src/nats/pulls/arrivals.rs", "src/nats/streams/replay.rs"]
            .iter()
            .any(|file| path == Path::new(file))
    };
    let makers = rust_files("src")
        .into_iter()
        .filter(|path| code(path).contains("Received::new("));
    let broken = makers
        .filter(|path| !allowed(path))
        .map(|path| path.display().to_string());
    fail_with(
        &broken.collect::<Vec<_>>(),
        "a delivery made outside nats/pulls/ and nats/streams/replay.rs",
    );
    let makers = rust_files("src").into_iter();
    let makers = makers.filter(|path| code(path).contains("Received::doomed("));
    let makers = makers
        .map(|path| path.display().to_string())
        .collect::<Vec<_>>();
    assert_eq!(
        makers,
        [
            "src/nats/advisories/given_up.rs",
            "src/nats/isolation/source.rs",
            "src/nats/pulls/arrivals.rs"
        ],
        "the files that make messages which can only be dead-lettered"
    );
}

/// A child module could read the private fields of a state, and these fields are the proof.
#[test]
fn the_seal_is_flat() {
    let files = rust_files("src/delivery");
    let deep = files.iter().filter(|path| path.components().count() > 3);
    fail_with(
        &deep
            .map(|path| path.display().to_string())
            .collect::<Vec<_>>(),
        "src/delivery stays flat",
    );
}

#[test]
fn every_metric_is_written() {
    let declared = text(Path::new("src/telemetry/metrics.rs"));
    let fields = declared
        .lines()
        .filter(|line| line.contains(" = \"jetsink_"));
    let fields = fields
        .filter_map(|line| line.split(':').next())
        .map(|name| format!(".{}", name.trim()));
    let sources = rust_files("src").into_iter();
    let code = sources.map(|path| code(&path)).collect::<String>();
    // A counter that is cloned is written by whoever has the clone.
    let writes = [
        ".increment(",
        ".add(",
        ".set(",
        ".set_hundredths(",
        ".observe(",
        ".clone(",
    ];
    let is_written = |field: &String| {
        let mut uses = code.split(&**field).skip(1).map(str::trim_start);
        uses.any(|rest| writes.iter().any(|write| rest.starts_with(write)))
    };
    let silent = fields
        .filter(|field| !is_written(field))
        .collect::<Vec<_>>();
    fail_with(&silent, "a metric that nothing writes");
}

#[test]
fn tests_neither_sleep_nor_hide() {
    let banned = [
        concat!("#[ig", "nore"),
        concat!("thread::sl", "eep"),
        concat!("time::sl", "eep("),
    ];
    let mut broken = Vec::new();
    // These models sleep to simulate a delay.
    let on_paused_clock = [
        "tests/doubles",
        "tests/simulation/model_stream",
        "tests/simulation/simulated_http.rs",
    ];
    // The ignored function of this file is no test: it records a release.
    let recorder = Path::new("tests/stored/release.rs");
    for path in rust_files("tests")
        .into_iter()
        .chain(rust_files("src"))
        .filter(|path| path != recorder)
    {
        let text = text(&path);
        let has_paused_clock = on_paused_clock.iter().any(|place| path.starts_with(place));
        let banned = if path.starts_with("src") || has_paused_clock {
            &banned[..1]
        } else {
            &banned[..]
        };
        broken.extend(
            banned
                .iter()
                .filter(|word| text.contains(**word))
                .map(|word| format!("{}: {word}", path.display())),
        );
    }
    fail_with(&broken, "a test that sleeps or is ignored");
}

#[test]
fn nothing_knows_the_machine_it_was_written_on() {
    let homes = [
        concat!("/ro", "ot/"),
        concat!("/ho", "me/"),
        concat!("/wo", "rk/"),
        concat!("/Us", "ers/"),
    ];
    let mut broken = Vec::new();
    for path in files("") {
        let text = text(&path);
        broken.extend(
            text.lines()
                .enumerate()
                .filter(|(_, line)| homes.iter().any(|home| line.contains(home)))
                .map(|(number, line)| {
                    format!("{}:{}: {}", path.display(), number + 1, line.trim())
                }),
        );
    }
    fail_with(&broken, "an absolute path of a machine");
}
