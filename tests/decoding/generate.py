#!/usr/bin/env python3
"""Writes vectors.jsonl and schema.binpb with producers that share no code with jetsink.

    pip install protobuf grpcio-tools msgpack cbor2
    tests/decoding/generate.py        # also needs the commands gzip and zstd

Each vector has the body in base64, and the JSON text of the values that were sent.
"""

import base64
import json
import subprocess
import sys
from copy import deepcopy
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from importlib.metadata import version
from pathlib import Path
from uuid import UUID

import cbor2
import msgpack
from google.protobuf import (
    descriptor_pb2,
    descriptor_pool,
    json_format,
    message_factory,
)

HERE = Path(__file__).parent
PROTOC = [sys.executable, "-m", "grpc_tools.protoc", "--proto_path=proto"]
SOURCES = ["kinds/modern.proto", "kinds/legacy.proto"]
TEXT = 'Grüße "€" \\ \n \0 😀'
URL = "type.googleapis.com/"

ORDER = {
    "id": 9007199254740993,
    "placed_at": "2026-03-01T09:30:00.250Z",
    "status": "PAID",
    "total_cents": 11990,
    "customer": {"name": "Ada", "email": "ada@example.com"},
    "tags": ["gift", "express"],
}
ORDER_AS_TEXT = """
    id: 9007199254740993 placed_at { seconds: 1772357400 nanos: 250000000 } status: PAID
    total_cents: 11990 customer { name: "Ada" email: "ada@example.com" } tags: ["gift", "express"]
"""
SCALAR_FIELDS = [
    "an_int32",
    "an_int64",
    "a_uint32",
    "a_uint64",
    "an_sint32",
    "an_sint64",
    "a_fixed32",
    "a_fixed64",
    "an_sfixed32",
    "an_sfixed64",
    "a_float",
    "a_double",
    "a_bool",
    "a_string",
    "some_bytes",
    "an_enum",
    "with_presence",
]
LOWEST = [-(2**31), -(2**63), 0, 0] * 2 + [-(2**31), -(2**63)]
HIGHEST = [2**31 - 1, 2**63 - 1, 2**32 - 1, 2**64 - 1] * 2 + [2**31 - 1, 2**63 - 1]
MESSAGES = {
    "order": ("shop.Order", ORDER),
    "empty order": ("shop.Order", {"id": 0, "status": "DRAFT", "total_cents": 0, "tags": []}),
    "lowest scalars": (
        "kinds.Scalars",
        dict(zip(SCALAR_FIELDS, [*LOWEST, "-Infinity", 5e-324, False, "", "", "DRAFT", 0])),
    ),
    "highest scalars": (
        "kinds.Scalars",
        dict(zip(SCALAR_FIELDS, [*HIGHEST, 0.1, "NaN", True, TEXT, "AP/+", 7])),
    ),
    "collections": (
        "kinds.Collections",
        {
            "packed": [0, -1, 2**62],
            "unpacked": [-1, 300],
            "floats": [1.5, "Infinity"],
            "doubles": [119.9, -0.0],
            "strings": ["", "a"],
            "enums": ["PAID", "DRAFT", 9],
            "messages": [{"name": "", "email": ""}, ORDER["customer"]],
            "by_string": {"": 0, "a": -1, "b": 2},
            "by_number": {"-5": {"name": "", "email": ""}, "10": ORDER["customer"]},
            "by_bool": {"false": "", "true": "AA=="},
        },
    ),
    "tree": (
        "kinds.Tree",
        {
            "label": "",
            "child": {"customer": ORDER["customer"], "children": [], "size": 1},
            "children": [{"children": [], "size": 0}],
            "size": 3,
        },
    ),
    "well-known types": (
        "kinds.WellKnown",
        {
            "times": [
                "0001-01-01T00:00:00Z",
                "1969-12-31T23:59:59.000001Z",
                "9999-12-31T23:59:59.999999999Z",
            ],
            "durations": ["0s", "-0.500s", "315576000000s", "1.000000001s"],
            "anys": [
                {},
                {"@type": URL + "shop.Customer", **ORDER["customer"]},
                {"@type": URL + "google.protobuf.Duration", "value": "2s"},
            ],
            "document": {"a": [1.5, None, True, "b", {}, []], "c": {"d": None}},
            "count": 0,
            "ratio": "NaN",
            "note": "",
            "nothing": {},
        },
    ),
    "proto2": ("kinds.Legacy", {"id": 0, "line": [{"sku": "a"}, {}], "[kinds.origin]": "till"}),
}

BOUNDARIES = [2**bits + step for bits in (5, 7, 8, 15, 16, 31, 32) for step in (-1, 0, 1)]
PLAIN = {
    "z comes first": [None, True, False, {}, [], [[{"a": {"a": 1}}]]],
    "integers": [0, *BOUNDARIES, *(-number for number in BOUNDARIES), 2**64 - 1, -(2**63)],
    "floats": [0.0, -0.0, 1.5, 119.9, 5e-324, 100000.0, 0.10000000149011612],
    "texts": ["", TEXT, "x" * 40, "y" * 260],
    "wide": {str(number): number for number in range(17)},
}
NOON = datetime(2026, 3, 1, 12, 0, 0, 123000, UTC)


