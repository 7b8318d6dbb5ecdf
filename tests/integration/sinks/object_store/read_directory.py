"""Reads a directory of Parquet files with DuckDB and pyarrow, again and again, until standard input ends.

Fails if a read fails or has a message twice. Prints the numbers of rows in the first and in the last reads.
"""

import select
import sys

import duckdb
import pyarrow.dataset


def count_rows(directory: str) -> tuple[int, int]:
    query = "SELECT count(*), count(DISTINCT stream_sequence) FROM read_parquet(?)"
    rows, distinct = duckdb.execute(query, [f"{directory}/**/*.parquet"]).fetchone()
    assert rows == distinct, (rows, distinct)
    sequences = pyarrow.dataset.dataset(directory, partitioning="hive").to_table()["stream_sequence"]
    assert len(sequences) == len(sequences.unique())
    return rows, len(sequences)


print(*count_rows(sys.argv[1]), flush=True)
while not select.select([sys.stdin], [], [], 0.2)[0]:
    count_rows(sys.argv[1])
print(*count_rows(sys.argv[1]))
