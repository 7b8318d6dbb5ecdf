//! The Rust library. From rustdoc's JSON, `record` extends a module that only compiles while each public path of each release exists.

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::release::{Facts, Release};

const FUNCTION_START: &str = "fn paths() {\n";

pub(crate) fn record(release: &Release, source: &Path, rustdoc: &Path) {
    let rustdoc: Value = serde_json::from_slice(&fs::read(rustdoc).unwrap()).unwrap();
    let mut names = Names {
        index: &rustdoc["index"],
        lines: Facts::new(),
    };
    names.add_members(names.item(&rustdoc["root"]), "jetsink");

    let module = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compatibility/frozen_paths.rs");
    let extended = with_statements(&fs::read_to_string(&module).unwrap(), names.lines);
    fs::write(module, extended).unwrap();
    if let Ok(example) = fs::read(source.join("tests/example_sink.rs")) {
        release.write("library/example_sink.rs", example);
    }
}

/// Adds statements to the function of `frozen_paths.rs`, and keeps those that it has.
fn with_statements(module: &str, mut statements: Facts) -> String {
    let (head, body) = module.split_once(FUNCTION_START).unwrap();
    let recorded = body.strip_suffix("}\n").unwrap().lines();
    statements.extend(recorded.map(|line| line.trim().to_owned()));
    let body: String = statements
        .iter()
        .map(|statement| format!("    {statement}\n"))
        .collect();
    format!("{head}{FUNCTION_START}{body}}}\n")
}

/// A statement for each public item, variant, field, method and associated constant.
struct Names<'a> {
    index: &'a Value,
    lines: Facts,
}

impl<'a> Names<'a> {
    /// `Null` for an item of another crate.
    fn item(&self, id: &Value) -> &'a Value {
        &self.index[id.to_string()]
    }

    fn items(&self, ids: &Value) -> Vec<&'a Value> {
        ids.as_array()
            .into_iter()
            .flatten()
            .map(|id| self.item(id))
            .collect()
    }

    fn add_members(&mut self, module: &Value, path: &str) {
        for (name, member) in self.members(module) {
            self.add(member, &format!("{path}::{name}"));
        }
    }

    /// The items of a module with their names. An explicit name shadows that of a glob import.
    fn members(&self, module: &Value) -> Vec<(&'a str, &'a Value)> {
        let mut explicit = Vec::new();
        let mut globbed = Vec::new();
        for member in self.items(&module["inner"]["module"]["items"]) {
            match member["inner"].get("use") {
                Some(export) if export["is_glob"] == true => {
                    globbed.extend(self.members(self.item(&export["id"])));
                }
                Some(export) => explicit.push((name(export), self.item(&export["id"]))),
                None => explicit.push((name(member), member)),
            }
        }
        globbed.retain(|(name, _)| explicit.iter().all(|(other, _)| other != name));
        [explicit, globbed].concat()
    }

    fn add(&mut self, item: &Value, path: &str) {
        self.lines.insert(format!("use {path} as _;"));
        self.add_members(item, path);
        let inner = &item["inner"];
        for variant in self.items(&inner["enum"]["variants"]) {
            self.lines
                .insert(format!("use {} as _;", joined(path, variant)));
        }
        let Some(definition) = inner.get("struct").or_else(|| inner.get("enum")) else {
            return;
        };
        if has_type_parameters(definition) {
            return;
        }
        for field in self.items(&definition["kind"]["plain"]["fields"]) {
            self.lines.insert(format!(
                "let _ = |value: &{path}| {{ let _ = &value.{}; }};",
                name(field)
            ));
        }
        let blocks = self
            .items(&definition["impls"])
            .into_iter()
            .map(|block| &block["inner"]["impl"]);
        for block in blocks.filter(|block| block["trait"].is_null()) {
            for member in self.items(&block["items"]) {
                // A generic function has no value without its types.
                if !has_type_parameters(&member["inner"]["function"]) {
                    self.lines
                        .insert(format!("let _ = {};", joined(path, member)));
                }
            }
        }
    }
}

fn name(item: &Value) -> &str {
    item["name"].as_str().unwrap()
}

fn joined(path: &str, item: &Value) -> String {
    format!("{path}::{}", name(item))
}

fn has_type_parameters(definition: &Value) -> bool {
    let mut parameters = definition["generics"]["params"]
        .as_array()
        .into_iter()
        .flatten();
    parameters.any(|parameter| parameter["kind"].get("lifetime").is_none())
}

#[test]
fn recording_a_release_only_adds_paths() {
    let recorded = include_str!("frozen_paths.rs");
    let known = "use jetsink::config::Settings as _;";
    let new = "use jetsink::config::Later as _;";
    let extended = with_statements(recorded, [known, new].map(str::to_owned).into());
    assert_ne!(extended, recorded);
    assert_eq!(extended.replace(&format!("    {new}\n"), ""), recorded);
}
