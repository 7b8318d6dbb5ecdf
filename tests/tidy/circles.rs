//! The modules of the runner import each other in one direction only.

use std::collections::{BTreeMap, BTreeSet};

use crate::files::rust_files;
use crate::source::{code, imports, module};

/// A module, as its path from the root of the crate.
type Module = Vec<String>;
/// The modules that each module imports.
type Graph = BTreeMap<Module, BTreeSet<Module>>;

/// The imports among the files below `folder`.
fn import_graph(folder: &str) -> Graph {
    let files = rust_files(folder);
    let modules: BTreeSet<_> = files.iter().map(|file| module(file)).collect();
    let mut graph = Graph::new();
    for file in &files {
        let importer = module(file);
        let code = code(file);
        // An item belongs to the longest module with which its path begins. A path that names no
        // item is that of `pub(in …)`.
        let named = imports(file).into_iter().filter_map(|path| {
            let owners = modules.iter().filter(|module| path.starts_with(module));
            let owner = owners.max_by_key(|module| module.len())?;
            (path != *owner || !importer.starts_with(owner)).then_some(owner)
        });
        // A parent can name its child without `crate::` or `super::`.
        let children = modules.iter().filter(|module| {
            module.split_last().is_some_and(|(name, parent)| {
                parent == importer && code.contains(&format!("{name}::"))
            })
        });
        let imported = named.chain(children).filter(|module| **module != importer);
        let imported = imported.cloned().collect();
        graph.insert(importer.clone(), imported);
    }
    graph
}

/// Merges each module into its ancestor with a path of this length.
fn merged(graph: &Graph, depth: usize) -> Graph {
    let ancestor = |module: &Module| module.iter().take(depth).cloned().collect::<Module>();
    let mut merged = Graph::new();
    for (importer, imported) in graph {
        let importer = ancestor(importer);
        let imported = imported.iter().map(ancestor);
        let others: Vec<_> = imported.filter(|module| *module != importer).collect();
        merged.entry(importer).or_default().extend(others);
    }
    merged
}

/// One circle of the graph, such as `a → b → a`.
fn find_circle(graph: &Graph) -> Option<String> {
    // Modules that import nothing of what remains are on no circle.
    let mut remaining: BTreeSet<_> = graph.keys().collect();
    let next = |module: &Module, remaining: &BTreeSet<&Module>| {
        graph[module]
            .iter()
            .find(|imported| remaining.contains(imported))
    };
    while let Some(leaf) = remaining
        .iter()
        .copied()
        .find(|module| next(module, &remaining).is_none())
    {
        remaining.remove(leaf);
    }
    // Each remaining module imports another, so a walk must come back to one.
    let mut walk = vec![*remaining.first()?];
    loop {
        let module = next(walk.last()?, &remaining)?;
        let seen_at = walk.iter().position(|seen| *seen == module);
        walk.push(module);
        if let Some(start) = seen_at {
            let names: Vec<_> = walk[start..]
                .iter()
                .map(|module| module.join("::"))
                .collect();
            return Some(names.join(" → "));
        }
    }
}

#[test]
fn the_runner_has_no_import_circle() {
    let graph = import_graph("src/runner");
    assert_eq!(find_circle(&graph), None, "among files");
    assert_eq!(find_circle(&merged(&graph, 1)), None, "among parts");
}

fn path(text: &str) -> Module {
    text.split("::").map(str::to_owned).collect()
}

#[test]
fn imports_are_found_in_each_form() {
    let graph = import_graph("src/runner");
    for (importer, imported) in [
        ("retry", "retry::hold"),
        ("retry::hold", "retry::circuit"),
        ("retry::hold", "context"),
    ] {
        assert!(
            graph[&path(importer)].contains(&path(imported)),
            "{importer} imports {imported}"
        );
    }
}

#[test]
fn a_circle_is_found_among_files_and_among_their_folders() {
    let graph = |imports: &[(&str, &str)]| {
        let mut graph = Graph::new();
        for (importer, imported) in imports {
            graph.entry(path(imported)).or_default();
            graph
                .entry(path(importer))
                .or_default()
                .insert(path(imported));
        }
        graph
    };
    let files = graph(&[("a", "b"), ("b", "c"), ("c", "d"), ("c", "e"), ("e", "b")]);
    assert_eq!(find_circle(&files).as_deref(), Some("b → c → e → b"));
    let folders = graph(&[("a::x", "b::x"), ("b::y", "a::y")]);
    assert_eq!(find_circle(&folders), None);
    assert_eq!(
        find_circle(&merged(&folders, 1)).as_deref(),
        Some("a → b → a")
    );
}
