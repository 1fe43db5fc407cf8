"""Runs each line of standard input as SQL in Spark. Prints a line of JSON for it: `Ok` with its rows, or `Err`."""

import json
import os
import sys

from py4j.protocol import Py4JJavaError
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession

CATALOG = {
    "type": "rest",
    "uri": os.environ["CATALOG_URL"],
    "cache-enabled": "false",
    "io-impl": "org.apache.iceberg.io.ResolvingFileIO",
    "client.region": "us-east-1",
    "s3.endpoint": os.environ.get("AWS_ENDPOINT_URL") or os.environ["S3_ENDPOINT"],
    "s3.path-style-access": "true",
    "s3.access-key-id": "gear",
    "s3.secret-access-key": "known-to-every-test",
}
SETTINGS = {
    "spark.sql.catalog.lake": "org.apache.iceberg.spark.SparkCatalog",
    "spark.sql.defaultCatalog": "lake",
    "spark.sql.extensions": "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions",
    "spark.sql.shuffle.partitions": "1",
    "spark.ui.enabled": "false",
    "spark.ui.showConsoleProgress": "false",
    "spark.driver.extraJavaOptions": "-XX:TieredStopAtLevel=1 -XX:ReservedCodeCacheSize=256m",
} | {f"spark.sql.catalog.lake.{name}": value for name, value in CATALOG.items()}

# S3Proxy does not know the checksums that AWS's client adds by default.
os.environ["AWS_REQUEST_CHECKSUM_CALCULATION"] = "when_required"
spark = SparkSession.builder.master("local[1]").config(map=SETTINGS).getOrCreate()
spark.sparkContext.setLogLevel("OFF")
for statement in sys.stdin:
    try:
        answer = {"Ok": [row.asDict(recursive=True) for row in spark.sql(statement).collect()]}
    except (Py4JJavaError, PySparkException) as error:
        answer = {"Err": "\n".join(it[:1_000] for it in str(error).splitlines() if not it.startswith("\t"))}
    print(json.dumps(answer, default=str), flush=True)
