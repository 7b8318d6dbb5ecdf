//! Which module may import which. docs/internals/architecture.md has the same table in words.

use std::collections::BTreeSet;
use std::path::Path;

use crate::files::{fail_with, rust_files, text};
use crate::source::{code, imports, module, without_tests};

/// The layers that every layer may import. They import only each other.
const GROUND: &[&str] = &["base", "diagnostics", "message::envelope", "jetstream::api"];

/// What a layer may import beside itself and [`GROUND`]. `None`: everything.
fn may_import(layer: &str) -> Option<&'static [&'static str]> {
    Some(match layer {
        ground if GROUND.contains(&ground) => &[],
        "disposition" | "telemetry" | "jetstream" | "jetstream::preflight" => &[],
        "jetstream::watch" => &["jetstream::preflight"],
        "conformance" => &[],
        "admin" => &["telemetry"],
        "message" => &["message::record"],
        "message::proposal" => &[],
        // A template can hold an expression.
        "message::record" => &["disposition", "message::expression"],
        "message::expression" => &["message::record"],
        "delivery" => &["disposition", "message::record"],
        "dead_letter" => &["delivery", "disposition"],
        "stages" => &[
            "delivery",
            "disposition",
            "message::expression",
            "message::proposal",
            "message::record",
        ],
        // A sink reports problems of its destination as findings. The nats sink publishes.
        "sinks" => &[
            "conformance",
            "delivery",
            "disposition",
            "jetstream::preflight",
            "message::expression",
            "message::proposal",
            "message::record",
            "nats",
        ],
        "nats" => &[
            "dead_letter",
            "delivery",
            "disposition",
            "jetstream::preflight",
            "telemetry",
        ],
        "runner" => &["delivery", "disposition", "telemetry"],
        // Only settings and the types of their fields, see `config_imports_settings_only`.
        "config" => &[
            "dead_letter",
            "disposition",
            "message::expression",
            "message::record",
            "nats",
            "runner",
            "sinks",
            "stages",
            "telemetry",
        ],
        // The conformance suite runs the loop in front of a sink. The model of the server is pulled
        // from with the client's own count of open pulls.
        "testing" => &[
            "conformance",
            "delivery",
            "disposition",
            "message::record",
            "nats",
            "runner",
            "telemetry",
        ],
        // A pipeline is not the process, so it knows neither `daemon` nor `cli`.
        "pipeline" => &[
            "admin",
            "config",
            "dead_letter",
            "delivery",
            "disposition",
            "jetstream::preflight",
            "jetstream::watch",
            "message::record",
            "nats",
            "runner",
            "sinks",
            "stages",
            "telemetry",
        ],
        // What an operator can do. Its callers are `cli` and `console`.
        "operations" => &[
            "config",
            "dead_letter",
            "delivery",
            "disposition",
            "jetstream::preflight",
            "message::expression",
            "message::proposal",
            "message::record",
            "nats",
            "pipeline",
            "runner",
            "sinks",
            "stages",
            "telemetry",
        ],
        // The console works through the operations, and never through the command line.
        "console" => &[
            "admin",
            "config",
            "dead_letter",
            "delivery",
            "message::expression",
            "message::record",
            "nats",
            "operations",
            "sinks",
            "stages",
        ],
        "app" | "daemon" | "cli" | "main" | "lib" => return None,
        _ => panic!("src/{layer} is new: add it to `may_import` in tests/tidy/imports.rs"),
    })
}

/// A layer is a top-level module, or one of the parts of `message` and `jetstream`.
fn layer_of(path: &[String]) -> String {
    match path {
        // The test messages know nothing of the sinks.
        [_, _, part, ..] if part == "conformance" && path[0] == "sinks" => part.clone(),
        [top, part, ..] if top == "message" || top == "jetstream" => format!("{top}::{part}"),
        _ => path[0].clone(),
    }
}

#[test]
fn layers_import_only_what_they_may() {
    let mut broken = Vec::new();
    for path in rust_files("src") {
        let importer = layer_of(&module(&path));
        let Some(allowed) = may_import(&importer) else {
            continue;
        };
        let layers: BTreeSet<_> = imports(&path)
            .iter()
            .map(|import| layer_of(import))
            .collect();
        for layer in layers {
            let is_allowed =
                layer == importer || GROUND.contains(&&*layer) || allowed.contains(&&*layer);
            if !is_allowed {
                broken.push(format!("{}: {importer} imports {layer}", path.display()));
            }
        }
    }
    fail_with(
        &broken,
        "an import that `may_import` in tests/tidy/imports.rs does not allow",
    );
}

#[test]
fn a_sink_imports_no_other_sink() {
    let sinks = sinks();
    let mut broken = Vec::new();
    for path in rust_files("src/sinks") {
        let module = module(&path);
        let Some(sink) = module.get(1).filter(|name| sinks.contains(name)) else {
            continue;
        };
        for import in imports(&path) {
            let [top, other, ..] = &import[..] else {
                continue;
            };
            if top == "sinks" && other != sink && sinks.contains(other) {
                broken.push(format!("{}: {}", path.display(), import.join("::")));
            }
        }
    }
    fail_with(&broken, "a sink that imports another sink");
}

/// The names of the sinks, as the list in `src/sinks/mod.rs` has them.
fn sinks() -> Vec<String> {
    let text = text(Path::new("src/sinks/mod.rs"));
    let list = text
        .split("sinks! {")
        .nth(1)
        .and_then(|rest| rest.split('}').next())
        .unwrap();
    let entries = list.lines().filter_map(|line| line.trim().split_once(':'));
    entries.map(|(name, _)| name.to_owned()).collect()
}

