//! Keeps the files in `.jetsink` young, so that a job that deletes old files leaves them alone.

use std::path::PathBuf;

use tokio::task::spawn_blocking;
use tracing::debug;

use super::error::FileFailure;
use super::handle::DirectoryHandle;
use super::name::STATE_DIRECTORY;

/// Sets the times of the state files of an output directory to now.
pub async fn refresh_state_times(directory: PathBuf) {
    let refresh = move || -> Result<(), FileFailure> {
        let state_dir = DirectoryHandle::open_path(&directory)?.subdirectory(STATE_DIRECTORY)?;
        let names = state_dir.files()?;
        names.iter().try_for_each(|name| state_dir.touch(name))
    };
    // The sink itself reports a directory that is gone or cannot be written.
    if let Ok(Err(failure)) = spawn_blocking(refresh).await {
        debug!(%failure, "jetsink cannot refresh the times of its state files");
    }
}
