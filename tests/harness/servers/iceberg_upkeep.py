"""Spark maintains a table while jetsink writes to it: iceberg_upkeep.py CATALOG_URL TABLE

Prints "ready", and then compacts the table and expires all snapshots but the newest, again and
again. When standard input ends, prints what it has done and what it reads in the table, as JSON.
"""

import json
import os
import select
import sys
from collections import Counter

from py4j.protocol import Py4JJavaError
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession

# Each procedure with its arguments, and the column of its result that counts its work.
PROCEDURES = {
    "rewrite_data_files": (", options => map('min-input-files', '2')", "rewritten_data_files_count"),
    "rewrite_manifests": ("", "rewritten_manifests_count"),
    "expire_snapshots": (
        ", older_than => TIMESTAMP '2999-01-01 00:00:00', retain_last => 1",
        "deleted_manifest_lists_count",
    ),
}


def start(catalog_url: str) -> SparkSession:
    settings = {
        "spark.driver.extraClassPath": os.environ["ICEBERG_RUNTIME"],
        "spark.driver.extraJavaOptions": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
        "spark.driver.bindAddress": "127.0.0.1",
        "spark.driver.host": "127.0.0.1",
        "spark.ui.enabled": "false",
        "spark.ui.showConsoleProgress": "false",
        "spark.sql.shuffle.partitions": "1",
        "spark.sql.extensions": "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions",
        "spark.sql.catalog.lake": "org.apache.iceberg.spark.SparkCatalog",
        "spark.sql.catalog.lake.type": "rest",
        "spark.sql.catalog.lake.uri": catalog_url,
        "spark.sql.catalog.lake.io-impl": "org.apache.iceberg.hadoop.HadoopFileIO",
        "spark.sql.catalog.lake.cache-enabled": "false",
    }
    return SparkSession.builder.master("local[1]").config(map=settings).getOrCreate()


def maintain(spark: SparkSession, table: str, done: Counter[str]) -> None:
    for name, (arguments, work) in PROCEDURES.items():
        try:
            result = spark.sql(f"CALL lake.system.{name}(table => '{table}'{arguments})").first()
            done[name] += result[work] > 0
        except (Py4JJavaError, PySparkException) as error:
            # Spark gives up after it has lost several races against the daemons.
            done["failures"] += 1
            print(name, str(error)[:400], file=sys.stderr)


def main() -> None:
    catalog_url, table = sys.argv[1:]
    spark = start(catalog_url)
    spark.sparkContext.setLogLevel("OFF")
    done: Counter[str] = Counter()
    maintain(spark, table, done)
    print("ready", flush=True)
    while not select.select([sys.stdin], [], [], 0)[0]:
        maintain(spark, table, done)
    query = f"SELECT count(*), count(DISTINCT stream_sequence) FROM lake.{table}"
    rows, messages = spark.sql(query).first()
    print(json.dumps({"rows": rows, "messages": messages, **done}), flush=True)
    spark.stop()


if __name__ == "__main__":
    main()
