#!/usr/bin/env bash
# Compiles jetsink as it is shipped, and prints where the program is. It tells its commit and no path of this machine, so the same commit
# gives the same bytes, with the same Rust, C compiler and OpenSSL. The kafka sink needs make,
# pkg-config and OpenSSL's static libraries (libssl-dev), and the iceberg sink Rust 1.95.
#
#   deploy/compile.sh              for hosts
#   deploy/compile.sh --static     for images without any library
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/.."

# The program contains no date, but each new value would make Cargo compile the C libraries again.
unset SOURCE_DATE_EPOCH

cargo fetch --locked
target=$(cargo metadata --locked --no-deps --format-version 1 | python3 -c 'import json, sys; print(json.load(sys.stdin)["target_directory"])')
# Error messages contain paths of source files.
RUSTFLAGS="--remap-path-prefix=$PWD=/jetsink --remap-path-prefix=$target=/jetsink/target"
for crates in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*; do RUSTFLAGS+=" --remap-path-prefix=$crates=/crates"; done
export RUSTFLAGS CFLAGS=${RUSTFLAGS//--remap-path-prefix/-ffile-prefix-map}

# OpenSSL is linked statically, so that the packages need no particular version of it. Without
# OPENSSL_LIB_DIR, openssl-sys asks pkg-config and links the system's libraries dynamically anyway.
archives=("$(pkg-config --variable=libdir openssl)"/lib{ssl,crypto}.a)
ls "${archives[@]}" >/dev/null || { echo "compile: install OpenSSL's static libraries (libssl-dev)" >&2; exit 1; }
# The hash in the name makes Cargo notice an update of OpenSSL.
OPENSSL_LIB_DIR=$target/openssl-$(cat "${archives[@]}" | sha256sum | cut -c 1-16)
OPENSSL_INCLUDE_DIR=$(pkg-config --variable=includedir openssl)
install -D --compare -m 644 -t "$OPENSSL_LIB_DIR" "${archives[@]}"
export OPENSSL_STATIC=1 OPENSSL_LIB_DIR OPENSSL_INCLUDE_DIR

options=(--locked --package jetsink --profile shipped --features iceberg,kafka --bin jetsink)
if [ "${1:-}" = --static ]; then
    # Only the last step gets the flag, so both programs share all compiled libraries.
    cargo rustc "${options[@]}" -- -C target-feature=+crt-static
    program=$target/$(rustc -vV | sed -n 's/^host: //p')/release/jetsink
    forbidden=.
else
    cargo build "${options[@]}"
    program=$target/release/jetsink
    forbidden='lib(ssl|crypto|z|zstd|rdkafka)[.]'
fi
if objdump -p "$target/shipped/jetsink" | grep -E "NEEDED +$forbidden" >&2; then
    echo "compile: the program must not need these shared libraries" >&2
    exit 1
fi
# Callers may rely on this path, whatever the profile is called.
install -D "$target/shipped/jetsink" "$program"
echo "$program"
