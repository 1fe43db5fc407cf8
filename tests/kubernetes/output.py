"""Looks at the output of the job `versions` of job_hostile: output.py FOLDER exact|lines|pause [SINCE]"""

import sys
import time
from pathlib import Path

FILES = list(Path(sys.argv[1]).glob("part-*"))
LINES = sorted(tuple(map(int, line.split())) for file in FILES for line in file.read_text().splitlines())

if sys.argv[2] == "lines":
    print(len(LINES))
elif sys.argv[2] == "exact":
    wrong = [line for number, line in enumerate(LINES) if line != (number, number // 10 + 1)]
    if wrong or not LINES:
        sys.exit(f"the output has {len(LINES)} lines, and is wrong from here on: {wrong[:3]}")
    print(f"all {len(LINES)} lines are exact")
else:
    # A file is renamed when it becomes visible.
    since = float(sys.argv[3])
    times = sorted([since, time.time(), *(at for file in FILES if (at := file.stat().st_ctime) > since)])
    print(round(1000 * max(later - earlier for earlier, later in zip(times, times[1:], strict=False))))
