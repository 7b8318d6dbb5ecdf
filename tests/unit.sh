#!/usr/bin/env bash
# Runs unit tests with one compilation. The arguments are those of `cargo test --lib`.
#
# jetsink is its own dev-dependency, which enables the feature `testing` for a plain `cargo test`.
# Cargo therefore compiles the library before its unit tests, which do not use it. This script
# builds the same sources from a copy of the manifest without that dependency.
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/.."
mkdir -p target/unit
for entry in src config deploy docs tests README.md; do
    [ "target/unit/$entry" -ef "$entry" ] || ln -sfn "$PWD/$entry" "target/unit/$entry"
done
grep -v '^jetsink = ' Cargo.toml >target/unit/Cargo.toml
grep -v '^ "jetsink",$' Cargo.lock >target/unit/Cargo.lock
exec cargo test --locked --manifest-path target/unit/Cargo.toml \
    --target-dir "${CARGO_TARGET_DIR:-target}" --features testing --lib "$@"
