"""Runs SQL in an engine that reads Iceberg tables: iceberg_query.py duckdb|clickhouse STATEMENT...

Prints a JSON array with the rows of each statement. A value that JSON lacks becomes its text.
"""

import json
import sys
from collections.abc import Callable
from importlib import resources
from typing import Any

Rows = list[Any]


def duckdb_engine() -> Callable[[str], Rows]:
    import duckdb

    connection = duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1})
    for name in ("avro", "httpfs", "iceberg"):
        folder = resources.files(f"duckdb_extension_{name}") / "extensions"
        connection.load_extension(f"{folder}/v{duckdb.__version__}/{name}.duckdb_extension")
    connection.execute("SET TimeZone = 'UTC'")
    return lambda statement: connection.execute(statement).fetchall()


def clickhouse_engine() -> Callable[[str], Rows]:
    from chdb.session import Session

    session = Session()
    session.query("SET session_timezone = 'UTC'")

    def run(statement: str) -> Rows:
        lines = session.query(statement, "JSONCompactEachRow").bytes().splitlines()
        return [json.loads(line) for line in lines]

    return run


def main() -> None:
    engine, *statements = sys.argv[1:]
    run = {"duckdb": duckdb_engine, "clickhouse": clickhouse_engine}[engine]()
    print(json.dumps([run(statement) for statement in statements], default=str))


if __name__ == "__main__":
    main()
