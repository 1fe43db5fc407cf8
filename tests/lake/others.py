"""Lets pyarrow, DuckDB and Confluent's client read what `job_lake` writes, and write what it reads.

`run` starts it with that program and the folder of the servers, in an empty folder.
"""

import gzip
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from uuid import UUID

import duckdb
import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

JOB, SERVERS = sys.argv[1], Path(sys.argv[2])
SERVICES = Path(__file__).resolve().parent.parent / "services"
BROKERS, REGISTRY = os.environ["KAFKA_BROKERS"], os.environ["REGISTRY_URL"]
COUNT = 1_000
BEGIN = datetime.fromtimestamp(1_795_161_600, timezone.utc)
S3 = {
    "AWS_ENDPOINT_URL": os.environ["S3_ENDPOINT"],
    "AWS_ALLOW_HTTP": "true",
    "AWS_REGION": "us-east-1",
    "AWS_ACCESS_KEY_ID": "gear",
    "AWS_SECRET_ACCESS_KEY": "known-to-every-test",
}

Click = dict[str, object]
CLICKS: list[Click] = [
    {
        "id": id,
        "at": BEGIN + timedelta(days=id % 3),
        "page": None if id % 2 else f"/{id}",
        "sizes": [7] * (id % 3),
    }
    for id in range(COUNT)
]


def start(*words: str | Path) -> tuple["subprocess.Popen[str]", Path]:
    """Starts the job in a new folder."""
    folder = Path(tempfile.mkdtemp(dir="."))
    command = [JOB, *words, "--quiet", f"--brokers={BROKERS}"]
    job = subprocess.Popen(command, cwd=folder, env=os.environ | S3, stderr=-1, text=True)
    return job, folder


def finish(job: "subprocess.Popen[str]", folder: Path) -> list[str]:
    """Waits for the job, and returns the ids that it has listed."""
    _, said = job.communicate(timeout=120)
    assert job.returncode == 0, said
    return [id for file in folder.glob("ids/part-*") for id in file.read_text().split()]


def expect_ids(what: str, ids: Iterable[object]) -> None:
    """Each click must be there once."""
    assert sorted(map(str, ids)) == sorted(map(str, range(COUNT))), what
    print("right:", what, flush=True)


def expect_clicks(what: str, found: Iterable[Click]) -> None:
    """The same, with their values."""
    expect_ids(what, [it["id"] if it == CLICKS[int(str(it["id"]))] else it for it in found])


def files() -> None:
    """Parquet in both directions, and compressed JSON."""
    for kind in ["parquet", "gzip", "zstd"]:
        finish(*start("write", kind, f"s3://gear/{kind}"))
    bucket = SERVERS / "s3/data/gear"
    table = pq.read_table(bucket / "parquet")
    assert table.schema.field("at").type == pa.timestamp("us", "UTC")
    expect_clicks("pyarrow reads Parquet", table.drop_columns("day").to_pylist())
    query = f"""SELECT id FROM read_parquet('{bucket}/parquet/*/*', hive_partitioning = true)
        WHERE epoch("at") = epoch(day) + 8 * 3600 AND len(sizes) = id % 3"""
    expect_ids("DuckDB reads Parquet by day", [id for (id,) in duckdb.sql(query).fetchall()])
    texts = {
        "gzip": [gzip.decompress(file.read_bytes()) for file in bucket.glob("gzip/*/*.json.gz")],
        "zstd": [pa.input_stream(file).read() for file in bucket.glob("zstd/*/*.json.zst")],
    }
    for kind, found in texts.items():
        expect_ids(f"Python reads {kind}", [json.loads(it)["id"] for it in b"".join(found).splitlines()])

    theirs = pa.Table.from_pylist(CLICKS)
    pq.write_to_dataset(theirs, Path("pyarrow").resolve(), partition_cols=["id"])
    duckdb.from_arrow(theirs).write_parquet("duckdb.parquet", row_group_size=100)
    for name in ["pyarrow", "duckdb.parquet"]:
        expect_ids(f"Gear reads {name}", finish(*start("read", "parquet", Path(name).resolve())))


