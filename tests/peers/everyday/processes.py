"""Runs programs, and measures them."""

import os
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

PEERS = Path(__file__).resolve().parent.parent
# Everything that is downloaded, built or generated. Git ignores this folder.
CACHE = Path(os.environ.get("PEER_CACHE", PEERS / ".cache")).resolve()
# An engine that takes this many seconds for a job is killed.
PATIENCE = 900

Command = Sequence[str | Path]


class Failure(Exception):
    """A program has failed, or its answer is wrong."""


@dataclass(frozen=True)
class Cost:
    """What one run of a job took. The memory is the highest resident set of its process."""

    seconds: float
    processor_seconds: float
    mebibytes: float


def output_of(command: Command, variables: dict[str, str] | None = None) -> str:
    """Runs a program with more environment variables, and returns what it prints."""
    environment = os.environ | (variables or {})
    try:
        done = subprocess.run(command, env=environment, stdout=subprocess.PIPE, text=True)
    except OSError as error:
        raise Failure(f"`{command[0]}` does not start: {error.strerror}") from error
    if done.returncode != 0:
        raise Failure(f"`{command[0]}` has ended with the status {done.returncode}: see above")
    return done.stdout


def measure(command: Command, folder: Path, variables: dict[str, str] | None = None) -> Cost:
    """Runs an engine in a folder, in which the file `log` gets what it prints.

    The times are those of the whole process, unless it prints `took SECONDS PROCESSOR_SECONDS`.
    """
    log, environment = folder / "log", os.environ | (variables or {})
    # A direct child would inherit the highest resident set of this script.
    if not (gnu_time := shutil.which("time")):
        raise Failure("GNU time is missing: install the package `time`")
    with log.open("wb") as out:
        began = time.perf_counter()
        process = subprocess.Popen(
            [gnu_time, "--format", "\npeak %M", *command],
            cwd=folder,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=out,
            stderr=out,
            start_new_session=True,
        )

    def kill() -> None:
        if process.returncode is None:
            os.killpg(process.pid, signal.SIGKILL)

    # The engine has a session of its own, so these signals do not reach it.
    for ending in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(ending) == signal.SIG_DFL:
            signal.signal(ending, signal.default_int_handler)
    watchdog = threading.Timer(PATIENCE, kill)
    watchdog.start()
    try:
        _, status, usage = os.wait4(process.pid, 0)
        seconds = time.perf_counter() - began
        process.returncode = os.waitstatus_to_exitcode(status)
    finally:
        watchdog.cancel()
        # After an interrupt, the engine would go on without this script.
        kill()
    if process.returncode != 0:
        raise Failure(f"it has ended with the status {process.returncode}: see {log}")
    processor_seconds, kibibytes = usage.ru_utime + usage.ru_stime, 0
    with log.open(errors="replace") as lines:
        for line in lines:
            if line.startswith("took "):
                seconds, processor_seconds = map(float, line.split()[1:])
            elif line.startswith("peak "):
                kibibytes = int(line.split()[1])
    return Cost(seconds, processor_seconds, kibibytes / 1024)
