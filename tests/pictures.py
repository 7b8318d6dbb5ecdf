#!/usr/bin/env python3
"""Makes the pictures in docs/images from a real run: a server, a daemon and the console on loopback.

    cargo build && tests/tools.sh nats-server chromium && tests/pictures.py

With --review FOLDER it writes every page at 360 and 1,400 px, light and dark, there instead.
"""

import argparse
import base64
import json
import math
import os
import random
import signal
import socket
import subprocess
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

TOP = Path(__file__).resolve().parent.parent
CHROMIUM_FLAGS = TOP / "tests/harness/chromium.flags"
# Chromium reads commands from descriptor 3, and writes to descriptor 4.
CHROMIUM = 'exec chromium "$@" 3<&0 4>&1 </dev/null >&2'
TIMEOUT_SECONDS = 120

CONFIG = """
nats.servers = ["nats://127.0.0.1:{nats_port}"]
consumer = {{ stream = "ORDERS", durable = "warehouse" }}
dead_letter = {{ subject = "dlq.orders", include_payload = true }}
admin.listen = "127.0.0.1:{admin_port}"
size_policy.max_payload_bytes = "2 KiB"

[pre_sink_policy]
enabled = true
rules = [{{ subject = "orders.>", json_schema = "order.schema.json" }}]

[[transform.rules]]
keep = 'payload.status != "draft"'
mask = ["payload.customer.email"]

[sink]
type = "sqlite"
sqlite.path = "orders.db"
sqlite.table = "orders"

[sink.sqlite.columns]
id = {{ from = "payload.id", type = "integer" }}
total = {{ from = "payload.total", type = "decimal" }}
customer = {{ from = "payload.customer", type = "json" }}
status = {{ from = "payload.status", type = "text" }}
items = {{ from = "payload.items", type = "json" }}
"""
SCHEMA = {"properties": {"items": {"items": {"properties": {"quantity": {"type": "integer"}}}}}}


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        with suppress(OSError):
            if condition():
                return
        time.sleep(0.1)
    raise SystemExit(f"pictures: timed out waiting for {what}")


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return int(probe.getsockname()[1])


@contextmanager
def process(command: list[str], folder: Path, **options: Any) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a program in its own process group, and kills the group at the end."""
    with (folder / "log").open("ab") as log:
        child = subprocess.Popen(command, cwd=folder, stderr=log, start_new_session=True, **options)
    try:
        yield child
    finally:
        with suppress(ProcessLookupError):
            os.killpg(child.pid, signal.SIGKILL)
        child.wait()


class Publisher:
    """As much of a NATS client as it takes to publish."""

    def __init__(self, port: int) -> None:
        self.connection = socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS)
        self.lines = self.connection.makefile("rb")
        self.connection.sendall(b'CONNECT {"verbose":false,"headers":true}\r\nSUB reply 1\r\n')

    def publish(self, subject: str, body: str, headers: dict[str, str]) -> None:
        """Returns when the server has responded."""
        head = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        block = f"NATS/1.0\r\n{head}\r\n".encode()
        message = block + body.encode()
        line = f"HPUB {subject} reply {len(block)} {len(message)}\r\n"
        self.connection.sendall(line.encode() + message + b"\r\n")
        for response in self.lines:
            if response.startswith(b"PING"):
                self.connection.sendall(b"PONG\r\n")
            elif response.startswith((b"MSG", b"HMSG")):
                self.lines.read(int(response.split()[-1]) + 2)
                return


def order(number: int, elapsed: float, rng: random.Random) -> tuple[str, str]:
    """A subject and a body. In the middle of the run, one region's producer has a bad release."""
    region = rng.choices(["eu", "us", "apac"], [5, 3, 1])[0]
    event = rng.choices(["placed", "paid"], [3, 2])[0]
    item: dict[str, object] = {"sku": f"A-{rng.randrange(1000, 9999)}", "quantity": rng.randint(1, 5)}
    fields: dict[str, object] = {
        "id": number,
        "status": "draft" if rng.random() < 0.04 else event,
        "customer": {"id": rng.randrange(10_000), "email": f"buyer{number}@example.com"},
        "items": [item],
        "total": round(rng.uniform(5, 400), 2),
    }
    bad_release = 0.4 * math.exp(-(((elapsed - 0.6) / 0.15) ** 2)) if region == "eu" else 0
    fault = rng.random()
    if rng.random() < bad_release:
        item["quantity"] = str(item["quantity"])
    elif fault < 0.012:
        fields["total"] = f"{fields['total']} EUR"
    elif fault < 0.016:
        fields["note"] = "gift wrap, " * 200
    body = json.dumps(fields, indent=2)
    return f"orders.{region}.{event}", body[:-30] if fault > 0.992 else body


