#!/usr/bin/env bash
# Makes the files of a release: .deb, .rpm and .tar.gz with the program for hosts, the licence texts of its parts, a list of them (SBOM in
# the form of CycloneDX), and checksums. The same commit gives the same bytes, with the same Rust, C compiler, OpenSSL and
# Go (which builds nfpm, and so compresses the packages).
#
#   deploy/release.sh [OUTPUT-FOLDER]     [target/dist]
#
# .github/CONTRIBUTING.md describes how a new version is released.
set -euo pipefail

output=$(realpath -m "${1:-"$(dirname "${BASH_SOURCE[0]}")/../target/dist"}")
cd "$(dirname "${BASH_SOURCE[0]}")/.."
exec </dev/null
tests/tools.sh kafka-build nfpm cargo-cyclonedx

case $(uname -m) in
    x86_64) ARCH=amd64 ;;
    aarch64) ARCH=arm64 ;;
    *) echo "release: there are no packages for $(uname -m)" >&2; exit 1 ;;
esac
VERSION=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml | head -n 1)
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export ARCH VERSION SOURCE_DATE_EPOCH

program=$(deploy/compile.sh)

# The archive is this folder, and nfpm takes the files of the packages from it.
files=target/release-files
rm -rf "$files"
mkdir -p "$files"/{completions,doc,man} "$output"
cp "$program" LICENSE "$files/"
# As in the repository, so that the links between the pages lead somewhere.
cp -r README.md adr config deploy docs "$files/doc/"
for shell in bash fish zsh; do "$files/jetsink" completions $shell >"$files/completions/jetsink.$shell"; done
"$files/jetsink" man-pages "$files/man"
gzip --no-name --best "$files"/man/*.1
deploy/notices.sh "$files/NOTICES"
chmod -R u=rwX,go=rX "$files"
find "$files" -exec touch --date="@$SOURCE_DATE_EPOCH" {} +

name=jetsink-$VERSION-$(uname -m)-linux
tar --create --sort=name --owner=0 --group=0 --numeric-owner --transform="s,^$files,$name," "$files" |
    gzip --no-name >"$output/$name.tar.gz"
GLIBC=$(objdump -T "$files/jetsink" | grep -o 'GLIBC_[0-9.]*' | sort -Vu | tail -n 1 | cut -d_ -f2)
export GLIBC
for format in deb rpm; do target/tools/nfpm package --config deploy/packages/nfpm.yaml --packager $format --target "$output"; done

target/tools/cargo-cyclonedx cyclonedx --quiet --format json --spec-version 1.5 --no-build-deps --features iceberg,kafka --override-filename sbom
deploy/c_libraries.py sbom sbom.json
sed "s,file://$PWD,file:///jetsink," sbom.json >"$output/jetsink-$VERSION.cdx.json"
# The tool describes each crate of the workspace.
find src tests -name sbom.json -delete
rm sbom.json
cp "$files/NOTICES" "$output/"
cd "$output"
sha256sum jetsink[-_]"$VERSION"* NOTICES | tee SHA256SUMS
