#!/usr/bin/env python3
"""Runs each test of a test program in a process of its own, and records its CPU time.

    tests/each_test.py PROGRAM [FILTER] [--skip FILTER]...

The CPU time includes that of the test's servers and daemons. target/test-times lists the tests,
the most expensive first. The next run begins with those that took longest, so that no core idles
at its end. RUST_TEST_THREADS says how many tests run at once.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

TIMES = Path(__file__).resolve().parent.parent / "target" / "test-times"
# More long tests than this at the start would crowd each other until they time out.
LONG_TEST_SPACING = 8


class Result(NamedTuple):
    name: str
    passed: bool
    cpu_seconds: float
    wall_seconds: float
    output: str


def list_tests(program: str, filters: list[str]) -> list[str]:
    command = [program, "--list", "--format", "terse", *filters]
    listed = subprocess.run(command, capture_output=True, text=True, check=True)
    return [line.removesuffix(": test") for line in listed.stdout.splitlines()]


def earlier_times() -> dict[str, tuple[float, float]]:
    """The CPU time and the wall time of each test that has run before."""
    lines = TIMES.read_text().splitlines()[1:] if TIMES.exists() else []
    rows = (line.split() for line in lines)
    return {name: (float(cpu), float(wall)) for cpu, wall, name in rows}


def schedule(names: list[str], times: dict[str, tuple[float, float]]) -> list[str]:
    """Spreads the longest tests over the first half of the run, and keeps the others in order."""
    known = [name for name in names if name in times]
    known.sort(key=lambda name: times[name][1], reverse=True)
    longest = known[: len(names) // (2 * LONG_TEST_SPACING)]
    order = [name for name in names if name not in longest]
    for rank, name in enumerate(longest):
        order.insert(rank * LONG_TEST_SPACING, name)
    return order


def run_test(program: str, name: str) -> Result:
    began = time.monotonic()
    with tempfile.TemporaryFile("w+", errors="replace") as output:
        command = [program, "--exact", name]
        process = subprocess.Popen(command, stdout=output, stderr=output)
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        output.seek(0)
        result = Result(
            name=name,
            passed=process.returncode == 0,
            cpu_seconds=usage.ru_utime + usage.ru_stime,
            wall_seconds=time.monotonic() - began,
            output=output.read(),
        )
    verdict = "ok" if result.passed else "FAILED"
    print(f"test {name} ({result.cpu_seconds:.1f} CPU s) ... {verdict}\n", end="", flush=True)
    return result


def save_times(times: dict[str, tuple[float, float]]) -> None:
    rows = sorted(times.items(), key=lambda row: row[1], reverse=True)
    lines = [f"{cpu:7.2f} {wall:7.2f} {name}\n" for name, (cpu, wall) in rows]
    TIMES.write_text("".join(["  CPU s  wall s test\n", *lines]))


def main() -> int:
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    program, *filters = sys.argv[1:]
    times = earlier_times()
    names = schedule(list_tests(program, filters), times)
    print(f"running {len(names)} tests", flush=True)
    workers = int(os.environ.get("RUST_TEST_THREADS") or os.cpu_count() or 1)
    with ThreadPoolExecutor(workers) as pool:
        results = list(pool.map(lambda name: run_test(program, name), names))

    times.update({result.name: (result.cpu_seconds, result.wall_seconds) for result in results})
    save_times(times)
    failed = [result for result in results if not result.passed]
    for result in failed:
        print(result.output)
    verdict = "FAILED" if failed else "ok"
    cpu_seconds = sum(result.cpu_seconds for result in results)
    counts = f"{len(results) - len(failed)} passed; {len(failed)} failed"
    print(f"test result: {verdict}. {counts}; {cpu_seconds:.0f} CPU s")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
