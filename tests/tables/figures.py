"""Measures the connectors of PostgreSQL and Iceberg, each beside its reference.

python3 tests/tables/figures.py target/release/table_figures [ROWS [kept|upserts|partitions|watch]]

With `kept`, it measures tables whose rows the source keeps, and with `upserts` a copy in Iceberg. `partitions`
compares such copies with and without partitions, and `watch` measures what idle tables cost the database.

python3 tests/tables/figures.py target/release/gear-mirror ROWS mirror
"""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
SERVICES = HERE.parent / "services"
CACHE = Path(os.environ.get("GEAR_SERVICES_CACHE", HERE.parent.parent / "target/services"))
JOB = Path(sys.argv[1]).resolve()
ROWS = int(sys.argv[2]) if len(sys.argv) > 2 else 1_000_000
PART = sys.argv[3] if len(sys.argv) > 3 else ""
SECRET = "known-to-every-test"
TABLE = """DROP TABLE IF EXISTS orders; DROP PUBLICATION IF EXISTS figures;
    CREATE TABLE orders (id bigint PRIMARY KEY, customer bigint, cents bigint, at timestamptz, note text);
    ALTER TABLE orders REPLICA IDENTITY FULL; CREATE PUBLICATION figures FOR TABLE orders; CHECKPOINT;"""
UPSERT = """BEGIN; CREATE TEMP TABLE rows (LIKE orders, n bigint GENERATED ALWAYS AS IDENTITY (CACHE 10000));
    \\copy rows (id, customer, cents, at, note) FROM rows
    INSERT INTO orders SELECT DISTINCT ON (id) id, customer, cents, at, note FROM rows ORDER BY id, n DESC
      ON CONFLICT (id) DO UPDATE SET (customer, cents, at, note)
        = ROW(excluded.customer, excluded.cents, excluded.at, excluded.note); COMMIT;"""

# Seconds on the clock, and of the process's processors.
Took = tuple[float, float]


def timed(*command: object) -> Took:
    """Runs a program to its end."""
    began, before = time.monotonic(), os.times()
    done = subprocess.run([str(it) for it in command], capture_output=True, text=True, timeout=900)
    assert done.returncode == 0, done.stderr
    return time.monotonic() - began, sum(os.times()[2:4]) - sum(before[2:4])


def report(work: str, gear: float, name: str, other: float, rows: int = ROWS) -> None:
    """Prints the rows a second of both, and their ratio."""
    print(f"| {work} | {rows / gear:,.0f} | {name} | {rows / other:,.0f} | {other / gear:.2f} |", flush=True)


def sql(statements: str) -> Took:
    """Runs statements with `psql`."""
    Path("script").write_text(statements)
    return timed("psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-f", "script", f"{url}?sslmode=disable")


def gear(action: str, place: str | None = None, rows: int = ROWS) -> list[object]:
    """The command of a job that begins without state."""
    shutil.rmtree("gear-state", ignore_errors=True)
    return [JOB, action, place or url, rows, "--parallelism=1"]


def copy_to() -> float:
    """The seconds in which `psql` reads the table."""
    sql("VACUUM ANALYZE orders")
    return sql("\\copy (SELECT * FROM orders ORDER BY id) TO '/dev/null'")[0]


def receive() -> float:
    """The seconds in which `pg_recvlogical` reads the slot `other` up to now."""
    sql("\\copy (SELECT pg_current_wal_lsn()) TO end")
    options = ["-o", "proto_version=1", "-o", "publication_names=figures", "-F0", "-f", "/dev/null"]
    end = Path("end").read_text().strip()
    return timed("pg_recvlogical", "-d", f"{url}?sslmode=disable", "-S", "other", "--start", "-E", end, *options)[0]


def wait_until(condition: str) -> None:
    """Waits for a condition in SQL."""
    sql(f"DO $$ BEGIN WHILE NOT ({condition}) LOOP PERFORM pg_sleep(0.1); END LOOP; END $$")


def after_snapshot(command: list[object]) -> subprocess.Popen[bytes]:
    """Starts a job with a new slot, and returns when it streams."""
    drop_slots()
    with open("out", "w") as out, open("err", "w") as err:
        job = subprocess.Popen([str(it) for it in command], stdout=out, stderr=err)
    wait_until("EXISTS (SELECT FROM pg_replication_slots WHERE temporary)")
    wait_until("EXISTS (SELECT FROM pg_replication_slots WHERE active AND NOT temporary)")
    return job


def update(rows: int) -> None:
    """Makes a backlog of updates that are spread evenly over a table, also for the slot `other`."""
    sql(f"""SELECT pg_create_logical_replication_slot('other', 'pgoutput');
        SELECT format('UPDATE orders SET cents = cents + 1 WHERE id = ANY (%L)', array_agg(i * 7919 % {rows}))
          FROM generate_series(0::bigint, {ROWS - 1}) i GROUP BY i / 1000 \\gexec
        VACUUM ANALYZE orders; CHECKPOINT""")


