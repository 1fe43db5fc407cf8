"""Reads and writes tables of Iceberg with pyiceberg.

read TABLE [FILTER]    prints a line of JSON for each row
files TABLE FILTER     prints how many files a reader would open
manifests TABLE        prints how many manifests it has, and how many commits have added their files
create TABLE FOLDER    creates a table of clicks in two partitions, with one row; or one of sales
append TABLE           adds such a row
meddle TABLE           adds a row with only a time, and expires all older snapshots
drop TABLE COLUMN      drops a column
delete TABLE [FILTER]  deletes rows
undo TABLE             rolls the table back to before its last change of rows
analyze TABLE          gives the present snapshot a file of statistics
refs TABLE             prints its branches and tags
remove TABLE           drops the table
time TABLE rows|keys   prints the seconds of a scan, or of pyarrow's scan of the column `id`, and the rows
"""

import contextlib
import json
import os
import sys
import timeit
from datetime import datetime, timezone

import pyarrow as pa
import pyarrow.parquet as pq
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.exceptions import CommitFailedException
from pyiceberg.table import Table
from pyiceberg.table.snapshots import Operation, ancestors_of
from pyiceberg.table.statistics import StatisticsFile
from pyiceberg.transforms import HourTransform

# Another order and more columns than the sink's type has.
CLICKS = pa.schema(
    [
        ("at", pa.timestamp("us")),
        pa.field("n", pa.int64(), nullable=False),
        ("more", pa.string()),
        ("shop", pa.string()),
        ("tags", pa.map_(pa.string(), pa.float64())),
        ("sizes", pa.list_(pa.int64())),
    ]
)
SALES = pa.schema(
    [
        ("n", pa.int64()),
        ("day", pa.date32()),
        ("id", pa.uuid()),
        ("small", pa.decimal128(4, 2)),
        ("middle", pa.decimal128(18, 3)),
        ("large", pa.list_(pa.decimal128(38, 10))),
    ]
)
MERGE = {"commit.manifest.min-count-to-merge": "3", "write.avro.compression-codec": "snappy"}
MOVE = Operation.REPLACE


def text(value: object) -> str:
    """What JSON has no type for. A time without a zone is one in UTC."""
    if isinstance(value, datetime):
        return value.replace(tzinfo=value.tzinfo or timezone.utc).isoformat()
    return str(value)


def append(table: Table) -> None:
    """Adds a row with a negative number."""
    table.append(pa.Table.from_pylist([{"at": datetime(2026, 1, 1), "n": -1}], CLICKS))


def main(action: str, name: str, argument: str = "true") -> None:
    """Carries out one command."""
    settings = {
        "s3.endpoint": os.environ.get("AWS_ENDPOINT_URL") or os.environ["S3_ENDPOINT"],
        "s3.region": "us-east-1",
        "s3.resolve-region": "false",
        "s3.access-key-id": "gear",
        "s3.secret-access-key": "known-to-every-test",
    }
    catalog = RestCatalog("test", uri=os.environ["CATALOG_URL"], **settings)
    if action == "create":
        catalog.create_namespace(name.rpartition(".")[0])
        is_sales = name.endswith("sales")
        table = catalog.create_table(name, SALES if is_sales else CLICKS, f"file://{argument}", properties=MERGE)
        if is_sales:
            table.update_spec().add_identity("day").commit()
            return
        table.update_spec().add_field("at", HourTransform()).add_identity("shop").commit()
    table = catalog.load_table(name)
    if action == "read":
        for row in table.scan(argument).to_arrow().to_pylist(maps_as_pydicts="strict"):
            print(json.dumps(row, default=text))
    elif action == "files":
        print(len(list(table.scan(argument).plan_files())))
    elif action == "manifests":
        manifests = table.current_snapshot().manifests(table.io)
        entries = [entry for manifest in manifests for entry in manifest.fetch_manifest_entry(table.io)]
        assert all(table.snapshot_by_id(it.snapshot_id).sequence_number == it.sequence_number for it in entries)
        print(len(manifests), len({it.sequence_number for it in entries}))
    elif action == "meddle":
        with contextlib.suppress(CommitFailedException):
            table.append(pa.Table.from_pylist([{"at": datetime.now(timezone.utc)}], table.schema().as_arrow()))
            table.maintenance.expire_snapshots().older_than(datetime.now(timezone.utc)).commit()
    elif action == "time":
        paths = [it.file.file_path.removeprefix("s3://") for it in table.scan().plan_files()]
        keys = lambda: pq.read_table(paths, columns=["id"], filesystem=table.io.fs_by_scheme("s3", "gear"))
        read = keys if argument == "keys" else lambda: table.scan().to_arrow()
        print(sorted(timeit.repeat(read, number=1, repeat=5))[2], len(read()))
    elif action == "delete":
        table.delete(argument)
    elif action == "undo":
        changes = (it for it in ancestors_of(table.current_snapshot(), table.metadata) if it.summary.operation != MOVE)
        table.manage_snapshots().rollback_to_snapshot(next(changes).parent_snapshot_id).commit()
    elif action == "analyze":
        sizes = {"file_size_in_bytes": 0, "file_footer_size_in_bytes": 0, "blob_metadata": []}
        file = StatisticsFile(snapshot_id=table.metadata.current_snapshot_id, statistics_path="unread", **sizes)
        table.update_statistics().set_statistics(file).commit()
    elif action == "refs":
        print(*map(json.dumps, table.refs()))
    elif action == "remove":
        catalog.drop_table(name)
    elif action == "drop":
        table.update_schema().delete_column(argument).commit()
    else:
        append(table)


main(*sys.argv[1:])
