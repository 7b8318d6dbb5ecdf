#!/usr/bin/env bash
# Records what a commit writes, with its examples and outputs, as tests/stored/releases/NAME.
#
#   tests/stored/record.sh COMMIT [NAME]      NAME is the short hash unless you give one, such as 0.11.0
#
# If RELEASE_BINARY has the absolute path of a build of that commit with all sinks, the commit is not built again.
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/../.."
commit=${1:?usage: tests/stored/record.sh COMMIT [NAME]}
name=${2:-$(git rev-parse --short=7 "$commit")}
# Builds of releases stay apart from today's, whose binary they would replace.
builds=$PWD/target/releases
source=$builds/source-$name

rm -rf "$source"
mkdir -p "$source"
git archive "$commit" | tar -x -C "$source"
if [ -z "${RELEASE_BINARY:-}" ]; then
    (cd "$source" && cargo build --locked --package jetsink --features iceberg,kafka --target-dir "$builds")
    export RELEASE_BINARY=$builds/debug/jetsink
fi

tests/tools.sh
RELEASE_NAME=$name RELEASE_SOURCE=$source \
    cargo test --workspace --features _full-tests --test stored -- --ignored --exact release::record
