//! Finds and reads the files of a local archive, for `jetsink restore`.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use jetsink_delivery::BoxFuture;
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::ReadBackError;
use jetsink_sinks_contract::archive::{
    ArchiveReader, ArchiveScope, ArchiveVisitor, require_whole_records,
};
use tokio::task::block_in_place;

use super::stream_name::WithStreamName;
use super::{FileContent, FileEncoding, FileFormat, TEXT_IS_NOT_READ, is_text, refuse_iceberg};
use crate::disk::OutputDirectory;
use crate::disk::segment_names::{EXTENSIONS, OPEN, stems};
use crate::disk::walk::{
    cannot_read, each_directory, each_directory_unless, each_file, unless_gone,
};

/// The location of the files to restore from.
pub enum LocalArchive {
    File(PathBuf, FileFormat),
    /// A directory with all that is below it.
    Tree(PathBuf),
    /// The directory of a pipeline, without the directories of other pipelines below it.
    Pipeline(OutputDirectory, Arc<SourceNames>),
}

impl LocalArchive {
    /// Returns the archive at a path, which is a directory or a file of records.
    pub fn at(path: PathBuf) -> Result<Self, ReadBackError> {
        let metadata = fs::metadata(&path).map_err(|cause| cannot_read(&path, &cause))?;
        if metadata.is_dir() {
            return Ok(Self::Tree(path));
        }
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let name = name.to_ascii_lowercase();
        refuse_iceberg(&name)?;
        let (stem, encoding) = FileEncoding::split(&name);
        let is_table = [".csv", ".db", ".sqlite"]
            .into_iter()
            .any(|extension| stem.ends_with(extension));
        if is_table || !metadata.is_file() {
            return Err(ReadBackError::Refused(format!(
                "{} is not an archive: only regular files with NDJSON records or Parquet can be restored",
                path.display()
            )));
        }
        let format = FileFormat::of(&name).unwrap_or(FileFormat::Ndjson(encoding));
        Ok(Self::File(path, format))
    }

    pub(crate) fn of_pipeline(
        directory: OutputDirectory,
        source: &SourceNames,
    ) -> Result<Self, ReadBackError> {
        directory.check_readable(source)?;
        let source = SourceNames::shared(&source.stream, &source.consumer);
        Ok(Self::Pipeline(directory, source))
    }

    /// Reports all records to the visitor. Blocks.
    pub(crate) fn read(
        &self,
        scope: &ArchiveScope,
        visitor: &mut dyn ArchiveVisitor,
    ) -> Result<(), ReadBackError> {
        match self {
            Self::File(path, format) => {
                let limit = scope.is_stream_named.then_some(path.as_path());
                read_listed(path, *format, &mut WithStreamName::at(path, limit, visitor))
            }
            Self::Tree(root) => {
                let limit = scope.is_stream_named.then_some(root.as_path());
                each_directory_unless(root, &|_| false, &mut |path| {
                    read_directory(path, &mut WithStreamName::at(path, limit, visitor))
                })
            }
            Self::Pipeline(directory, source) => {
                each_directory(directory, source, &mut |path| read_directory(path, visitor))
            }
        }
    }
}

fn read_directory(directory: &Path, visitor: &mut dyn ArchiveVisitor) -> Result<(), ReadBackError> {
    read_segments(directory, visitor)?;
    read_other_files(directory, visitor)?;
    report_linked_directories(directory, visitor);
    Ok(())
}

/// Reads each NDJSON segment under every name that it has: open, closed or compressed.
fn read_segments(directory: &Path, visitor: &mut dyn ArchiveVisitor) -> Result<(), ReadBackError> {
    let stems = stems(directory, &mut |warning| visitor.damage(warning))?;
    for stem in stems {
        // A segment that is renamed meanwhile is read twice, which costs only time.
        let mut is_found = false;
        for (extension, encoding) in EXTENSIONS {
            let path = directory.join(format!("{stem}{extension}"));
            is_found |= read_file(&path, FileFormat::Ndjson(encoding), visitor)
                .map_err(|cause| cannot_read(&path, &cause))?;
        }
        if !is_found {
            visitor.damage(deleted(&directory.join(stem)));
        }
    }
    Ok(())
}

/// Reads the other files that contain records, and reports the remaining files as skipped.
fn read_other_files(
    directory: &Path,
    visitor: &mut dyn ArchiveVisitor,
) -> Result<(), ReadBackError> {
    each_file(directory, &mut |name| {
        refuse_iceberg(name)?;
        let is_segment = EXTENSIONS
            .iter()
            .any(|(extension, _)| name.ends_with(extension));
        match FileFormat::of(name) {
            Some(format) if !is_segment => read_listed(&directory.join(name), format, visitor),
            None if is_text(name) => {
                visitor.skipped(format!(
                    "{} {TEXT_IS_NOT_READ}",
                    directory.join(name).display()
                ));
                Ok(())
            }
            None if !name.contains(".ndjson.") => {
                visitor.skipped(format!(
                    "{} is not read: it is not named like an archive file",
                    directory.join(name).display()
                ));
                Ok(())
            }
            Some(_) | None => Ok(()),
        }
    })
}

/// Reports the symbolic links to directories, which the reader does not follow.
fn report_linked_directories(directory: &Path, visitor: &mut dyn ArchiveVisitor) {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    for link in entries
        .map(|entry| entry.path())
        .filter(|path| path.is_symlink() && path.is_dir())
    {
        visitor.skipped(format!(
            "{} is not read: it is a link to a directory",
            link.display()
        ));
    }
}

/// Reads a file that existed a moment ago, and reports damage if the file is gone.
fn read_listed(
    path: &Path,
    format: FileFormat,
    visitor: &mut dyn ArchiveVisitor,
) -> Result<(), ReadBackError> {
    if !read_file(path, format, visitor).map_err(|cause| cannot_read(path, &cause))? {
        visitor.damage(deleted(path));
    }
    Ok(())
}

fn deleted(path: &Path) -> String {
    format!("{} was deleted meanwhile", path.display())
}

/// Passes the records of a file to the visitor. Returns false if the file does not exist.
fn read_file(
    path: &Path,
    format: FileFormat,
    visitor: &mut dyn ArchiveVisitor,
) -> io::Result<bool> {
    let Some(file) = unless_gone(File::open(path))? else {
        return Ok(false);
    };
    let location = path.display().to_string();
    let is_open = location.ends_with(OPEN);
    if format != FileFormat::Parquet && !is_open && file.metadata()?.len() == 0 {
        visitor.skipped(format!(
            "{location} is empty; a full disk or an interrupted copy can cause that"
        ));
    }
    format.read_records(FileContent::File { file, is_open }, &location, visitor)?;
    Ok(true)
}

impl ArchiveReader for LocalArchive {
    fn read<'a>(
        &'a self,
        scope: &'a ArchiveScope,
        visitor: &'a mut dyn ArchiveVisitor,
    ) -> BoxFuture<'a, Result<(), ReadBackError>> {
        Box::pin(async move { block_in_place(|| self.read(scope, visitor)) })
    }
}

/// What a pipeline has written into its directory.
pub fn archive_of_directory(
    directory: OutputDirectory,
    source: &SourceNames,
) -> Result<Box<dyn ArchiveReader>, ReadBackError> {
    require_whole_records(directory.record)?;
    Ok(Box::new(LocalArchive::of_pipeline(directory, source)?))
}
