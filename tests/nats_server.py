#!/usr/bin/env python3
"""Prints the path of a nats-server, for the demo and the tests. Needs no root.

    tests/nats_server.py [any]    any supported version
    tests/nats_server.py new      the newest tested version; JETSINK_NATS_SERVER overrides both
    tests/nats_server.py old      the oldest one; JETSINK_NATS_SERVER_OLD overrides it

An installed server is used if its version suits. Otherwise one is put into target/tools: Debian's
package, a build with Go, or the makers' release. JETSINK_NATS_RELEASES names a mirror of the releases.
"""

from __future__ import annotations

import hashlib
import io
import os
import platform
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
import urllib.request
from http.client import HTTPException
from pathlib import Path
from typing import NamedTuple

TOOLS = Path(__file__).resolve().parent.parent / "target" / "tools"
RELEASES = "https://github.com/nats-io/nats-server/releases/download"
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
COMMAND_TIMEOUT_SECONDS = 900
NETWORK_TIMEOUT_SECONDS = 30


class Wanted(NamedTuple):
    variable: str
    file_name: str
    oldest: tuple[int, ...]
    newest: tuple[int, ...]
    # The version to build or download.
    release: str


WANTED = {
    "any": Wanted("JETSINK_NATS_SERVER", "nats-server-any", (2, 9, 10), (999,), "2.15.1"),
    "new": Wanted("JETSINK_NATS_SERVER", "nats-server", (2, 15, 1), (2, 15, 1), "2.15.1"),
    "old": Wanted("JETSINK_NATS_SERVER_OLD", "nats-server-2.9", (2, 9, 10), (2, 9, 999), "2.9.10"),
}


class Unavailable(Exception):
    """One source cannot provide the server."""


def run(*words: str | Path, cwd: Path | None = None, env: dict[str, str] | None = None) -> str:
    try:
        done = subprocess.run(
            words,
            cwd=cwd,
            env={**os.environ, **(env or {})},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=COMMAND_TIMEOUT_SECONDS,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Unavailable(f"{words[0]} does not run") from error
    if done.returncode != 0:
        last_line = done.stderr.strip().rpartition("\n")[2]
        raise Unavailable(f"{words[0]} failed: {last_line}")
    return done.stdout


def version_of(program: Path) -> tuple[int, ...]:
    """The version of a server, or () for any other file."""
    try:
        found = re.search(r"v(\d+)\.(\d+)\.(\d+)", run(program, "--version"))
    except Unavailable:
        return ()
    return tuple(map(int, found.groups())) if found else ()


def suits(program: Path, wanted: Wanted) -> bool:
    return wanted.oldest <= version_of(program) <= wanted.newest


def installed(wanted: Wanted) -> Path | None:
    # Debian installs the server in /usr/sbin, which only root has on PATH.
    folders = [*os.get_exec_path(), "/usr/sbin"]
    candidates = [Path(folder, "nats-server").absolute() for folder in folders]
    candidates += sorted(TOOLS.glob("nats-server*"))
    return next((path for path in candidates if suits(path, wanted)), None)


def from_debian(_: Wanted, work: Path) -> Path:
    try:
        run("apt-get", "download", "nats-server", cwd=work)
    except Unavailable:
        # Only root may update the system's package lists, so use private ones.
        (work / "lists" / "partial").mkdir(parents=True)
        private = ["-o", f"Dir::State::Lists={work}/lists", "-o", f"Dir::Cache={work}"]
        run("apt-get", *private, "update")
        run("apt-get", *private, "download", "nats-server", cwd=work)
    for package in work.glob("*.deb"):
        run("dpkg-deb", "--extract", package, work)
    return next(work.glob("usr/*bin/nats-server"), work / "nats-server")


def from_go(wanted: Wanted, work: Path) -> Path:
    module = f"github.com/nats-io/nats-server/v2@v{wanted.release}"
    settings = {"GOBIN": str(work), "CGO_ENABLED": "0", "GOFLAGS": "-modcacherw"}
    run("go", "install", module, cwd=work, env=settings)
    return work / "nats-server"


def download(url: str) -> bytes:
    with urllib.request.urlopen(url, timeout=NETWORK_TIMEOUT_SECONDS) as response:
        return bytes(response.read())


def from_release(wanted: Wanted, work: Path) -> Path:
    architecture = ARCHITECTURES.get(platform.machine(), platform.machine())
    name = f"nats-server-v{wanted.release}-{platform.system().lower()}-{architecture}"
    folder = f"{os.environ.get('JETSINK_NATS_RELEASES', RELEASES)}/v{wanted.release}"
    lines = download(f"{folder}/SHA256SUMS").decode().splitlines()
    checksums = {line.split()[-1]: line.split()[0] for line in lines if line.strip()}
    if f"{name}.tar.gz" not in checksums:
        raise Unavailable(f"there is no {name}.tar.gz")
    archive = download(f"{folder}/{name}.tar.gz")
    if hashlib.sha256(archive).hexdigest() != checksums[f"{name}.tar.gz"]:
        raise Unavailable(f"{name}.tar.gz has a wrong checksum")
    program = work / "nats-server"
    with tarfile.open(fileobj=io.BytesIO(archive)) as files:
        content = files.extractfile(f"{name}/nats-server")
        if content is None:
            raise Unavailable(f"{name}.tar.gz has no program")
        with program.open("wb") as target:
            shutil.copyfileobj(content, target)
    program.chmod(0o755)
    return program


def fetch(wanted: Wanted) -> Path:
    TOOLS.mkdir(parents=True, exist_ok=True)
    sources = {"Debian": from_debian, "Go": from_go, "release": from_release}
    failures = []
    for name, source in sources.items():
        with tempfile.TemporaryDirectory(prefix=".work.", dir=TOOLS) as work:
            try:
                program = source(wanted, Path(work))
                if not suits(program, wanted):
                    raise Unavailable("another version")
            except (Unavailable, OSError, HTTPException, KeyError, tarfile.TarError) as error:
                failures.append(f"{name}: {error}")
                continue
            print(f"nats-server: fetched into target/tools ({name})", file=sys.stderr)
            # The rename is atomic, so several processes may fetch at once.
            return program.replace(TOOLS / wanted.file_name)
    sys.exit(
        f"install nats-server {wanted.release} on PATH, or set {wanted.variable} to one; "
        f"none could be fetched ({'; '.join(failures)})"
    )


def main(arguments: list[str]) -> None:
    wanted = WANTED.get(" ".join(arguments) or "any")
    if wanted is None:
        sys.exit(__doc__)
    given = os.environ.get(wanted.variable)
    if not given:
        print(installed(wanted) or fetch(wanted))
    elif version_of(Path(given).absolute()):
        print(Path(given).absolute())
    else:
        sys.exit(f"{wanted.variable} is {given}, which is not a nats-server")


if __name__ == "__main__":
    main(sys.argv[1:])