def measure_kept() -> None:
    """Updates spread evenly over a table of three times as many rows, of 100 bytes each."""
    rows = 3 * ROWS
    sql(f"{TABLE} ALTER TABLE orders REPLICA IDENTITY DEFAULT")
    sql("CREATE TABLE ticks (LIKE orders INCLUDING ALL); ALTER PUBLICATION figures ADD TABLE ticks")
    timed(*gear("append", rows=rows))
    for name, memory in [("in memory", "--memory=4G"), ("ten times the memory", f"--memory={10 * rows}")]:
        other = copy_to()
        report(f"snapshot, {name}", timed(*gear("read", rows=rows), memory)[0], "`COPY TO`", other, rows)
        read = [*gear("read"), memory]
        job = after_snapshot([*gear("read", rows=0), memory])
        job.send_signal(signal.SIGINT)
        job.wait()
        update(rows)
        other = receive()
        report(f"updates, {name}", timed(*read)[0], "`pg_recvlogical`", other)

        job = after_snapshot([*gear("delay"), memory])
        sql("ALTER TABLE orders ALTER cents TYPE bigint USING cents + 1")
        while "reading `orders` again" not in Path("err").read_text():
            time.sleep(0.1)
        began = time.monotonic()
        while "was read again" not in Path("err").read_text():
            assert job.poll() is None, Path("err").read_text()
            sql("INSERT INTO ticks VALUES (txid_current(), 0, 0, now(), ''); SELECT pg_sleep(0.3)")
        took = time.monotonic() - began
        job.send_signal(signal.SIGINT)
        peak = os.wait4(job.pid, 0)[2].ru_maxrss >> 10
        delay = max(int(it) for it in Path("out").read_text().splitlines() if it.isdigit()) / 1e6
        print(f"second read, {name}: {took:.0f} s, longest delay {delay:.1f} s, {peak} MiB resident", flush=True)
        sql("TRUNCATE ticks")


def scan(table: str, what: str, rows: int) -> float:
    """The seconds in which pyiceberg reads all `rows` of a table, or pyarrow its `keys`."""
    seconds, count = subprocess.check_output([HERE / "iceberg", "time", table, what]).split()
    assert int(count) == rows, count
    return float(seconds)


def upsert(table: str, rows: int, *options: str) -> tuple[float, int]:
    """The seconds and the resident MiB of a process that writes rows to a table of Iceberg."""
    command, began = [*gear("rows", rows=rows), f"--table={table}", "--memory=512M", *options], time.monotonic()
    with open("err", "w") as err:
        _, status, usage = os.wait4(subprocess.Popen(map(str, command), stdout=err, stderr=err).pid, 0)
    assert status == 0 and "not compacted" not in Path("err").read_text(), Path("err").read_text()
    return time.monotonic() - began, usage.ru_maxrss >> 10


