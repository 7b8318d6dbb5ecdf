#!/usr/bin/env python3
"""A plug-in for jetsink's exec sink: runs a command once for each message.

    python3 each_message.py COMMAND [ARGUMENT...]

The command gets the payload on standard input, and the subject in MESSAGE_SUBJECT.
Exit code 0 acknowledges the message, 65 makes it a dead letter, and any other code retries it.
docs/guides/exec-sink.md has the recipe.
"""

import base64
import json
import os
import shutil
import subprocess
import sys
from typing import Any

Json = dict[str, Any]
Verdict = str | Json

# The variables of the command, and the fields of the record that fill them.
VARIABLES = {
    "MESSAGE_SUBJECT": "subject",
    "MESSAGE_STREAM": "stream",
    "MESSAGE_SEQUENCE": "stream_sequence",
    "MESSAGE_TIMESTAMP": "timestamp",
}


def written_payload(line: str) -> str:
    """The payload as the record spells it, because Python's floats would round its numbers."""
    decoder = json.JSONDecoder()
    end = 0
    while True:
        name, colon = decoder.raw_decode(line, end + 1)
        _, end = decoder.raw_decode(line, colon + 1)
        if name == "payload":
            return line[colon + 1 : end]


def payload_of(record: Json, line: str) -> bytes:
    """The payload, without the envelope in which a record holds text and bytes."""
    match record["payload"]:
        case {"_nats_sinks": {"payload_encoding": "base64"}, "payload": str(encoded)}:
            return base64.b64decode(encoded, validate=True)
        case {"_nats_sinks": {"payload_encoding": _}, "payload": str(text)}:
            return text.encode()
        case _:
            return written_payload(line).encode()


def run(command: list[str], line: str) -> Verdict:
    record = json.loads(line)
    variables = {name: str(record[field]) for name, field in VARIABLES.items()}
    try:
        code = subprocess.run(
            command,
            input=payload_of(record, line),
            env=os.environ | variables,
            # Standard output belongs to the protocol.
            stdout=sys.stderr,
            check=False,
        ).returncode
    except ValueError as error:
        # For example, a variable cannot hold a subject with a null character.
        return {"refused": f"the command cannot take this message: {error}"}
    except OSError as error:
        # jetsink does not log the text of a verdict.
        print(f"cannot start {command[0]}: {error.strerror}", file=sys.stderr, flush=True)
        return {"down": "the command cannot be started", "code": f"errno-{error.errno}"}
    if code == 0:
        return "stored"
    if code < 0:
        return {"retry": f"signal {-code} ended the command", "code": f"signal-{-code}"}
    verdict = "refused" if code == os.EX_DATAERR else "retry"
    return {verdict: f"the command exited with {code}", "code": f"exit-{code}"}


def write(command: list[str], lines: list[bytes]) -> Json:
    """Returns the response to a batch. A batch without lines is a probe."""
    if not lines and shutil.which(command[0]) is None:
        return {"down": f"{command[0]} was not found or is not executable; write its path, and check its mode"}
    results: list[Verdict] = []
    for line in lines:
        verdict = run(command, line.decode())
        results.append(verdict)
        if isinstance(verdict, dict) and "refused" not in verdict:
            # Later messages must not overtake this one.
            break
    untried = len(lines) - len(results)
    return {"results": results + [{"retry": "an earlier message has failed"}] * untried}


def send(message: Json) -> None:
    print(json.dumps(message), flush=True)


def serve(command: list[str]) -> None:
    """Responds to batches until standard input ends."""
    send({"protocol": 1, "guarantee": "at_least_once"})
    stdin = sys.stdin.buffer
    while (first_line := stdin.readline()).endswith(b"\n"):
        header = json.loads(first_line)
        lines = [stdin.readline() for _ in range(header["count"])]
        if lines and not lines[-1].endswith(b"\n"):
            # jetsink has ended within this batch, and will send it again.
            return
        send({"batch": header["batch"], **write(command, lines)})


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit("usage: each_message.py COMMAND [ARGUMENT...]")
    serve(sys.argv[1:])