#[test]
fn only_the_list_of_sinks_names_them() {
    let sinks = sinks();
    assert!(sinks.len() > 1, "{sinks:?}");
    let mut broken = Vec::new();
    // The last one translates the keys of another program.
    let may = ["src/sinks", "src/operations/config_import/keys.rs"];
    let others = rust_files("src").into_iter();
    for path in others.filter(|path| !may.iter().any(|folder| path.starts_with(folder))) {
        let imports = imports(&path)
            .into_iter()
            .filter(|import| import[0] == "sinks");
        let named = imports.filter(|import| import.get(1).is_some_and(|name| sinks.contains(name)));
        broken.extend(named.map(|import| format!("{}: {}", path.display(), import.join("::"))));
        let code = code(&path);
        let keys = sinks
            .iter()
            .map(|name| format!("sink.{name}"))
            .filter(|key| code.contains(key));
        broken.extend(keys.map(|key| format!("{}: {key}", path.display())));
    }
    fail_with(&broken, "a file outside src/sinks/ that names a sink");
}

#[test]
fn only_the_registry_matches_on_a_sink() {
    let sinks = sinks();
    let mut broken = Vec::new();
    for path in rust_files("src") {
        let module = module(&path);
        let within_sinks = module.first().is_some_and(|top| top == "sinks");
        let part = module.get(1).filter(|_| within_sinks);
        let is_own = part.is_some_and(|part| part == "registry" || sinks.contains(part));
        if is_own || module == ["sinks"] {
            continue;
        }
        let code = code(&path);
        let mut ways = vec!["SinkType".to_owned()];
        for name in &sinks {
            ways.push(format!("name() == \"{name}\""));
            ways.extend(within_sinks.then(|| format!("sinks::{name}::")));
        }
        ways.retain(|way| code.contains(way));
        broken.extend(ways.iter().map(|way| format!("{}: {way}", path.display())));
    }
    fail_with(
        &broken,
        "code that asks which sink it has, instead of its facts or abilities",
    );
}

#[test]
fn the_kit_knows_no_sink() {
    let sinks = sinks();
    let mut broken = Vec::new();
    for path in rust_files("src/sinks/kit") {
        for import in imports(&path) {
            if import[0] == "sinks" && import.get(1).is_some_and(|name| sinks.contains(name)) {
                broken.push(format!("{}: {}", path.display(), import.join("::")));
            }
        }
    }
    fail_with(&broken, "shared code that imports a sink");
}

/// The public types of every `settings.rs` of a module, the types of their fields, and what a sink's
/// settings state.
fn settings_of(layer: &str) -> BTreeSet<String> {
    let files = rust_files(&format!("src/{}", layer.replace("::", "/")));
    let files = files
        .into_iter()
        .filter(|path| path.ends_with("settings.rs") || path.ends_with("sinks/facts.rs"));
    let mut types = BTreeSet::from(
        [
            "SinkTable",
            "BacklogStrategy",
            "Backoff",
            "Order",
            "Template",
            "FieldPath",
            "Expression",
            "RowExpression",
            "BodyExpression",
        ]
        .map(str::to_owned),
    );
    for file in files {
        for line in without_tests(&file).lines() {
            // Enums within `closed_set!` are indented.
            let line = line.trim_start();
            let name = line
                .strip_prefix("pub struct ")
                .or_else(|| line.strip_prefix("pub(crate) struct "))
                .or_else(|| line.strip_prefix("pub(crate) enum "))
                .or_else(|| line.strip_prefix("pub enum "));
            types.extend(
                name.and_then(|name| name.split([' ', '(', '{', ';', '<']).next())
                    .map(str::to_owned),
            );
        }
    }
    types
}

#[test]
fn config_imports_settings_only() {
    let mut broken = Vec::new();
    for path in rust_files("src/config") {
        for import in imports(&path) {
            let layer = layer_of(&import);
            if !may_import("config").unwrap().contains(&&*layer) {
                continue;
            }
            // `use crate::stages;` brings in names that the code then spells `stages::SizeLimits`.
            let code = code(&path);
            let prefix = format!("{layer}::");
            let spelled = code.split(&prefix).skip(1);
            let spelled =
                spelled.filter_map(|rest| rest.split(|sign: char| !sign.is_alphanumeric()).next());
            let types = settings_of(&layer);
            let is_setting = |name: &str| types.contains(name);
            let fits = match import
                .iter()
                .skip(1)
                .find(|part| part.starts_with(char::is_uppercase))
            {
                Some(name) => is_setting(name),
                None => import.len() == 1 && spelled.into_iter().all(is_setting),
            };
            if !fits {
                broken.push(format!("{}: {}", path.display(), import.join("::")));
            }
        }
    }
    fail_with(&broken, "config imports something that is not a setting");
}

/// `src/nats/isolation` can be deleted when async-nats can skip malformed messages. Only these files use it.
#[test]
fn the_work_around_for_the_client_can_be_deleted() {
    let names_it = |import: &Vec<String>| import.iter().take(2).eq(["nats", "isolation"]);
    let users = rust_files("src")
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
fn only_nats_knows_the_client_library() {
    // The log filter names `async_nats`.
    let may = ["src/nats", "src/telemetry/logs.rs"];
    let others = rust_files("src")
        .into_iter()
        .filter(|path| !may.iter().any(|folder| path.starts_with(folder)));
    let broken = others.filter(|path| code(path).contains("async_nats"));
    fail_with(
        &broken
            .map(|path| path.display().to_string())
            .collect::<Vec<_>>(),
        "async_nats outside nats/",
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
