#!/usr/bin/env bash
# Installs jetsink from the archives that `cargo package --workspace` has made. No registry has them.
#
#   deploy/install-archives.sh DIRECTORY [OPTION…]      the options are those of `cargo install`
set -euo pipefail

archives=${1:?usage: deploy/install-archives.sh DIRECTORY [OPTION…]}
shift
sources=$(mktemp -d)
trap 'rm -rf "$sources"' EXIT

patches=()
for archive in "$archives"/jetsink-*.crate; do
    directory=$(basename "$archive" .crate)
    name=${directory%-*}
    if [ -e "$sources/$name" ]; then
        echo "install-archives: $archives has several versions of $name" >&2
        exit 1
    fi
    mkdir "$sources/$name"
    tar --extract --file "$archive" --directory "$sources/$name" --strip-components 1
    [ "$name" = jetsink ] || patches+=(--config "patch.crates-io.$name.path='$sources/$name'")
done

# The lock file expects jetsink's own crates in a registry. Cargo corrects those entries, and keeps all others.
(cd "$sources/jetsink" && cargo fetch "${patches[@]}")
cargo install --locked --path "$sources/jetsink" "${patches[@]}" "$@"
