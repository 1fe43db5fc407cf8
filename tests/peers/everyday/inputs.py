"""The input of the jobs, in files and in Kafka, and the check of their answers."""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import programs
from processes import CACHE, PEERS, Failure, output_of

SERVICES = PEERS.parent / "services"
SERVERS = CACHE / "run" / "everyday-servers"
BUCKET = "gear"
# The servers of the tests start quickly, but do not optimize their code.
BROKER_JVM = "-Xmx1g -XX:TieredStopAtLevel=4"
# This process has to stay small: Linux counts its peak memory for the engines that it starts.
PIECE_BYTES = 1 << 20


@dataclass(frozen=True)
class Views:
    """Page views in files, which are kept for later runs."""

    shape: str
    rows: int
    seed: int

    @property
    def folder(self) -> Path:
        return CACHE / "everyday" / f"{self.shape}-{self.rows}-{self.seed}"

    def generate(self) -> None:
        """Makes the files, unless this version of the plain program has made them."""
        plain = programs.plain()
        if self.folder.exists() and self.folder.stat().st_mtime > plain.stat().st_mtime:
            return
        new = self.folder.with_suffix(".new")
        for old in self.folder, new:
            shutil.rmtree(old, ignore_errors=True)
        output_of([plain, "generate", self.shape, new, str(self.rows), str(self.seed)])
        new.rename(self.folder)
        # Otherwise the disk would be busy during the first measurement.
        os.sync()

    def convert(self) -> None:
        """Lets DuckDB write each file of JSON as Parquet, unless it has done so."""
        if not self.files("parquet").exists():
            new = self.folder / "new"
            output_of([*programs.duckdb(), "convert", self.shape, self.files("json"), new])
            new.rename(self.files("parquet"))
            os.sync()

    def files(self, job: str) -> Path:
        """The folder that a job reads."""
        return self.folder / (job if job in ("csv", "parquet") else "json")

    def about(self, job: str) -> str:
        """The input of a job, in words."""
        size = sum(path.stat().st_size for path in self.files(job).iterdir())
        return f"{self.shape}, {self.rows:,} views, {size / 1e6:,.0f} MB"

    def load(self, job: str) -> None:
        """Reads a job's files, so that the next engine finds them in the page cache."""
        for path in self.files(job).iterdir():
            with path.open("rb", buffering=0) as file:
                while file.read(PIECE_BYTES):
                    pass

    def check(self, job: str, answer: Path) -> None:
        """Raises `Failure` unless the folder has the right answer of the job."""
        job = {"lake": "filter", "parquet": "json"}.get(job, job)
        right = (self.folder / ("filter" if job == "filter" else "counts")).read_text().strip()
        found = output_of([programs.plain(), "digest", self.shape, job, answer]).strip()
        if found != right:
            raise Failure(f"{answer} has {found}, but the right answer has {right}")


@dataclass(frozen=True)
class Servers:
    """A Kafka broker whose topic `views` has the input, and the variables for a server of S3."""

    brokers: str
    keys: dict[str, str]

    def create(self, *topics: str) -> None:
        self.ask("create", *topics)

    def read(self, topic: str, folder: Path) -> None:
        """Writes the committed records of a topic to a file in a new folder."""
        folder.mkdir()
        self.ask("read", topic, folder / "records")

    def read_lake(self, name: str, folder: Path) -> None:
        """Writes the rows in a folder of the bucket as JSON lines to a new folder."""
        objects = SERVERS / "s3/data" / BUCKET / name
        output_of([*programs.duckdb(), "lake", "flat", objects, folder])
        shutil.rmtree(objects)

    def ask(self, *arguments: str | Path) -> None:
        output_of([*programs.java(), "everyday.Topics", self.brokers, *arguments])


@contextmanager
def servers_with(views: Views, job: str) -> Iterator[Servers]:
    """Starts new servers and fills the topic. Afterwards stops them, and removes their data."""
    shutil.rmtree(SERVERS, ignore_errors=True)
    jvm = {"GEAR_SERVICES_JVM": os.environ.get("GEAR_SERVICES_JVM", BROKER_JVM)}
    printed = output_of([SERVICES / "up", SERVERS], jvm)
    try:
        # `up` starts these too, and they would take processor time.
        for server in ["datanode1", "datanode2", "namenode"] + ([] if job == "lake" else ["s3"]):
            output_of([SERVICES / "kill", server, SERVERS])
        addresses = dict(line.split("=", 1) for line in printed.splitlines())
        keys = {
            "AWS_ENDPOINT_URL": addresses["S3_ENDPOINT"],
            "AWS_ALLOW_HTTP": "true",
            "AWS_REGION": "us-east-1",
            "AWS_ACCESS_KEY_ID": "gear",
            "AWS_SECRET_ACCESS_KEY": "known-to-every-test",
        }
        servers = Servers(addresses["KAFKA_BROKERS"], keys)
        servers.create("views")
        servers.ask("fill", "views", views.files("kafka"))
        os.sync()
        yield servers
    finally:
        output_of([SERVICES / "down", "--now", SERVERS])
        shutil.rmtree(SERVERS)
