"""Disks whose power can be cut, and Gear's programs on them. `run` gives each case namespaces of its own."""

import fcntl
import json
import os
import struct
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

ROOM = Path(os.environ["ROOM"])
PROGRAMS = Path(os.environ["PROGRAMS"])
FILE_SYSTEMS = {"ext4": "loop,data=ordered", "ext4-writeback": "loop,data=writeback", "xfs": "loop"}
# The request FS_IOC_SHUTDOWN of Linux, and its flag to write neither data nor the journal any more.
SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2
# Only ends a hang.
PATIENCE_SECONDS = 60


class Wrong(Exception):
    """Gear has not done what it promises."""


def expect(holds: object, otherwise: str) -> None:
    if not holds:
        raise Wrong(otherwise)


def wait_for(holds: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not holds():
        expect(time.monotonic() < deadline, f"waited in vain for {what}")
        time.sleep(0.02)


def system(*command: str | Path) -> None:
    subprocess.run(command, check=True)


def files_in(folder: Path) -> list[Path]:
    return sorted(path for path in folder.rglob("*") if path.is_file())


class Disk:
    """A file system in an image file."""

    def __init__(self, kind: str) -> None:
        self.kind, self.path, self.image = kind, ROOM / kind, ROOM / f"{kind}.image"
        self.path.mkdir()
        with self.image.open("xb") as image:
            image.truncate(1 << 30)
        system("mkfs." + kind.split("-")[0], "-q", self.image)
        self.mount()

    def mount(self) -> None:
        system("mount", "-o", FILE_SYSTEMS[self.kind], self.image, self.path)

    def unmount(self) -> None:
        # Processes that were killed close their files a moment later.
        wait_for(lambda: subprocess.run(["umount", self.path], capture_output=True).returncode == 0, "umount")

    def sync(self) -> None:
        system("sync", "--file-system", self.path)

    def cut_power(self, *programs: "Program") -> None:
        """Loses what was not synced, kills the programs, and mounts the disk again."""
        folder = os.open(self.path, os.O_RDONLY)
        try:
            # The request would stop any file system, so this makes sure that it is the image's.
            device = os.fstat(folder).st_dev
            backing = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/loop/backing_file")
            assert backing.read_text().strip() == str(self.image), f"{self.path} is not mounted"
            fcntl.ioctl(folder, SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        finally:
            os.close(folder)
        for program in programs:
            program.kill()
        self.unmount()
        self.mount()


def disks() -> Iterator[Disk]:
    """Each kind of file system, one after the other."""
    for kind in FILE_SYSTEMS:
        print(kind, flush=True)
        disk = Disk(kind)
        yield disk
        disk.unmount()
        disk.image.unlink()


class Program:
    """One of Gear's programs, with the processes that it starts."""

    def __init__(self, name: str, *arguments: str | Path) -> None:
        self.log = ROOM / f"{name}-{time.monotonic_ns()}.log"
        command = [*os.environ["PREFIX"].split(), PROGRAMS / name, *arguments]
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def said(self) -> str:
        return self.log.read_text(errors="replace")

    def has_ended(self) -> bool:
        return self.process.poll() is not None

    def status(self) -> int:
        wait_for(self.has_ended, f"the end of {self.log.name}")
        return self.process.returncode

    def output(self) -> str:
        expect(self.status() == 0, self.said())
        return self.said()

    def run_until(self, holds: Callable[[], object], what: str) -> None:
        wait_for(lambda: self.has_ended() or holds(), what)
        expect(not self.has_ended(), f"it has ended before {what}: {self.said()}")

    def stop(self) -> None:
        self.process.terminate()
        expect(self.status() in (0, 130), self.said())

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


class Node(Program):
    """A cluster of one node."""

    def __init__(self, data: Path) -> None:
        super().__init__("node_program", "start", "--data", data, "--cgroups", "off", "--slots", "4", "--memory", "4G")

    def kill(self) -> None:
        # The case is the first process of its namespace, so this reaches the node and its apps, and nothing else.
        assert os.getpid() == 1
        try:
            os.kill(-1, 9)
        except ProcessLookupError:
            pass
        self.process.wait()

    def state_of(self, app: str) -> str | None:
        """None while the node cannot tell."""
        command = Program("node_program", "app", app, "--json")
        return json.loads(command.said())["summary"]["state"] if command.status() == 0 else None

    def wait_until_ready(self) -> None:
        self.run_until(lambda: Program("node_program", "apps").status() == 0, "the node is ready")


def gear(*arguments: str | Path) -> str:
    """The output of a command of `gear-node`, which has to succeed."""
    return Program("node_program", *arguments).output()
