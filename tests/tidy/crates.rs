//! The crates of the workspace, as their manifests describe them.

use std::path::{Path, PathBuf};

use crate::files::{files, text};

pub(crate) struct Crate {
    /// From the top of the repository, such as `src/sinks/kit`.
    pub(crate) directory: PathBuf,
    pub(crate) manifest: toml::Table,
}

impl Crate {
    pub(crate) fn name(&self) -> &str {
        self.manifest["package"]["name"].as_str().unwrap()
    }

    /// Whether the crate needs this one outside its tests.
    pub(crate) fn depends_on(&self, name: &str) -> bool {
        let dependencies = self.manifest.get("dependencies");
        dependencies.is_some_and(|dependencies| dependencies.get(name).is_some())
    }

    /// Its Rust files, without those of the crates within its directory.
    pub(crate) fn rust_files(&self) -> Vec<PathBuf> {
        let mut files = crate::files::rust_files(self.directory.to_str().unwrap());
        files.retain(|file| directory_of_crate(file) == self.directory);
        files
    }
}

/// The crates below a folder of the repository.
pub(crate) fn crates(folder: &str) -> Vec<Crate> {
    let manifests = files(folder).into_iter();
    let manifests = manifests.filter(|path| path.ends_with("Cargo.toml"));
    let read = |path: PathBuf| Crate {
        manifest: text(&path).parse().unwrap(),
        directory: path.parent().unwrap().to_owned(),
    };
    manifests.map(read).collect()
}

/// Empty for a file of the root package.
pub(crate) fn directory_of_crate(file: &Path) -> &Path {
    let has_manifest = |directory: &&Path| {
        crate::files::root()
            .join(directory)
            .join("Cargo.toml")
            .exists()
    };
    file.ancestors().find(has_manifest).unwrap()
}
