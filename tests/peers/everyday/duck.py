"""The everyday jobs for DuckDB: `duck.py JOB SHAPE INPUT OUTPUT`.

Prints `took SECONDS PROCESSOR_SECONDS` for the query, without the start of Python.
"""

import sys
import time
from pathlib import Path

import duckdb

# As in the other engines, each thread writes a file of its own, in any order.
SETTINGS = {"threads": 2, "preserve_insertion_order": False, "autoinstall_known_extensions": False}

VIEW = {"at": "timestamp", "user": "ubigint", "page": "text", "bytes": "ubigint"}
SHARED = VIEW | {"at": "text", "status": "usmallint", "seconds": "double"}
WHOLE = {
    "flat": SHARED | dict.fromkeys(["session", "referrer", "agent", "country"], "text"),
    "nested": SHARED
    | {
        "client": "struct(agent text, place struct(country text, city text))",
        "title": "text",
        "tags": "text[]",
        "comment": "text",
    },
}
# With all columns given, DuckDB need not look at each file first to guess them.
CSV_COLUMNS = {
    "flat": "at user session page referrer agent country status bytes seconds",
    "nested": "at user agent country city page title tags comment status bytes seconds",
}
CSV_OPTIONS = """auto_detect = false, header = true, delim = ',', quote = '"', escape = '"'"""


def query(job: str, shape: str) -> str:
    """The statement of a job, with the parameters `$files` and `$output`."""
    if job == "lake":
        # This only decodes the answer of another engine.
        return "copy (from read_parquet($files)) to $output (format json, per_thread_output)"
    if job == "filter":
        views = f"read_ndjson($files, columns = {WHOLE[shape]})"
        return f"copy (from {views} where status < 400) to $output (format json, per_thread_output)"
    columns = {name: VIEW.get(name, "text") for name in CSV_COLUMNS[shape].split()}
    views = {
        "json": f"read_ndjson($files, columns = {VIEW})",
        "csv": f"read_csv($files, columns = {columns}, {CSV_OPTIONS})",
        "parquet": "read_parquet($files)",
    }[job]
    return f"""
        copy (
            select epoch(date_trunc('minute', "at"))::bigint, page, count(*), sum(bytes)
            from {views} group by all
        ) to $output (format csv, header false, quote '', per_thread_output)"""


def convert(shape: str, folder: Path, output: Path) -> None:
    """Writes each file of JSON as Parquet, with its rows in their order."""
    output.mkdir(exist_ok=True)
    columns = WHOLE[shape] | VIEW
    database = duckdb.connect(config=SETTINGS | {"preserve_insertion_order": True})
    for path in folder.iterdir():
        database.execute(
            f"copy (from read_ndjson($file, columns = {columns})) to $output (format parquet)",
            {"file": str(path), "output": str(output / f"{path.stem}.parquet")},
        )


def main() -> None:
    job, shape, folder, output = sys.argv[1:]
    if job == "convert":
        convert(shape, Path(folder), Path(output))
        return
    database = duckdb.connect(config=SETTINGS)
    began, worked = time.perf_counter(), time.process_time()
    database.execute(query(job, shape), {"files": f"{folder}/*", "output": output})
    print(f"took {time.perf_counter() - began:.3f} {time.process_time() - worked:.3f}")


if __name__ == "__main__":
    main()
