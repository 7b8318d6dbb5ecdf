//! Which build of jetsink this is.

use std::sync::OnceLock;

/// Only the root package knows the commit, so that a new commit recompiles no other crate.
static COMMIT: OnceLock<&'static str> = OnceLock::new();

/// Names the commit that jetsink was built from. The first call counts.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// Empty if deploy/build_commit.rs has not found it.
pub(super) fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or_default()
}

/// The version with the commit, such as `0.2.0 (8e3cc698a1b2)`.
pub fn version() -> &'static str {
    static VERSION: OnceLock<String> = OnceLock::new();
    VERSION.get_or_init(|| match commit() {
        "" => env!("CARGO_PKG_VERSION").to_owned(),
        commit => format!("{} ({commit})", env!("CARGO_PKG_VERSION")),
    })
}
