"""Runs an engine that never ends, and watches its progress, memory and files."""

import os
import subprocess
import tempfile
import threading
import time
from bisect import bisect
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType

from processes import Command, Failure

# Seconds between two rounds in which the files of the state leave the page cache.
DROP_PAUSE = 0.1
# Seconds between two reads that probe the disk, and their bytes.
PROBE_PAUSE, PROBE_BYTES = 0.005, 4_096
# An engine that takes this many seconds for one phase has failed.
PATIENCE = 3_600
# The longest pause of a task, and the most that each cause has added to any pause. `disk`
# is the longest read of one block by this script.
PAUSES = ["pause", "working", "queued", "asleep", "disk"]


@dataclass(frozen=True)
class Sample:
    """What an engine has done up to a moment."""

    time: float
    records: int
    results: int
    read_bytes: int
    written_bytes: int
    processor_seconds: float


def files(folder: Path) -> Iterator[str]:
    """The files below a folder."""
    for parent, _, names in os.walk(folder):
        yield from (f"{parent}/{name}" for name in names)


def size(folder: Path) -> int:
    """The bytes of all files below a folder. A file with several links counts once."""
    sizes = {}
    for file in files(folder):
        with suppress(FileNotFoundError):
            found = os.stat(file)
            sizes[found.st_ino] = found.st_size
    return sum(sizes.values())


def drop_from_page_cache(folder: Path) -> None:
    """The next read of each file below a folder goes to the disk, once the file is written."""
    for file in files(folder):
        with suppress(FileNotFoundError):
            opened = os.open(file, os.O_RDONLY)
            os.posix_fadvise(opened, 0, 0, os.POSIX_FADV_DONTNEED)
            os.close(opened)


class Engine:
    """A process in `folder`. It keeps its state below `state`, and is killed in the end."""

    def __init__(self, command: Command, folder: Path) -> None:
        self.log, self.state = folder / "log", folder / "state"
        self.counts = dict.fromkeys(["records", "results", *PAUSES], 0)
        # When the process has printed each count of records.
        self.progress = [(0.0, 0)]
        self.began = time.perf_counter()
        self.first_result: float | None = None
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                command, cwd=folder, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log
            )
        self.threads = [threading.Thread(target=self.follow)]
        self.threads[0].start()

    def __enter__(self) -> "Engine":
        return self

    def __exit__(self, *_: type | BaseException | TracebackType | None) -> None:
        self.process.kill()
        self.process.wait()
        for thread in self.threads:
            thread.join()

    def follow(self) -> None:
        """Notes the counts that the process prints, and logs its other lines."""
        assert self.process.stdout
        with self.log.open("ab", buffering=0) as log:
            for line in self.process.stdout:
                word, _, number = line.decode(errors="replace").partition(" ")
                if word not in self.counts:
                    log.write(line)
                    continue
                self.counts[word] = max(self.counts[word], int(number))
                if word == "records":
                    self.progress.append((time.perf_counter(), int(number)))
                if word == "results" and self.first_result is None:
                    self.first_result = time.perf_counter() - self.began

    def records_before(self, seconds: float) -> int:
        """How many records it had taken this long ago."""
        return self.progress[bisect(self.progress, (time.perf_counter() - seconds, 0), lo=1) - 1][1]

    def keep_cold(self) -> None:
        """Keeps the state out of the page cache from now on, and probes the disk."""

        def drop() -> None:
            while self.process.returncode is None:
                drop_from_page_cache(self.state)
                time.sleep(DROP_PAUSE)

        for work in (drop, self.probe_disk):
            self.threads.append(threading.Thread(target=work))
            self.threads[-1].start()

    def probe_disk(self) -> None:
        """Notes how long the disk lets a read wait that is not the engine's."""
        with tempfile.TemporaryFile(dir=self.state, buffering=0) as file:
            file.write(os.urandom(PROBE_BYTES))
            os.fsync(file)
            while self.process.returncode is None:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                began = time.perf_counter()
                os.pread(file.fileno(), PROBE_BYTES, 0)
                took = int(1_000 * (time.perf_counter() - began))
                self.counts["disk"] = max(self.counts["disk"], took)
                time.sleep(PROBE_PAUSE)

    def wait_until(self, is_so: Callable[[], bool]) -> None:
        """Waits for a condition, while the process runs."""
        end = time.perf_counter() + PATIENCE
        while not is_so():
            if self.process.poll() is not None:
                raise Failure(f"it has ended with status {self.process.returncode}: see {self.log}")
            if time.perf_counter() > end:
                raise Failure(f"it has taken more than {PATIENCE} s: see {self.log}")
            time.sleep(0.02)

    def wait(self, seconds: float, unless: Callable[[], bool] = lambda: False) -> None:
        """Lets the process run for a while."""
        end = time.perf_counter() + seconds
        self.wait_until(lambda: time.perf_counter() >= end or unless())

    def figure(self, file: str, name: str) -> int:
        """A number that the kernel has about the process."""
        lines = Path(f"/proc/{self.process.pid}/{file}").read_text().splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith(f"{name}:"))

    def sample(self) -> Sample:
        """What it has done so far."""
        times = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        return Sample(
            time.perf_counter(),
            self.counts["records"],
            self.counts["results"],
            self.figure("io", "read_bytes"),
            self.figure("io", "write_bytes"),
            (int(times[11]) + int(times[12])) / os.sysconf("SC_CLK_TCK"),
        )
