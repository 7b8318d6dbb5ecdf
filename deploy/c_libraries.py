#!/usr/bin/env python3
"""Adds the C libraries of the kafka sink to a list of jetsink's parts. Cargo knows only crates.

deploy/c_libraries.py notices FILE     the licence texts of deploy/notices.sh
deploy/c_libraries.py sbom FILE        a list in the form of CycloneDX
"""

import json
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

# Licence files of librdkafka for code that is only compiled on Windows.
NOT_COMPILED = {"wingetopt"}


@dataclass(frozen=True)
class Library:
    name: str
    version: str
    licence: str
    crate: str
    bundled: tuple[str, ...] = ()


def output_of(*command: str) -> str:
    top = Path(__file__).resolve().parent.parent
    return subprocess.run(command, cwd=top, check=True, stdout=subprocess.PIPE, text=True).stdout


def libraries() -> list[Library]:
    metadata = output_of("cargo", "metadata", "--locked", "--format-version=1", "--features=kafka")
    crates = {crate["name"]: crate for crate in json.loads(metadata)["packages"]}
    kafka = Path(crates["rdkafka-sys"]["manifest_path"]).parent / "librdkafka"
    kafka_version = crates["rdkafka-sys"]["version"].partition("+")[2]
    bundled = {path.suffix[1:] for path in kafka.glob("LICENSE.*")} - NOT_COMPILED
    header = Path(crates["libz-sys"]["manifest_path"]).parent / "src/zlib/zlib.h"
    zlib_version = re.findall(r'#define ZLIB_VERSION "(.+)"', header.read_text())[0]
    openssl_version = output_of("pkg-config", "--modversion", "openssl").strip()
    return [
        Library("librdkafka", kafka_version, "BSD-2-Clause", "rdkafka-sys", tuple(sorted(bundled))),
        Library("openssl", openssl_version, "Apache-2.0", "openssl-sys"),
        Library("zlib", zlib_version, "Zlib", "libz-sys"),
    ]


def add_to_notices(file: Path) -> None:
    lines = ["", "=" * 80, "C libraries of the kafka sink", "=" * 80, ""]
    for library in libraries():
        lines.append(f"{library.name} {library.version} ({library.licence}), via {library.crate}")
        if library.bundled:
            lines.append(f"    with code of {', '.join(library.bundled)}")
    lines += [
        "",
        "The texts for librdkafka, the code in it, and zlib are above, under their crates.",
        "OpenSSL is Copyright The OpenSSL Project Authors, Eric A. Young and Tim J. Hudson, under",
        "the Apache License 2.0, whose text is above too.",
        "",
    ]
    file.write_text(file.read_text() + "\n".join(lines))


def add_to_sbom(file: Path) -> None:
    sbom = json.loads(file.read_text())
    references = {component["name"]: component["bom-ref"] for component in sbom["components"]}
    dependencies = {dependency["ref"]: dependency for dependency in sbom["dependencies"]}
    for library in libraries():
        reference = f"pkg:generic/{library.name}@{library.version}"
        sbom["components"].append(
            {
                "type": "library",
                "bom-ref": reference,
                "name": library.name,
                "version": library.version,
                "purl": reference,
                "licenses": [{"expression": library.licence}],
                "components": [{"type": "library", "name": name} for name in library.bundled],
            }
        )
        dependencies[references[library.crate]].setdefault("dependsOn", []).append(reference)
    file.write_text(json.dumps(sbom, indent=2) + "\n")


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["notices", path]:
            add_to_notices(Path(path))
        case ["sbom", path]:
            add_to_sbom(Path(path))
        case _:
            sys.exit(__doc__)
