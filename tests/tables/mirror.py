"""Checks `gear-mirror`. The password of PostgreSQL is in PGPASSWORD.

compare URL                        waits until the copies of the publication `lake` are equal, or fails
properties TABLE                   prints the properties of a table of Iceberg as JSON
schedules PROGRAM URL SEED COUNT   plays schedules of a random administrator on the server at this URL
"""

import json
import sys
from concurrent.futures import ProcessPoolExecutor
from functools import partial

from mirror_judge import Judge, connect, open_catalog
from mirror_schedule import WAIT_SECONDS, Schedule

# They mostly wait. Each needs two of the server's slots.
SCHEDULES_AT_ONCE = 4


def play(program: str, server: str, seed: int) -> bool:
    """True if the schedule has passed."""
    fault = Schedule(program, server, seed).play()
    print(fault or f"seed {seed}: equal", file=sys.stderr, flush=True)
    return not fault


def main(action: str, target: str, *arguments: str) -> str | None:
    """Carries out one command, and returns what has failed."""
    if action == "compare":
        judge = Judge(connect(target), open_catalog(), "lake", target.rpartition("/")[2])
        return "\n".join(judge.await_equal(WAIT_SECONDS)) or None
    if action == "properties":
        print(json.dumps(open_catalog().load_table(target).properties))
        return None
    server, first, count = arguments
    seeds = range(int(first), int(first) + int(count))
    with ProcessPoolExecutor(SCHEDULES_AT_ONCE) as pool:
        passed = pool.map(partial(play, target, server.rpartition("/")[0]), seeds)
        failed = [seed for seed, has_passed in zip(seeds, passed, strict=True) if not has_passed]
    return f"these seeds have failed: {failed}" if failed else None


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
