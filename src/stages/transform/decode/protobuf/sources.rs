//! Compiles `.proto` files with protox, which needs no protoc.

use std::path::{Path, PathBuf};

use jetsink_base::input::{Input, expand_home};
use prost_reflect::DescriptorPool;
use protox::file::{ChainFileResolver, File, FileResolver, GoogleFileResolver};
use protox::{Compiler, Error};

use super::schema::{MAX_FILE_BYTES, NO_EDITIONS, SchemaError};

/// Compiles `files` and their imports, and returns the descriptors of all their types.
pub(super) fn compile(
    files: &[PathBuf],
    import_paths: &[PathBuf],
) -> Result<DescriptorPool, SchemaError> {
    let mut directories = ImportDirectories(Vec::new());
    for path in import_paths {
        let directory = expand_home(path)
            .canonicalize()
            .map_err(|error| unreadable("import_paths", path, error))?;
        directories.0.push(directory);
    }
    let mut names = Vec::new();
    for file in files {
        names.push(directories.add(file)?);
    }
    let mut resolver = ChainFileResolver::new();
    // First, since a copy from a newer protoc can have syntax that protox does not know.
    resolver.add(GoogleFileResolver::new());
    resolver.add(directories);
    let mut compiler = Compiler::with_file_resolver(resolver);
    match compiler.open_files(names) {
        Ok(compiler) => Ok(compiler.descriptor_pool()),
        // Only `Debug` gives the position.
        Err(error) if error.is_file_not_found() => {
            Err(SchemaError::MissingImport(format!("{error:?}")))
        }
        Err(error) if error.file().is_some() => {
            Err(SchemaError::InvalidSource(format!("{error:?}")))
        }
        Err(error) => Err(SchemaError::InvalidSource(error.to_string())),
    }
}

/// The directories in which imports are looked up, in their order.
struct ImportDirectories(Vec<PathBuf>);

impl ImportDirectories {
    /// Adds the directory of `file`, unless the file is below an import directory already. Returns
    /// the name by which other files import the file. Under any other name the file would be
    /// compiled twice, and its types would clash.
    fn add(&mut self, file: &Path) -> Result<PathBuf, SchemaError> {
        let path = locate(file).map_err(|error| unreadable("proto_files", file, error))?;
        if !self.0.iter().any(|directory| path.starts_with(directory)) {
            self.0.extend(path.parent().map(Path::to_owned));
        }
        let name = self
            .0
            .iter()
            .find_map(|directory| path.strip_prefix(directory).ok())
            .unwrap_or(&path);
        match self.find(name) {
            Some(first) if first != path => Err(SchemaError::SameName {
                first,
                second: path,
            }),
            _ => Ok(name.to_owned()),
        }
    }

    fn find(&self, name: &Path) -> Option<PathBuf> {
        self.0
            .iter()
            .map(|directory| directory.join(name))
            .find(|path| path.exists())
    }
}

impl FileResolver for ImportDirectories {
    fn open_file(&self, name: &str) -> Result<File, Error> {
        let path = self
            .find(Path::new(name))
            .ok_or_else(|| Error::file_not_found(name))?;
        let source = Input::File(&path)
            .text(MAX_FILE_BYTES)
            .map_err(|cause| Error::new(format!("cannot read {}: {cause}", path.display())))?;
        File::from_source(name, &source).map_err(|error| {
            if source.lines().any(|line| line.starts_with("edition")) {
                return Error::new(format!("{name} {NO_EDITIONS}"));
            }
            error
        })
    }
}

/// Returns the absolute path of an existing file. Symbolic links are resolved only in its
/// directory, because Kubernetes mounts each file of a ConfigMap as a link.
fn locate(file: &Path) -> std::io::Result<PathBuf> {
    let file = std::path::absolute(expand_home(file))?;
    file.metadata()?;
    match (file.parent(), file.file_name()) {
        (Some(directory), Some(name)) => Ok(directory.canonicalize()?.join(name)),
        _ => Ok(file),
    }
}

fn unreadable(key: &'static str, path: &Path, error: std::io::Error) -> SchemaError {
    SchemaError::Unreadable {
        key,
        path: path.to_owned(),
        cause: error.into(),
    }
}
