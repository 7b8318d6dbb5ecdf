//! Replaces a configuration file atomically by a copy with further columns, and keeps its mode, its
//! owner and the links to it.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};

use jetsink_base::input::{Input, InputError, SMALL_FILE, decode, expand_home};
use jetsink_message::proposal::column::ProposedColumn;
use tempfile::NamedTempFile;

use super::insert_columns::with_columns;

/// A change of a file that is known to be possible. Nothing is changed before [`save`](Self::save).
pub struct ConfigEdit {
    /// The file behind any symbolic links.
    path: PathBuf,
    before: Vec<u8>,
    /// The byte order mark of the file, if it has one.
    mark: Vec<u8>,
    after: String,
}

/// Why jetsink does not change a file.
#[derive(Debug, thiserror::Error)]
pub enum EditError {
    #[error("it is not a TOML file in UTF-8 with a section for its own sink")]
    Unsuitable,
    #[error(transparent)]
    Unreadable(#[from] InputError),
    #[error("it has a hard link, which would keep the old content")]
    HardLink,
    #[error("it has changed meanwhile")]
    Changed,
    #[error("it cannot be replaced by a file with the same owner: {0}")]
    Io(#[from] io::Error),
}

impl ConfigEdit {
    pub fn prepare(
        file: Input<'_>,
        sink: &str,
        columns: &[ProposedColumn],
    ) -> Result<Self, EditError> {
        if !file.is_regular_file() {
            return Err(EditError::Unsuitable);
        }
        let path = expand_home(file.name()).canonicalize()?;
        let before = Input::File(&path).bytes(SMALL_FILE)?;
        let text = decode(&before)?;
        // Only in UTF-8 does the file end with the bytes of its text.
        let mark = before.strip_suffix(text.as_bytes());
        let mark = mark.ok_or(EditError::Unsuitable)?.to_vec();
        let after = with_columns(&text, sink, columns).ok_or(EditError::Unsuitable)?;
        let edit = Self {
            path,
            before,
            mark,
            after,
        };
        // A rehearsal, so that a read-only file stops the command before it changes the table.
        edit.write_copy()?;
        Ok(edit)
    }

    /// Returns the new text as the reader of configurations would give it.
    pub fn text(&self) -> String {
        self.after.replace("\r\n", "\n")
    }

    pub fn save(self) -> Result<(), EditError> {
        let copy = self.write_copy()?;
        if Input::File(&self.path).bytes(SMALL_FILE)? != self.before {
            return Err(EditError::Changed);
        }
        copy.persist(&self.path).map_err(io::Error::from)?;
        Ok(File::open(self.directory())?.sync_all()?)
    }

    /// Writes the new text to a hidden file beside the old file.
    fn write_copy(&self) -> Result<NamedTempFile, EditError> {
        let old = File::options().write(true).open(&self.path)?.metadata()?;
        if old.nlink() > 1 {
            return Err(EditError::HardLink);
        }
        let mut copy = tempfile::Builder::new()
            .prefix(".jetsink-columns.")
            .tempfile_in(self.directory())?;
        fchown(copy.as_file(), Some(old.uid()), Some(old.gid()))?;
        fs::set_permissions(copy.path(), old.permissions())?;
        copy.write_all(&self.mark)?;
        copy.write_all(self.after.as_bytes())?;
        copy.as_file().sync_all()?;
        Ok(copy)
    }

    fn directory(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use jetsink_base::value::ColumnOptions;

    use super::*;

    const TEXT: &str = "\u{feff}[sink.db.columns]\r\na = 'x'\r\n";

    fn prepare(path: &Path) -> Result<ConfigEdit, EditError> {
        let column = ProposedColumn::new("b", "y", ColumnOptions::default());
        ConfigEdit::prepare(Input::File(path), "db", &[column])
    }

    #[test]
    fn an_edit_keeps_the_encoding_the_mode_and_a_symbolic_link() {
        let directory = tempfile::tempdir().unwrap();
        let [file, link] = ["file.toml", "link.toml"].map(|name| directory.path().join(name));
        fs::write(&file, TEXT).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
        symlink(&file, &link).unwrap();
        prepare(&link).unwrap().save().unwrap();
        assert_eq!(
            fs::read_to_string(&file).unwrap(),
            format!("{TEXT}b = \"y\"\r\n")
        );
        assert_eq!(file.metadata().unwrap().mode() & 0o777, 0o640);
        assert!(link.is_symlink());
        assert_eq!(directory.path().read_dir().unwrap().count(), 2);
    }

    #[test]
    fn a_file_in_utf16_is_not_edited() {
        let file = NamedTempFile::new().unwrap();
        let bytes: Vec<_> = TEXT.encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(&file, bytes).unwrap();
        assert!(matches!(prepare(file.path()), Err(EditError::Unsuitable)));
    }

    #[test]
    fn an_edit_overwrites_no_other_change_and_breaks_no_hard_link() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("file.toml");
        fs::write(&file, TEXT).unwrap();
        let edit = prepare(&file).unwrap();
        fs::write(&file, format!("{TEXT}# newer\r\n")).unwrap();
        assert!(matches!(edit.save(), Err(EditError::Changed)));
        fs::hard_link(&file, directory.path().join("other.toml")).unwrap();
        assert!(matches!(prepare(&file), Err(EditError::HardLink)));
    }
}
