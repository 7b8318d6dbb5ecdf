"""ClickHouse for the tests: its whole engine, from the Python package chdb-core, behind the part of its HTTP interface that jetsink uses.

clickhouse.py PORT DATA

If the file DATA/password exists, the user `sink` needs the password in it. The user `tests` needs none.
If DATA/late exists, an error has status 200 and stands only in the body.
"""

import base64
import re
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import chdb

PORT, DATA = int(sys.argv[1]), Path(sys.argv[2])
ENGINE, LOCK = chdb.connect(str(DATA / "tables")), threading.Lock()
# The statuses of a server. All other errors have 500.
STATUSES = {60: 404, 81: 404, 497: 403, 516: 403, **dict.fromkeys((26, 27, 38, 41, 62, 72, 115, 467), 400)}


class Request(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    # Otherwise the end of an answer waits for the confirmation of its beginning.
    disable_nagle_algorithm = True

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        settings = dict(parse_qsl(urlsplit(self.path).query))
        query = settings.pop("query", "")
        try:
            if settings.pop("user", "") != "tests" and not self.may_enter():
                raise RuntimeError("Code: 516. DB::Exception: sink: Authentication failed. (AUTHENTICATION_FAILED)")
            with LOCK:
                if settings:
                    ENGINE.query("SET " + ", ".join(f"{name} = '{value}'" for name, value in settings.items()))
                answer = ENGINE.query(query.encode() + b"\n" + body if query else body, "TSV").data()
            self.answer(200, answer)
        except RuntimeError as error:
            if (DATA / "late").exists():
                return self.answer(200, str(error))
            code = int(re.search(r"Code: (\d+)", str(error))[1])
            self.send_response(STATUSES.get(code, 500))
            self.send_header("X-ClickHouse-Exception-Code", str(code))
            self.finish_answer(str(error))

    def may_enter(self):
        password = DATA / "password"
        sign_in = base64.b64encode(b"sink:" + password.read_bytes()) if password.exists() else None
        return sign_in is None or self.headers.get("Authorization") == f"Basic {sign_in.decode()}"

    def answer(self, status, text):
        self.send_response(status)
        self.finish_answer(text)

    def finish_answer(self, text):
        text = text.encode()
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def log_message(self, *_):
        pass


ThreadingHTTPServer(("127.0.0.1", PORT), Request).serve_forever()