def measure_upserts() -> None:
    """A backlog of updates, commits to a large table, and scans after many commits."""
    rows = 20 * ROWS
    print("filling the large table: %.1f s, %d MiB" % upsert("a.large", rows), flush=True)
    other = scan("a.large", "keys", rows)
    for name, seeds in [("fresh", range(3)), ("with a tenth of its rows updated", range(3, 6))]:
        if seeds.start:
            print("updating a tenth: %.1f s, %d MiB" % upsert("a.large", rows // 10, f"--among={rows}", "--seed=9"))
        own, peak = sorted(upsert("a.large", 60_000, f"--among={rows}", f"--seed={it}") for it in seeds)[1]
        print(f"60,000 updates, {name}: {own:.2f} s, {peak} MiB; pyarrow {other:.2f} s; {own / other:.1f}", flush=True)

    for table in ["a.fresh", "a.aged"]:
        upsert(table, ROWS)
    for seed in range(11):
        # A staged row has 75 bytes, so these are 50 commits. One update shows what any delete costs the reader.
        rows, batch = ROWS // 10 if seed else 1, f"--batch-bytes={ROWS * 75 // 500}"
        upsert("a.aged", rows, f"--among={ROWS}", f"--seed={seed}", batch)
        if seed in [0, 7, 8, 9, 10]:
            own, other = scan("a.aged", "rows", ROWS), scan("a.fresh", "rows", ROWS)
            print(f"scan after commit {50 * seed + 1}: {own:.2f} s, fresh {other:.2f} s; {own / other:.1f}", flush=True)

    sql(TABLE)
    timed(*gear("append", rows=3 * ROWS))
    copy = gear("copy")
    job = after_snapshot(gear("copy", rows=0))
    job.send_signal(signal.SIGINT)
    job.wait()
    update(3 * ROWS)
    other, began = receive(), time.monotonic()
    job = subprocess.Popen(map(str, copy), stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    assert b"all read\n" in job.stdout
    job.send_signal(signal.SIGINT)
    job.wait()
    report("a backlog of updates", time.monotonic() - began, "`pg_recvlogical`", other)
    scan("a.copy", "rows", 3 * ROWS)


def measure_partitions() -> None:
    """Rounds of ten commits to a table of 30 days, in turn with the same table without partitions."""
    rows, tables = 3 * ROWS, {"a.days": ["--by-day"], "a.whole": []}
    daily, took = f"--daily={rows // 30}", dict.fromkeys(tables, 0.0)
    for table, options in tables.items():
        upsert(table, rows, daily, *options)
    for seed in range(3):
        for table, options in tables.items():
            updates = [f"--among={rows}", f"--seed={seed}", f"--batch-bytes={ROWS * 75 // 10}"]
            took[table] += upsert(table, ROWS, daily, *updates, *options)[0]
    report("updates of 30 days", took["a.days"], "without partitions", took["a.whole"], 3 * ROWS)
    scan("a.days", "rows", rows)


def server_seconds() -> float:
    """The processor time of the server's processes for the sessions of a job."""
    sql("\\copy (SELECT pid FROM pg_stat_activity WHERE application_name ~ '^gear') TO pids")
    stats = [Path(f"/proc/{pid}/stat").read_text().split() for pid in Path("pids").read_text().split()]
    assert stats, Path("err").read_text()
    return sum(int(it[13]) + int(it[14]) for it in stats) / os.sysconf("SC_CLK_TCK")


def report_idle() -> None:
    """Prints what the job that is running costs the server."""
    time.sleep(10)
    before = server_seconds()
    time.sleep(60)
    print(f"200 idle tables: {(server_seconds() - before) / 60:.1%} of a core", flush=True)


def measure_watch() -> None:
    """A job follows 200 tables that nobody changes."""
    add = "CREATE TABLE t{0} (LIKE orders INCLUDING ALL); ALTER PUBLICATION figures ADD TABLE t{0};"
    sql(TABLE + "".join(map(add.format, range(200))))
    job = after_snapshot(gear("watch", rows=200))
    report_idle()
    job.kill()


def mirror(name: str, says: str, count: int = 1, *options: str, idles: bool = False) -> tuple[float, int]:
    """Stops a mirror when it has said something this often. Returns its seconds and its resident MiB."""
    wait_until("NOT EXISTS (SELECT FROM pg_replication_slots WHERE active)")
    command = [JOB, f"--from={url}?sslmode=disable", "--password-file=password", "--publication=figures"]
    command += [f"--to={found['CATALOG_URL']}", f"--prefix={name}", f"--state={name}", *options]
    began = time.monotonic()
    with open("err", "w") as err:
        job = subprocess.Popen(map(str, command), stderr=err)
    while Path("err").read_text().count(says) < count:
        assert job.poll() is None, Path("err").read_text()
        time.sleep(0.02)
    took = time.monotonic() - began
    if idles:
        report_idle()
    began = time.monotonic()
    job.send_signal(signal.SIGINT)
    peak = os.wait4(job.pid, 0)[2].ru_maxrss >> 10
    return took + time.monotonic() - began, peak


def drop_slots() -> None:
    """Drops all slots as soon as they are free."""
    wait_until("NOT EXISTS (SELECT FROM pg_replication_slots WHERE active)")
    sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")


def measure_mirror() -> None:
    """A first copy, a backlog, text keys with little memory, and a lost slot."""
    rows, values = 3 * ROWS, "i % 1000, i * 7 % 100000, now() + i * interval '1 s', 'note ' || md5(i::text)"
    fill = f"INSERT INTO {{}} SELECT {{}}, {values} FROM generate_series(0, {{}} - 1) i;"
    sql(f"{TABLE} ALTER TABLE orders REPLICA IDENTITY DEFAULT; {fill.format('orders', 'i', rows)}")
    # The source warns of this value when it reads the last row, and a stop commits what it has read.
    last, is_read = "UPDATE orders SET at = 'infinity' WHERE id = (SELECT max(id) FROM orders)", "--as-text"
    sql(last)
    # This warms the servers up.
    mirror("warm", is_read)
    drop_slots()
    other = copy_to()
    report("first copy", mirror("copy", is_read)[0], "`COPY TO`", other, rows)
    scan("copy_public.orders", "rows", rows)
    sql("UPDATE orders SET at = now() WHERE at = 'infinity'")
    update(rows)
    sql(last)
    other = receive()
    report("a backlog of updates", mirror("copy", is_read)[0], "`pg_recvlogical`", other)
    scan("copy_public.orders", "rows", rows)

    each = []
    for count in [ROWS // 2, 5 * ROWS]:
        drop_slots()
        sql(f"{TABLE} ALTER TABLE orders ALTER id TYPE text; {fill.format('orders', 'md5(i::text)', count)}")
        sql(f"{last}; VACUUM ANALYZE orders; CHECKPOINT")
        took, peak = mirror(f"text{count}", is_read, 1, "--memory=256M")
        print(f"{count:,} rows with text keys and 256 MiB: {took:.1f} s, {peak} MiB resident", flush=True)
        each.append(took / count)
    print(f"time for each row at ten times the rows: {each[1] / each[0]:.2f}", flush=True)

    drop_slots()
    add = "CREATE TABLE {0} (LIKE orders INCLUDING ALL); ALTER PUBLICATION figures ADD TABLE {0};"
    names = [f"t{number}" for number in range(199)]
    sql(TABLE + "".join(add.format(it) + fill.format(it, "i", ROWS // 100) for it in names) + "VACUUM ANALYZE")
    first, _ = mirror("many", "copied", 200, "--commit-every=5s")
    drop_slots()
    sql("".join(f"DELETE FROM {it} WHERE id = 1; UPDATE {it} SET cents = -1 WHERE id = 2;" for it in names))
    again, _ = mirror("many", "is current again", 200, "--commit-every=5s", idles=True)
    print(f"200 tables: first copy {first:.1f} s, after a lost slot {again:.1f} s; {again / first:.2f}", flush=True)


def measure() -> None:
    """Runs each pair once."""
    for action, statements in [("append", "\\copy orders FROM rows"), ("upsert", UPSERT)]:
        sql(TABLE)
        own, _ = timed(*gear(action))
        sql(f"\\copy orders TO rows\n{TABLE}")
        report(action, own, "psql", sql(statements)[0])
    other = copy_to()
    report("snapshot", timed(*gear("read"))[0], "`COPY TO`", other)

    sql(f"SELECT pg_drop_replication_slot('gear'); {TABLE}")
    read = gear("read")
    # The job takes its snapshot of the empty table.
    subprocess.run(["timeout", "3", *map(str, read)], capture_output=True)
    slots = "unnest(ARRAY['other', 'debezium']) name"
    sql(f"SELECT pg_create_logical_replication_slot(name, 'pgoutput') FROM {slots}")
    sql("""CREATE TEMP TABLE rows (LIKE orders INCLUDING ALL);\n\\copy rows FROM rows
        SELECT format('INSERT INTO orders SELECT * FROM rows WHERE id BETWEEN %s AND %s', id, id + 999)
          FROM rows WHERE id % 1000 = 0 \\gexec""")
    other = receive()
    own, own_processor = timed(*read)
    report("changes", own, "`pg_recvlogical`", other)
    jars = CACHE / "debezium"
    timed("mvn", "-q", "-B", "-f", HERE / "debezium.xml", "dependency:copy-dependencies", f"-DoutputDirectory={jars}")
    timed("javac", "-cp", f"{jars}/*", "-d", ".", HERE / "Debezium.java")
    port = url.split(":")[2].split("/")[0]
    _, other = timed("java", "-cp", f"{jars}/*:.", "Debezium", port, ROWS)
    report("changes, for each second of processor time", own_processor, "Debezium", other)

    rows = 5 * ROWS
    for _ in range(2):
        # The first round warms the servers up.
        own, _ = timed(*gear("iceberg", found["CATALOG_URL"], rows))
        other, _ = timed(*gear("parquet", f"s3://gear/{time.time_ns()}", rows))
    report("Iceberg", own, "Parquet sink", other, rows)


with tempfile.TemporaryDirectory() as room:
    os.chmod(room, 0o711)
    os.chdir(room)
    Path("password").write_text(SECRET)
    os.environ["GEAR_SERVICES_JVM"] = "-Xmx1g -XX:TieredStopAtLevel=4"
    printed = subprocess.check_output([SERVICES / "up", "--tables", f"{room}/servers"], text=True)
    found = dict(line.split("=", 1) for line in printed.splitlines())
    url = found["POSTGRES_URL"]
    os.environ |= {"PGPASSWORD": SECRET, "AWS_ACCESS_KEY_ID": "gear", "AWS_SECRET_ACCESS_KEY": SECRET}
    os.environ |= {"AWS_ENDPOINT_URL": found["S3_ENDPOINT"], "AWS_ALLOW_HTTP": "true", "AWS_REGION": "us-east-1"}
    os.environ["CATALOG_URL"] = found["CATALOG_URL"]
    try:
        parts = [measure_kept, measure_upserts, measure_partitions, measure_watch, measure_mirror]
        ({"": measure} | {it.__name__.removeprefix("measure_"): it for it in parts})[PART]()
    finally:
        subprocess.run([SERVICES / "down", "--now", f"{room}/servers"], check=True)
