//! The rules about imports that Cargo does not enforce by itself.

use std::path::Path;

use crate::crates::crates;
use crate::files::{fail_with, rust_files, text};
use crate::source::{code, imports};

/// The names of the sinks, as the list in `src/sinks/lib.rs` has them.
fn sinks() -> Vec<String> {
    let text = text(Path::new("src/sinks/lib.rs"));
    let list = text
        .split("sinks! {")
        .nth(1)
        .and_then(|rest| rest.split('}').next())
        .unwrap();
    let entries = list.lines().filter_map(|line| line.trim().split_once(':'));
    let names: Vec<_> = entries.map(|(name, _)| name.to_owned()).collect();
    assert!(names.len() > 1, "{names:?}");
    names
}

/// The crates of `src/` that need this one.
fn dependents_of(name: &str) -> Vec<String> {
    let members = crates("src").into_iter();
    let dependents = members.filter(|member| member.depends_on(name));
    dependents.map(|member| member.name().to_owned()).collect()
}

#[test]
fn only_the_list_of_sinks_depends_on_them() {
    for sink in sinks() {
        let expected: &[&str] = match sink.as_str() {
            // `jetsink plugin test` speaks the protocol of plug-ins.
            "exec" => &["jetsink-cli", "jetsink-sinks"],
            // A restore publishes as this sink does.
            "nats" => &["jetsink-operations", "jetsink-sinks"],
            _ => &["jetsink-sinks"],
        };
        let name = format!("jetsink-sinks-{}", sink.replace('_', "-"));
        assert_eq!(dependents_of(&name), expected, "{name}");
    }
}

#[test]
fn only_nats_knows_the_client_library() {
    assert_eq!(dependents_of("async-nats"), ["jetsink-nats"]);
}

#[test]
fn the_runner_knows_no_server_sink_or_stage() {
    for name in ["jetsink-nats", "jetsink-sinks-contract", "jetsink-stages"] {
        assert!(!dependents_of(name).contains(&"jetsink-runner".to_owned()));
    }
}

#[test]
fn only_the_sinks_name_their_settings() {
    let keys: Vec<_> = sinks().iter().map(|name| format!("sink.{name}")).collect();
    // The last one translates the keys of another program.
    let may = ["src/sinks", "src/operations/config_import/keys.rs"];
    let mut broken = Vec::new();
    let others = rust_files("src").into_iter();
    for path in others.filter(|path| !may.iter().any(|folder| path.starts_with(folder))) {
        let code = code(&path);
        let named = keys.iter().filter(|key| code.contains(*key));
        broken.extend(named.map(|key| format!("{}: {key}", path.display())));
    }
    fail_with(&broken, "a file outside src/sinks/ that names a sink");
}

#[test]
fn only_the_registry_matches_on_a_sink() {
    let comparisons = sinks()
        .into_iter()
        .map(|name| format!("name() == \"{name}\""));
    let ways: Vec<_> = comparisons.chain(["SinkType".to_owned()]).collect();
    let mut broken = Vec::new();
    let others = rust_files("src").into_iter();
    for path in others.filter(|path| path != Path::new("src/sinks/registry.rs")) {
        let code = code(&path);
        let used = ways.iter().filter(|way| code.contains(*way));
        broken.extend(used.map(|way| format!("{}: {way}", path.display())));
    }
    fail_with(
        &broken,
        "code that asks which sink it has, instead of its facts or abilities",
    );
}

/// `src/nats/isolation` can be deleted when async-nats can skip malformed messages. Only these files use it.
#[test]
fn the_work_around_for_the_client_can_be_deleted() {
    let names_it = |import: &Vec<String>| import[0] == "isolation";
    let users = rust_files("src/nats")
        .into_iter()
        .filter(|path| !path.starts_with("src/nats/isolation"));
    let users = users.filter(|path| imports(path).iter().any(names_it));
    let users = users
        .map(|path| path.display().to_string())
        .collect::<Vec<_>>();
    assert_eq!(
        users,
        ["src/nats/advisories/reader.rs", "src/nats/durable/bind.rs"]
    );
}

#[test]
fn the_ground_stands_on_the_standard_library() {
    let plain = [
        "src/message/envelope",
        "src/base/reason.rs",
        "src/base/clock.rs",
    ];
    let foreign = [
        "serde",
        "tokio",
        "async_nats",
        "tracing",
        "serde_json",
        "prometheus",
        "axum",
    ];
    let mut broken = Vec::new();
    for path in rust_files("src") {
        if !plain.iter().any(|folder| path.starts_with(folder)) {
            continue;
        }
        let code = code(&path);
        broken.extend(
            foreign
                .iter()
                .filter(|name| code.contains(&format!("{name}::")))
                .map(|name| format!("{}: {name}", path.display())),
        );
    }
    fail_with(
        &broken,
        "envelope, reason and clock may use only std and bytes",
    );
}
