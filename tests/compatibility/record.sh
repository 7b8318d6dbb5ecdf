#!/usr/bin/env bash
# Records what a commit offers and writes, as tests/compatibility/releases/NAME, and adds its Rust paths to frozen_paths.rs.
#
#   tests/compatibility/record.sh COMMIT [NAME]      NAME is the short hash unless you give one, such as 0.2.0
#
# If RELEASE_BINARY has the absolute path of a build of that commit with all sinks, the commit is not built again.
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/../.."
commit=${1:?usage: tests/compatibility/record.sh COMMIT [NAME]}
name=${2:-$(git rev-parse --short=7 "$commit")}
# Builds of releases stay apart from today's, whose binary they would replace.
builds=$PWD/target/releases
source=$builds/source-$name

rm -rf "$source"
mkdir -p "$source"
git archive "$commit" | tar -x -C "$source"
if [ -z "${RELEASE_BINARY:-}" ]; then
    (
        cd "$source"
        # The packages have the sinks that are not among the default features.
        mapfile -t features < <(sed -nE 's/^(iceberg|kafka) = \[.*/--features=\1/p' Cargo.toml)
        cargo build --locked "${features[@]}" --target-dir "$builds"
        # The JSON output of rustdoc is unstable.
        RUSTC_BOOTSTRAP=jetsink cargo rustdoc --locked "${features[@]}" --lib --target-dir "$builds" -- -Z unstable-options --output-format json \
            --document-hidden-items
    )
    export RELEASE_BINARY=$builds/debug/jetsink RELEASE_RUSTDOC=$builds/doc/jetsink.json
fi

tests/tools.sh
RELEASE_NAME=$name RELEASE_SOURCE=$source \
    cargo test --features _full-tests --test compatibility -- --ignored --exact release::record

if [ -f "tests/compatibility/releases/$name/library/example_sink.rs" ]; then
    printf '#[rustfmt::skip]\n#[path = "releases/%s/library/example_sink.rs"]\nmod of_%s;\n' "$name" "${name//[^0-9A-Za-z]/_}" \
        >>tests/compatibility/frozen_sinks.rs
fi
