#!/usr/bin/env bash
# Compiles jetsink as it is shipped, and prints where the program is. It tells its commit and no path of this machine, so the same commit
# gives the same bytes, with the same Rust and C compiler.
#
#   deploy/compile.sh              for hosts
#   deploy/compile.sh --static     for images without any library
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/.."

cargo fetch --locked
target=$(cargo metadata --locked --no-deps --format-version 1 | python3 -c 'import json, sys; print(json.load(sys.stdin)["target_directory"])')
# Error messages contain paths of source files.
RUSTFLAGS="--remap-path-prefix=$PWD=/jetsink --remap-path-prefix=$target=/jetsink/target"
for crates in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*; do RUSTFLAGS+=" --remap-path-prefix=$crates=/crates"; done
export RUSTFLAGS CFLAGS=${RUSTFLAGS//--remap-path-prefix/-ffile-prefix-map}

if [ "${1:-}" = --static ]; then
    # With --target the flags are not for build scripts, which cannot be static.
    platform=$(rustc -vV | sed -n 's/^host: //p')
    RUSTFLAGS+=" -C target-feature=+crt-static" cargo build --locked --profile shipped --bin jetsink --target "$platform"
    target+=/$platform
else
    cargo build --locked --profile shipped --bin jetsink
fi
# Callers may rely on this path, whatever the profile is called.
install -D "$target/shipped/jetsink" "$target/release/jetsink"
echo "$target/release/jetsink"