def run(command, body=b""):
    return subprocess.run(command, input=body, stdout=subprocess.PIPE, check=True, cwd=HERE).stdout


def compact(value):
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False)


def vector(name, producer, decode, body, expected, message=None):
    return {
        "name": name,
        "producer": producer,
        "decode": decode,
        "message": message,
        "body": base64.b64encode(body).decode(),
        "json": expected if isinstance(expected, str) else compact(expected),
    }


def protobuf_vectors():
    run([*PROTOC, "--include_imports", "--descriptor_set_out=schema.binpb", *SOURCES])
    pool = descriptor_pool.DescriptorPool()
    files = descriptor_pb2.FileDescriptorSet.FromString((HERE / "schema.binpb").read_bytes())
    for file in files.file:
        pool.Add(file)
    classes = message_factory.GetMessageClassesForFiles(SOURCES + ["shop/order.proto"], pool)
    producer = "protobuf " + version("protobuf")
    for name, (message, values) in MESSAGES.items():
        sent = json_format.ParseDict(deepcopy(values), classes[message](), descriptor_pool=pool)
        body = sent.SerializeToString(deterministic=True)
        yield vector(name, producer, ["protobuf"], body, values, message)

    body = run([*PROTOC, "--encode=shop.Order", "shop/order.proto"], ORDER_AS_TEXT.encode())
    producer = run([*PROTOC, "--version"]).decode().strip()
    yield vector("order from protoc", producer, ["protobuf"], body, ORDER, "shop.Order")
    body = run(["gzip"], body)
    yield vector(
        "gzipped order", producer + ", gzip", ["gzip", "protobuf"], body, ORDER, "shop.Order"
    )


def msgpack_vectors():
    def packed(name, value, expected, **options):
        body = msgpack.packb(value, **options)
        return vector(name, "msgpack " + version("msgpack"), ["msgpack"], body, expected)

    yield packed("plain msgpack", PLAIN, PLAIN)
    yield packed("bytes, integer keys", {1: b"", -2: b"\0\xff\xfe"}, {"1": "", "-2": "AP/+"})
    yield packed("single floats", [1.5, 0.1], [1.5, 0.10000000149011612], use_single_float=True)
    yield packed(
        "msgpack times",
        [NOON.replace(microsecond=0), NOON, msgpack.Timestamp(-1, 999999999)],
        ["2026-03-01T12:00:00Z", "2026-03-01T12:00:00.123Z", "1969-12-31T23:59:59.999999999Z"],
        datetime=True,
    )


def cbor_vectors():
    def dumped(name, value, expected, **options):
        body = cbor2.dumps(value, **options)
        return vector(name, "cbor2 " + version("cbor2"), ["cbor"], body, expected)

    yield dumped("plain cbor", PLAIN, PLAIN)
    yield dumped("indefinite lengths", PLAIN, PLAIN, indefinite_containers=True)
    yield dumped("shortest floats", PLAIN["floats"], PLAIN["floats"], canonical=True)
    yield dumped("bytes, integer keys", {1: b"", -2: b"\0\xff\xfe"}, {"1": "", "-2": "AP/+"})
    large = [-(2**64), 2**64, 2**127 - 1, -(2**127)]
    yield dumped("large integers", large, large)
    decimals = "119.90,-0.005,7,12e3,123456789012345678901234567.89"
    yield dumped("decimals", [Decimal(text) for text in decimals.split(",")], f"[{decimals}]")
    uuid = "0b7c6f2e-5d1a-4e3b-9c8d-00000000002a"
    yield dumped(
        "other tags",
        [NOON.astimezone(timezone(timedelta(hours=1))), date(2026, 3, 1), UUID(uuid), {5}],
        ["2026-03-01T13:00:00.123000+01:00", "2026-03-01", uuid, [5]],
    )
    yield dumped(
        "epoch times",
        [NOON.replace(microsecond=0), NOON, datetime(1969, 12, 31, 23, 59, 59, 750000, UTC)],
        ["2026-03-01T12:00:00Z", "2026-03-01T12:00:00.123Z", "1969-12-31T23:59:59.750Z"],
        datetime_as_timestamp=True,
    )


def compression_vectors():
    text = compact(ORDER).encode()
    for command in (["gzip"], ["zstd"], ["zstd", "-19"]):
        producer = " ".join(command)
        yield vector("json", producer, command[:1], run(command, text), ORDER)
        halves = run(command, text[:50]) + run(command, text[50:])
        yield vector("concatenated", producer, command[:1], halves, ORDER)
    body = run(["zstd"], msgpack.packb(ORDER))
    yield vector("compressed msgpack", "msgpack, zstd", ["zstd", "msgpack"], body, ORDER)


def main():
    vectors = [*protobuf_vectors(), *msgpack_vectors(), *cbor_vectors(), *compression_vectors()]
    lines = "".join(compact(one) + "\n" for one in vectors)
    (HERE / "vectors.jsonl").write_text(lines, encoding="utf-8")


if __name__ == "__main__":
    main()