def pages() -> None:
    """Files of many pages in each codec. Filters use their statistics."""
    count, low, high = 60_000, 41_000, 41_010
    for codec in ["snappy", "gzip", "zstd"]:
        folder = Path(f"archive-{codec}").resolve()
        finish(*start("archive", codec, folder, f"--count={count}", "--parallelism=1", "--epoch-interval=50ms"))
        [file] = folder.glob("*.parquet")
        group = pq.read_metadata(file).row_group(0)
        ids, _, page, _ = (group.column(it) for it in range(4))
        assert ids.compression.lower() == codec and ids.has_column_index and ids.has_offset_index
        assert (ids.statistics.min, ids.statistics.max) == (0, count - 1)
        assert (page.statistics.min, page.statistics.max, page.statistics.null_count) == ("/0", "/9998", count // 2)
        rows = [(id, None if id % 2 else f"/{id}", [7] * (id % 3)) for id in range(count)]
        columns, some = ["id", "page", "sizes"], [("id", ">=", low), ("id", "<", high)]
        query = f"SELECT id, page, sizes FROM '{file}'"
        lazy = pl.scan_parquet(file).select(columns)
        readers = {
            "pyarrow": [
                [tuple(it.values()) for it in pq.read_table(file, columns=columns, filters=filters).to_pylist()]
                for filters in [None, some]
            ],
            "polars": [it.collect().rows() for it in [lazy, lazy.filter(pl.col("id").is_between(low, high - 1))]],
            "DuckDB": [duckdb.sql(it).fetchall() for it in [query, f"{query} WHERE id >= {low} AND id < {high}"]],
        }
        for reader, found in readers.items():
            assert list(map(sorted, found)) == [rows, rows[low:high]], reader
            print(f"right: {reader} reads pages in {codec}", flush=True)


def warehouse() -> None:
    """Decimals, dates and UUIDs, in folders by two of the fields."""
    folder = Path("sales").resolve()
    finish(*start("sell", "parquet", folder))
    table = duckdb.sql(f"FROM '{folder}/**/*.parquet'")
    readers = {
        "pandas": pd.read_parquet(folder).to_dict("records"),
        "pyarrow": pq.read_table(folder).to_pylist(),
        "polars": pl.read_parquet(folder).to_dicts(),
        "DuckDB": [dict(zip(table.columns, row, strict=True)) for row in table.fetchall()],
    }
    for reader, rows in readers.items():
        for row in rows:
            id, token = row["id"], row.pop("token")
            day, shop = BEGIN.date() + timedelta(days=id % 3), ["Köln 1", "a/b"][id % 2]
            assert row == {"id": id, "shop": shop, "till": id % 3, "price": Decimal(f"{id}.05"), "day": day}, row
            assert (token if isinstance(token, UUID) else UUID(bytes=token)).int == id << 96 | id
        expect_ids(f"{reader} reads typed columns and folders", [row["id"] for row in rows])


def messages() -> None:
    """Keys in Avro, tombstones and headers pass through a job whose tasks all register."""
    for topic in ["table", "table-copy"]:
        subprocess.run([SERVICES / "topic", topic, "1"], env=os.environ | instance(), check=True)
    client, producer = SchemaRegistryClient({"url": REGISTRY}), Producer({"bootstrap.servers": BROKERS})
    keys = AvroSerializer(client, '"long"')
    values = AvroSerializer(client, client.get_latest_version("ours-value").schema.schema_str)
    key, value = (SerializationContext("table", it) for it in [MessageField.KEY, MessageField.VALUE])
    sent = [(id, click if id % 5 else None, [("n", b"%d" % id)]) for id, click in enumerate(CLICKS)]
    for id, click, headers in sent:
        producer.produce("table", values(click, value), keys(id, key), headers=headers)
    producer.flush()
    finish(*start("mirror", REGISTRY, "table", "--parallelism=8"))
    consumer, decode = Consumer({"bootstrap.servers": BROKERS, "group.id": "test"}), AvroDeserializer(client)
    consumer.assign([TopicPartition("table-copy", 0, 0)])
    got = [(decode(it.key(), key), decode(it.value(), value), it.headers()) for it in consumer.consume(COUNT, 30)]
    consumer.close()
    assert got == sent, got[:3]
    print("right: Confluent's client reads whole messages", flush=True)


def registry() -> None:
    """Avro in both directions. Their schema changes halfway, and the registry pauses."""
    for topic in ["ours", "theirs"]:
        subprocess.run([SERVICES / "topic", topic, "1"], env=os.environ | instance(), check=True)
    client = SchemaRegistryClient({"url": REGISTRY})
    finish(*start("produce", REGISTRY, "ours"))
    consumer = Consumer({"bootstrap.servers": BROKERS, "group.id": "test"})
    consumer.assign([TopicPartition("ours", 0, 0)])
    decode, context = AvroDeserializer(client), SerializationContext("ours", MessageField.VALUE)
    values = [decode(message.value(), context) for message in consumer.consume(COUNT, 30)]
    consumer.close()
    expect_clicks("Confluent's client reads Avro", values)

    fields = [
        {"name": "sizes", "type": {"type": "array", "items": "int"}},
        {"name": "page", "type": ["string", "null"]},
        {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
        {"name": "id", "type": "long"},
    ]
    versions = [fields, [{"name": "new", "type": "string", "default": "x"}, *fields]]
    schemas = [json.dumps({"type": "record", "name": "C", "fields": it}) for it in versions]
    encoders = [AvroSerializer(client, schema) for schema in schemas]
    producer = Producer({"bootstrap.servers": BROKERS})
    context = SerializationContext("theirs", MessageField.VALUE)
    for id, click in enumerate(CLICKS):
        producer.produce("theirs", encoders[2 * id // COUNT](click, context))
    producer.flush()
    expect_ids("Gear reads two versions", finish(*start("consume", REGISTRY, "theirs")))

    # Its schemas are in memory, so it is paused instead of killed.
    pid = (SERVERS / "registry/pid").read_text().strip()
    subprocess.run(["kill", "-STOP", pid], check=True)
    job, folder = start("consume", REGISTRY, "theirs")
    time.sleep(12)
    assert job.poll() is None, "the job has not waited for the registry"
    subprocess.run(["kill", "-CONT", pid], check=True)
    expect_ids("Gear waits for the registry", finish(job, folder))


def instance() -> dict[str, str]:
    """The variable with which the scripts find the servers."""
    return {"GEAR_SERVICES_DIR": str(SERVERS)}


files()
pages()
warehouse()
registry()
messages()
