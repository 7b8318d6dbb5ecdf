//! `extends`: a file takes each section that it lacks, whole, from another file.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use jetsink_base::input::{Input, SMALL_FILE, expand_home};
use jetsink_base::secret::kind_of;
use jetsink_base::value::InvalidValue;
use serde_json::{Map, Value, json};

use super::problem::Place;
use super::written::{Findings, Written, place_of};
use super::{document, dropped};

pub(super) const KEY: &str = "extends";

/// A file together with the files that it extends. The values are not checked yet.
pub(super) struct Layers {
    pub(super) written: Written,
    pub(super) findings: Findings,
    /// The [`identity`] of each file that it extends, the nearest first.
    pub(super) bases: Vec<PathBuf>,
    pub(super) chain: Chain,
    /// For each extended file, its rules that a nearer file replaces.
    replaced: Vec<(PathBuf, Map<String, Value>)>,
}

/// How the chain of files has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Chain {
    Complete,
    /// A file cannot be read or parsed.
    Broken,
    Circular,
}

impl Layers {
    /// Parses a text, and reads the files that it extends.
    pub(super) fn parse(text: &str, path: &Path) -> Self {
        Self::new(path, |findings| document::parse(text, path, findings))
    }

    /// Begins with the values that `read` gives, and reads the files that they extend.
    pub(super) fn new(path: &Path, read: impl FnOnce(&mut Findings) -> Written) -> Self {
        let mut layers = Self {
            written: Written::default(),
            findings: Findings::default(),
            bases: Vec::new(),
            chain: Chain::Complete,
            replaced: Vec::new(),
        };
        let mut next = layers.add(path, read);
        let own_sections: BTreeSet<_> = layers.written.tree.keys().cloned().collect();
        let mut referrer = path.to_path_buf();
        while let Some((reference, place)) = next.take() {
            match layers.read_base(&reference, &referrer, path) {
                Ok((base, text)) => {
                    next = layers.add(&base, |findings| document::parse(&text, &base, findings));
                    referrer = base;
                }
                Err((chain, invalid)) => {
                    layers.findings.refuse(place, KEY, invalid);
                    layers.chain = chain;
                }
            }
        }
        let Self {
            written,
            findings,
            replaced,
            ..
        } = &mut layers;
        for (base, sections) in replaced {
            findings
                .dropped_rules
                .extend(dropped::rules_of(&written.tree, sections, base));
        }
        for section in written
            .tree
            .keys()
            .filter(|name| !own_sections.contains(*name))
        {
            findings.rule_context.add_inherited(section.clone());
        }
        layers
    }

    /// Takes the sections that are still missing from this file. Returns its `extends`.
    fn add(
        &mut self,
        path: &Path,
        read: impl FnOnce(&mut Findings) -> Written,
    ) -> Option<(Value, Place)> {
        let problems_before = self.findings.problems.len();
        let mut layer = read(&mut self.findings);
        if layer.tree.is_empty() && self.findings.problems.len() > problems_before {
            self.chain = Chain::Broken;
        }
        let place = place_of(&layer.places, path, KEY);
        let reference = layer.tree.remove(KEY);
        let replaced = dropped::replaced_sections(&self.written.tree, &layer.tree);
        self.replaced.push((path.to_owned(), replaced));
        self.written.inherit(layer, KEY);
        Some((reference?, place))
    }

    /// The path and the text of the file that `referrer` extends. The chain began at `first`.
    fn read_base(
        &mut self,
        reference: &Value,
        referrer: &Path,
        first: &Path,
    ) -> Result<(PathBuf, String), (Chain, InvalidValue)> {
        let path = resolve(reference, referrer).map_err(|invalid| (Chain::Broken, invalid))?;
        let base = identity(&path);
        if base == identity(first) || self.bases.contains(&base) {
            let what = format!("{} is in this chain of files already", path.display());
            let remedy = "remove one `extends`, so that the files form no cycle";
            return Err((Chain::Circular, InvalidValue::new(what, remedy)));
        }
        self.bases.push(base);
        let unreadable = |cause: String| {
            let what = format!("cannot read {}: {cause}", path.display());
            let remedy = "check the path, which is relative to the directory of this file";
            (Chain::Broken, InvalidValue::new(what, remedy))
        };
        // Opening a pipe would wait for a writer.
        if path.exists() && !path.is_file() {
            return Err(unreadable("it is not a regular file".into()));
        }
        let text = Input::File(&path)
            .text(SMALL_FILE)
            .map_err(|error| unreadable(error.to_string()))?;
        Ok((path, text))
    }
}

/// The path that `reference` names. It is relative to the directory of `referrer` as that was
/// named: the target of a link can be anywhere, as in a Kubernetes volume.
fn resolve(reference: &Value, referrer: &Path) -> Result<PathBuf, InvalidValue> {
    let is_path = |text: &&str| {
        !text.is_empty() && !text.contains(char::is_control) && kind_of(text).is_none()
    };
    let Some(text) = reference.as_str().filter(is_path) else {
        return Err(InvalidValue::new(
            "takes the path of one file",
            "write it as \"../common.toml\"; that file can extend another one",
        ));
    };
    let referrer = expand_home(referrer);
    let is_pipe = referrer.exists() && !referrer.is_file();
    let directory = referrer.parent().filter(|_| !is_pipe);
    let directory = directory.unwrap_or_else(|| Path::new(""));
    Ok(directory.join(expand_home(Path::new(text))))
}

/// Equal for two paths of one file.
pub(super) fn identity(path: &Path) -> PathBuf {
    let path = expand_home(path);
    path.canonicalize().unwrap_or_else(|_| path.into_owned())
}

/// Adds the key to the JSON Schema. It is no setting, so the table of keys does not have it.
pub(super) fn describe_in(schema: &mut Value) {
    if let Some(keys) = schema.get_mut("properties").and_then(Value::as_object_mut) {
        let description = "A file from which this one takes each section that it lacks, whole. \
                           The path is relative to the directory of this file.";
        keys.insert(
            KEY.into(),
            json!({ "type": "string", "description": description }),
        );
    }
}

/// The remedy for an unknown key that was meant to be `extends`.
pub(super) fn remedy_for(parent: &str, name: &str) -> Option<&'static str> {
    const SYNONYMS: [&str; 6] = ["extend", "include", "includes", "import", "inherit", "base"];
    if name == KEY {
        Some("move it to the top of the file, above the first section")
    } else {
        (parent.is_empty() && SYNONYMS.contains(&name)).then_some("did you mean extends?")
    }
}
