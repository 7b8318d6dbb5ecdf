//! Lets the user change a text in the editor of their choice.

use std::io::{self, Write as _};
use std::process::{Command, ExitStatus};

use jetsink_base::input::{Input, InputError, SMALL_FILE};

/// Why there is no edited text.
#[derive(Debug, thiserror::Error)]
pub(super) enum EditorError {
    #[error("cannot edit a temporary file: {0}")]
    File(#[from] io::Error),
    #[error("cannot read the edited file: {0}")]
    Unreadable(#[from] InputError),
    #[error("the editor has failed ({0}); name yours in the variable EDITOR")]
    Failed(ExitStatus),
}

/// Returns the edited text. No file remains.
pub(super) fn edit(toml: &str) -> Result<String, EditorError> {
    let mut file = tempfile::Builder::new()
        .prefix("jetsink-")
        .suffix(".toml")
        .tempfile()?;
    file.write_all(toml.as_bytes())?;
    let path = file.into_temp_path();
    // The variable is a command line, such as `code --wait`.
    let status = Command::new("sh")
        .args(["-c", r#"eval "${VISUAL:-${EDITOR:-vi}}" '"$1"'"#, "sh"])
        .arg(&path)
        .status()?;
    if !status.success() {
        return Err(EditorError::Failed(status));
    }
    Ok(Input::File(&path).text(SMALL_FILE)?)
}