def publish_orders(publisher: Publisher, seconds: float, stop: threading.Event) -> None:
    rng, began, number = random.Random(1), time.monotonic(), 100_000
    while not stop.wait(0.05):
        elapsed = (time.monotonic() - began) / seconds
        for _ in range(round(18 + 6 * math.sin(elapsed * 7))):
            number += 1
            subject, body = order(number, elapsed, rng)
            headers = {"Content-Type": "application/json", "Trace-Id": f"{rng.getrandbits(64):016x}"}
            publisher.publish(subject, body, headers)


class Browser:
    """One tab of Chromium, driven through the DevTools protocol."""

    def __init__(self, child: subprocess.Popen[bytes]) -> None:
        assert child.stdin and child.stdout
        self.commands, self.responses = child.stdin, child.stdout
        self.unread, self.last_id = b"", 0
        self.tab: dict[str, str] = {}
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        self.tab = self.call("Target.attachToTarget", targetId=target, flatten=True)

    def call(self, method: str, **params: object) -> Any:
        self.last_id += 1
        command = {"id": self.last_id, "method": method, "params": params, **self.tab}
        self.commands.write(json.dumps(command).encode() + b"\0")
        self.commands.flush()
        while True:
            while b"\0" not in self.unread:
                chunk = os.read(self.responses.fileno(), 1 << 20)
                if not chunk:
                    raise SystemExit("pictures: Chromium has ended")
                self.unread += chunk
            text, self.unread = self.unread.split(b"\0", 1)
            message = json.loads(text)
            if message.get("id") == self.last_id:
                return message.get("result", {})

    def evaluate(self, expression: str) -> Any:
        result = self.call("Runtime.evaluate", expression=expression, returnByValue=True)
        return result.get("result", {}).get("value")

    def wait_for(self, selector: str) -> None:
        found = f"document.readyState === 'complete' && !!document.querySelector({selector!r})"
        wait_until(selector, lambda: self.evaluate(found))

    def open(self, url: str, until: str) -> None:
        self.call("Page.navigate", url=url)
        self.wait_for(until)

    def click(self, selector: str, until: str) -> None:
        self.evaluate(f"document.querySelector({selector!r}).click()")
        self.wait_for(until)

    def remove_text(self, text: str) -> None:
        self.evaluate(f"""{{
            const nodes = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
            while (nodes.nextNode()) nodes.currentNode.data = nodes.currentNode.data.replaceAll({json.dumps(text)}, "");
        }}""")

    def save(self, path: Path, width: int, scheme: str, max_height: int) -> None:
        size = {"width": width, "deviceScaleFactor": 1, "mobile": False}
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])
        self.call("Emulation.setDeviceMetricsOverride", height=200, **size)
        height = min(self.evaluate("document.documentElement.scrollHeight"), max_height)
        self.call("Emulation.setDeviceMetricsOverride", height=height, **size)
        path.write_bytes(base64.b64decode(self.call("Page.captureScreenshot")["data"]))
        print(path)


