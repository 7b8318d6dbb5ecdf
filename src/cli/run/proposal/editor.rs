//! Lets the user change a text in the editor of their choice.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::process::{Command, ExitStatus};

/// Why there is no edited text.
#[derive(Debug, thiserror::Error)]
pub(super) enum EditorError {
    #[error("cannot edit a temporary file: {0}")]
    File(#[from] io::Error),
    #[error("the editor has failed ({0}); name yours in the variable EDITOR")]
    Failed(ExitStatus),
}

/// Returns the edited text. No file remains.
pub(super) fn edit(toml: &str) -> Result<String, EditorError> {
    let name = format!("jetsink-{:016x}.toml", getrandom::u64().unwrap_or_default());
    let path = std::env::temp_dir().join(name);
    let file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&path)?;
    let edited = edit_file(file, &path, toml);
    let _may_stay = fs::remove_file(&path);
    edited
}

fn edit_file(mut file: File, path: &Path, toml: &str) -> Result<String, EditorError> {
    file.write_all(toml.as_bytes())?;
    drop(file);
    // The variable is a command line, such as `code --wait`.
    let status = Command::new("sh")
        .args(["-c", r#"eval "${VISUAL:-${EDITOR:-vi}}" '"$1"'"#, "sh"])
        .arg(path)
        .status()?;
    if !status.success() {
        return Err(EditorError::Failed(status));
    }
    Ok(fs::read_to_string(path)?)
}
