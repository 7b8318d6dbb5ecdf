#!/usr/bin/env bash
# Writes the licence texts of everything that is compiled into jetsink into one file. Packages and images carry it.
# Fails if a crate has no licence text, neither its own, nor the standard one that comes with Rust, nor that of its repository.
#
#   deploy/notices.sh FILE
set -euo pipefail

[ $# = 1 ] || { sed -n '2,5s/^#  *//p' "$0" >&2; exit 2; }
output=$(realpath "$1")
cd "$(dirname "${BASH_SOURCE[0]}")/.."

platform=$(rustc -vV | sed -n 's/^host: //p')
cargo metadata --locked --format-version 1 --features iceberg,kafka --filter-platform "$platform" |
    python3 -c '
import json, pathlib, re, sys

standard = pathlib.Path(sys.argv[1], "share/doc/rust/licenses")
metadata = json.load(sys.stdin)
packages = {package["id"]: package for package in metadata["packages"]}
needs = {
    node["id"]: [need["pkg"] for need in node["deps"] if any(kind["kind"] is None for kind in need["dep_kinds"])]
    for node in metadata["resolve"]["nodes"]
}
ours = metadata["resolve"]["root"]
compiled_in, rest = set(), needs[ours]
while rest:
    compiled_in.update(rest)
    rest = [need for package in rest for need in needs[package] if need not in compiled_in]
compiled_in -= set(metadata["workspace_members"])

def own_texts(package):
    folder = pathlib.Path(package["manifest_path"]).parent
    # Also of code within a crate. A COPYING deeper inside is the GPL, the other choice for zstd.
    names = re.compile(r"(un)?licen[cs]es?([-._].*)?|notice([-._].*)?", re.I)
    files = [path for path in sorted(folder.rglob("*")) if names.fullmatch(path.name) or path.parent.name == "LICENSES"]
    files += folder.glob("COPYING*")
    return [path.read_text() for path in files if path.is_file() and path.suffix != ".rs"]

def standard_texts(package):
    # The crate names its licence and does not bring the text.
    holders = ", ".join(package["authors"]) or "the authors of " + package["name"]
    files = [standard / (name + ".txt") for name in re.findall(r"[\w.-]+", package["license"] or "")]
    return [re.sub("<year> <copyright holders>", holders, path.read_text()) for path in files if path.is_file()]

def sibling_texts(package):
    # A repository with several crates can publish its licence with only one of them.
    origin = lambda crate: (crate["repository"], crate["license"])
    siblings = [other for other in packages.values() if package["repository"] and origin(other) == origin(package)]
    return [text for sibling in siblings for text in own_texts(sibling)]

users, spelled = {}, {}
for package in sorted((packages[package] for package in compiled_in), key=lambda own: (own["name"], own["version"])):
    found = own_texts(package) or standard_texts(package) or sibling_texts(package)
    if not found:
        sys.exit("{name} {version} has no licence text, and there is none for {license} in {}".format(standard, **package))
    for text in found:
        # Many crates bring the same text with other line breaks.
        same = " ".join(text.split())
        spelled.setdefault(same, text.strip("\n"))
        users.setdefault(same, {})["{name} {version}".format(**package)] = None

line = "=" * 80
parts = ["jetsink contains the Rust standard library (MIT OR Apache-2.0, https://thanks.rust-lang.org) and these crates.\n"]
parts += ["\n".join([line, ", ".join(names), line, "", spelled[same], ""]) for same, names in users.items()]
pathlib.Path(sys.argv[2]).write_text("\n".join(parts))
' "$(rustc --print sysroot)" "$output"
deploy/c_libraries.py notices "$output"
