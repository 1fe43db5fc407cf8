"""Lets `job_lake` write to Azurite while it is killed, and read what Microsoft's client writes.

`run` starts it with that program and the one of Azurite, in an empty folder.
"""

import base64
import io
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
from azure.storage.blob import ContainerClient

JOB, AZURITE = sys.argv[1:]
KEY = base64.b64encode(b"known-to-every-test").decode()
COUNT, RATE = 30_000, 2_000
with socket.create_server(("127.0.0.1", 0)) as free:
    PORT = free.getsockname()[1]
VARIABLES = os.environ | {
    "AZURITE_ACCOUNTS": f"gear:{KEY}",
    "AZURE_STORAGE_ACCOUNT_NAME": "gear",
    "AZURE_STORAGE_ACCOUNT_KEY": KEY,
    "AZURE_STORAGE_ENDPOINT": f"http://127.0.0.1:{PORT}/gear",
    "AZURE_ALLOW_HTTP": "true",
}
LAKE = ContainerClient(
    VARIABLES["AZURE_STORAGE_ENDPOINT"], "lake", {"account_name": "gear", "account_key": KEY}
)


def wait_until(what: str, is_true: Callable[[], object]) -> None:
    """Polls for up to a minute."""
    limit = time.monotonic() + 60
    while not is_true():
        assert time.monotonic() < limit, f"it has not happened that {what}"
        time.sleep(0.1)


def listens() -> bool:
    """True if Azurite takes connections."""
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", PORT)) == 0


def run(words: str, folder: str | None = None, key: str = KEY) -> tuple[int, str, list[str]]:
    """Returns the job's status, its messages, and the ids that it has listed."""
    place = Path(folder or tempfile.mkdtemp(dir="."))
    command, variables = [JOB, *words.split()], VARIABLES | {"AZURE_STORAGE_ACCOUNT_KEY": key}
    job = subprocess.run(command, cwd=place, env=variables, capture_output=True, text=True)
    ids = [id for file in place.glob("ids/part-*") for id in file.read_text().split()]
    return job.returncode, job.stderr, ids


def names() -> list[str]:
    """The files that the job has written."""
    return list(LAKE.list_blob_names(name_starts_with="ours/day="))


def check() -> None:
    """Each record must be there once, and a wrong setting must stop the job."""
    LAKE.create_container()
    write, state = f"write parquet az://lake/ours --count {COUNT}", tempfile.mkdtemp(dir=".")
    for tasks in 2, 3, 1:
        words = f"{write} --rate {RATE} --parallelism {tasks} --epoch-interval 100ms --quiet"
        before = len(names())
        with subprocess.Popen([JOB, *words.split()], cwd=state, env=VARIABLES) as job:
            try:
                wait_until("the job writes files", lambda n=before: len(names()) > n + 6)
            finally:
                job.kill()
    assert run(write, state)[0] == 0
    files = [pq.read_table(io.BytesIO(LAKE.download_blob(name).readall())) for name in names()]
    table = pa.concat_tables(files)
    assert sorted(table["id"].to_pylist()) == list(range(COUNT))
    print("right: pyarrow reads each record once from Azurite", flush=True)

    theirs = io.BytesIO()
    pq.write_table(table, theirs, row_group_size=1_000)
    LAKE.upload_blob("theirs/all of it.parquet", theirs.getvalue())
    for folder in "ours", "theirs":
        status, said, ids = run(f"read parquet az://lake/{folder}")
        assert status == 0 and sorted(ids) == sorted(map(str, range(COUNT))), said
    print("right: Gear reads from Azurite", flush=True)

    wrong = base64.b64encode(b"sesame").decode()
    for action in "write", "read":
        status, said, _ = run(f"{action} json az://lake/other", key=wrong)
        assert status != 0 and "look at the keys" in said and wrong not in said, said
        status, said, _ = run(f"{action} json az://lacking/other")
        assert status != 0 and "create the container" in said, said
    print("right: a wrong key or container stops the job", flush=True)


OPTIONS = "--blobHost 127.0.0.1 --inMemoryPersistence --disableTelemetry --skipApiVersionCheck"
with subprocess.Popen(
    [AZURITE, *OPTIONS.split(), "--silent", "--blobPort", str(PORT)], env=VARIABLES
) as server:
    try:
        wait_until("Azurite listens", listens)
        check()
    finally:
        server.kill()
