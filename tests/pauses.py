#!/usr/bin/env python3
"""Runs a command, and pauses its daemons, NATS servers and test programs at random. Linux only.

    tests/pauses.py SEED COMMAND [ARGUMENT...]

One descendant at a time is paused for up to two seconds. Each pause is printed to standard error.
The exit code is that of the command.

The pauses use ptrace, because a SIGCONT would also resume a process that a test has stopped.
"""

import ctypes
import os
import random
import signal
import subprocess
import sys
import time
from collections import defaultdict
from contextlib import suppress
from pathlib import Path
from threading import Thread

PAUSE_SECONDS = (0.1, 2.0)
GAP_SECONDS = (0.5, 1.5)

PTRACE_SEIZE = 0x4206
PTRACE_INTERRUPT = 0x4207
LIBC = ctypes.CDLL(None, use_errno=True)


def descendants() -> list[int]:
    children = defaultdict(list)
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError):
            after_name = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2]
            children[int(after_name.split()[1])].append(int(pid))
    found = []
    parents = [os.getpid()]
    while parents:
        parents = [child for parent in parents for child in children[parent]]
        found += parents
    return found


def status_of(pid: int) -> dict[str, str]:
    lines = Path(f"/proc/{pid}/status").read_text(errors="replace").splitlines()
    fields = (line.partition(":") for line in lines)
    return {name: value.strip() for name, _, value in fields}


def may_pause(pid: int) -> bool:
    program = Path(f"/proc/{pid}/exe").readlink()
    arguments = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
    is_daemon = program.name == "jetsink" and b"run" in arguments
    # The simulation has its own clock, so a pause only makes it slower.
    is_test = program.parent.name == "deps" and not program.name.startswith("simulation-")
    if not (is_daemon or is_test or program.name.startswith("nats-server")):
        return False
    status = status_of(pid)
    # A process under strace cannot have a second tracer.
    return status["State"][0] in "RSD" and status["TracerPid"] == "0"


def interrupt(thread_id: int) -> None:
    for request in (PTRACE_SEIZE, PTRACE_INTERRUPT):
        if LIBC.ptrace(request, thread_id, None, None) != 0:
            code = ctypes.get_errno()
            raise OSError(code, f"ptrace: {os.strerror(code)}")


def require_ptrace() -> None:
    with subprocess.Popen(["sleep", "60"]) as probe:
        try:
            interrupt(probe.pid)
        finally:
            probe.kill()


def pause(pid: int, seconds: float) -> None:
    now = time.strftime("%H:%M:%SZ", time.gmtime())
    print(f"{now} pausing {status_of(pid)['Name']} ({pid}) for {seconds:.1f} s", file=sys.stderr)
    thread_ids = os.listdir(f"/proc/{pid}/task")

    def trace() -> None:
        for thread_id in thread_ids:
            # A thread can end at any moment.
            with suppress(OSError):
                interrupt(int(thread_id))
        time.sleep(seconds)

    # When the tracer ends, the kernel resumes the threads and delivers their pending signals.
    tracer = Thread(target=trace)
    tracer.start()
    tracer.join()


def pause_one(chance: random.Random) -> None:
    candidates = descendants()
    chance.shuffle(candidates)
    for pid in candidates:
        # A process can end at any moment.
        with suppress(OSError):
            if may_pause(pid):
                pause(pid, chance.uniform(*PAUSE_SECONDS))
                return


def main() -> int:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    for ending in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        signal.signal(ending, lambda number, _: sys.exit(128 + number))
    require_ptrace()
    chance = random.Random(sys.argv[1])
    command = subprocess.Popen(sys.argv[2:])
    try:
        while command.poll() is None:
            pause_one(chance)
            time.sleep(chance.uniform(*GAP_SECONDS))
    finally:
        command.terminate()
        code = command.wait()
    return code if code >= 0 else 128 - code


if __name__ == "__main__":
    sys.exit(main())
