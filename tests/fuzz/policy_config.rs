//! Configuration files with any content: loading gives settings or an error with a text, and never panics. Opening the gate of
//! valid settings does not panic either.

use std::path::PathBuf;
use std::sync::LazyLock;

use jetsink_config::{self as config, Environment};
use jetsink_stages::Gate;

static FILE: LazyLock<PathBuf> = LazyLock::new(|| {
    std::env::temp_dir().join(format!("jetsink-fuzz-{}.toml", std::process::id()))
});

/// The keys that every configuration needs. The fuzzed part follows them.
const MINIMAL: &str = "[nats]\nservers = [\"nats://127.0.0.1\"]\n[consumer]\nstream = \"S\"\ndurable = \"d\"\n\
                       [sink]\ntype = \"stdout\"\n[dead_letter]\nsubject = \"dlq\"\n";

pub(crate) fn check(data: &[u8]) {
    let mut text = MINIMAL.as_bytes().to_vec();
    text.extend_from_slice(data);
    std::fs::write(&*FILE, &text).expect("the directory of temporary files takes a file");
    let loaded = config::load(&FILE, &Environment::default());
    std::fs::remove_file(&*FILE).expect("the file is still there");
    match loaded {
        Ok(loaded) => drop(Gate::open(loaded.settings.gate)),
        Err(error) => assert!(!error.to_string().is_empty()),
    }
}
