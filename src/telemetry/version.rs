//! Which build of jetsink this is.

use std::sync::LazyLock;

/// The commit that jetsink was built from; empty if deploy/build_commit.rs has not found it.
pub(super) const COMMIT: &str = env!("JETSINK_COMMIT");

/// The version with the commit, such as `0.2.0 (8e3cc698a1b2)`.
pub static VERSION: LazyLock<String> = LazyLock::new(|| match COMMIT {
    "" => env!("CARGO_PKG_VERSION").to_owned(),
    commit => format!("{} ({commit})", env!("CARGO_PKG_VERSION")),
});