def visit(browser: Browser, status_url: str, console_url: str) -> Iterator[str]:
    """Goes from page to page, and yields the name of each while the browser shows it."""
    counted = "#summary:not(:has(progress))"
    browser.open(status_url, until="h1")
    yield "status"
    browser.open(console_url, until=counted)
    yield "console"
    browser.click("#groups a[href*=schema_violation]", until=f"main:has(.chip) {counted}")
    yield "console-filtered"
    browser.click(".letters .sequence a", until="#body mark")
    yield "console-letter"
    browser.click("button[value=edit]", until="textarea")
    yield "console-editor"
    browser.click("#preview", until="#new-payload")
    yield "console-edit-preview"
    browser.open(f"{console_url}prepare?action=redrive&all=1&subject=orders.us.*", until="#preview")
    yield "console-options"
    browser.click("#preview", until="#confirm")
    yield "console-preview"
    browser.click("#confirm", until="#result")
    yield "console-result"


def start_pipeline(stack: ExitStack, jetsink: str, folder: Path) -> tuple[Publisher, str]:
    """Starts a server and a daemon. Returns a client, and the address of the status page."""
    nats_port, admin_port = free_port(), free_port()
    (folder / "jetsink.toml").write_text(CONFIG.format(nats_port=nats_port, admin_port=admin_port))
    (folder / "order.schema.json").write_text(json.dumps(SCHEMA))
    server = [str(TOP / "target/tools/nats-server"), "-js", "-sd", ".", "-a", "127.0.0.1", "-p", str(nats_port)]
    stack.enter_context(process(server, folder))
    wait_until("the server", lambda: Publisher(nats_port))
    publisher = Publisher(nats_port)
    publisher.publish("$JS.API.STREAM.CREATE.ORDERS", '{"name":"ORDERS","subjects":["orders.>"]}', {})
    subprocess.run([jetsink, "dlq", "init"], cwd=folder, check=True, stdout=subprocess.DEVNULL)
    stack.enter_context(process([jetsink, "run"], folder))
    status_url = f"http://127.0.0.1:{admin_port}/"
    without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    wait_until("the daemon", lambda: without_proxy.open(status_url + "readyz", timeout=5).read())
    return publisher, status_url


def start_browser(stack: ExitStack, folder: Path) -> Browser:
    flags = [line for line in CHROMIUM_FLAGS.read_text().splitlines() if line.startswith("--")]
    command = ["sh", "-c", CHROMIUM, "chromium", *flags, f"--user-data-dir={folder}/chromium"]
    home = dict.fromkeys(["HOME", "TMPDIR", "XDG_CONFIG_HOME", "XDG_CACHE_HOME"], str(folder))
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    return Browser(stack.enter_context(process(command, folder, env=os.environ | home, **pipes)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--jetsink", type=Path, default=TOP / "target/debug/jetsink", help="the binary")
    parser.add_argument("--seconds", type=float, default=50, help="how long orders flow before the first picture")
    parser.add_argument("--review", type=Path, metavar="FOLDER")
    arguments = parser.parse_args()
    jetsink = str(arguments.jetsink.resolve())
    output = arguments.review or TOP / "docs/images"
    output.mkdir(parents=True, exist_ok=True)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
        publisher, status_url = start_pipeline(stack, jetsink, folder)
        console = stack.enter_context(process([jetsink, "dlq", "ui"], folder, stdout=subprocess.PIPE))
        assert console.stdout
        console_url = console.stdout.readline().decode().strip()
        browser = start_browser(stack, folder)

        stop = threading.Event()
        traffic = threading.Thread(target=publish_orders, args=(publisher, arguments.seconds, stop))
        traffic.start()
        stack.callback(traffic.join)
        stack.callback(stop.set)
        time.sleep(arguments.seconds)

        for name in visit(browser, status_url, console_url):
            if arguments.review:
                for width in (360, 1400):
                    for scheme in ("light", "dark"):
                        browser.save(output / f"{name}-{width}-{scheme}.png", width, scheme, 2000)
            elif name in ("status", "console", "console-letter"):
                # A remedy names the configuration file, whose temporary directory means nothing to a reader.
                browser.remove_text(f"{folder}/")
                browser.save(output / f"{name}.png", 1240, "light", 900)
            # Only the status page needs messages in flight.
            stop.set()


if __name__ == "__main__":
    main()
