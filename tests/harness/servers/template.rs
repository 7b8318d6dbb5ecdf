//! Data directories that are initialized once, and then copied for each server.

use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::Path;
use std::process::Command;

use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use crate::{copy_folder, output_of};

/// Creates `directory/data` as the command `initialize(directory)` would. The command runs again
/// only if its arguments or its program have changed.
pub(super) async fn create_data(directory: &Path, initialize: impl Fn(&Path) -> Command) {
    static INITIALIZING: Mutex<()> = Mutex::const_new(());
    let command = initialize(Path::new(""));
    let program = fs::metadata(command.get_program()).unwrap();
    let arguments: Vec<_> = command.get_args().collect();
    let mut hasher = DefaultHasher::new();
    (program.modified().unwrap(), arguments).hash(&mut hasher);
    let template = crate::paths::kept(&format!("data-{:x}", hasher.finish()));

    let guard = INITIALIZING.lock().await;
    if !template.exists() {
        let staging = tempfile::tempdir_in(template.parent().unwrap()).unwrap();
        let data = staging.path().join("data");
        fs::create_dir(&data).unwrap();
        output_of(initialize(staging.path())).await;
        // Another test program can have been faster.
        let renamed = fs::rename(data, &template);
        assert!(template.exists(), "{renamed:?}");
    }
    drop(guard);

    let data = directory.join("data");
    let copying = spawn_blocking(move || {
        copy_folder(&template, &data);
        fs::set_permissions(data, fs::metadata(template)?.permissions())
    });
    copying.await.unwrap().unwrap();
}
