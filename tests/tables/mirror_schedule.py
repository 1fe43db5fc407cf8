"""A random administrator of a mirrored database. No action of it may need a person."""

import random
import subprocess
import tempfile
import time
from pathlib import Path

import psycopg
from mirror_judge import Judge, connect, open_catalog

# Each type has an expression that makes a value of the number `n`.
TYPES = {
    "int": "n",
    "bigint": "n * 3000000000",
    "real": "n / 10.0",
    "double precision": "n / 7.0",
    "numeric(12,2)": "n / 4.0 - 99",
    "numeric(22,2)": "n * 1e12",
    "numeric(14,4)": "n / 16.0",
    "numeric": "n / 3.0",
    "text": "n::text",
    "varchar(30)": "E'a\\t\\\\' || n",
    "boolean": "n % 2 = 0",
    "date": "date '1960-02-27' + n",
    "timestamp": "timestamp '2000-01-01' + n * interval '1.5 s'",
    "timestamptz": "to_timestamp(n / 8.0)",
    "uuid": "md5(n::text)::uuid",
    "bytea": "int4send(n)",
    "jsonb": "jsonb_build_object('n', n)",
    "int[]": "ARRAY[n, NULL]",
    "text[]": "ARRAY['{' || n, '', NULL]",
    "nest": "ROW(n, ARRAY[enum_first(NULL::mood)])::nest",
}
NAMES = ["a", "b", "c", "d", "Mixed Case"]
TABLES = ["one", "two", "three", '"Odd.Name"']
KEYS = ["id", "id", "id", "id, part", "part, id", None]
WAIT_SECONDS = 120


class Schedule:
    """One database with its mirror."""

    def __init__(self, program: str, server: str, seed: int) -> None:
        self.dice, self.name, self.server = random.Random(seed), f"mirror{seed}", server
        with connect(f"{server}/postgres") as first:
            first.execute(f"CREATE DATABASE {self.name}")
        self.database = connect(f"{server}/{self.name}")
        self.folder = tempfile.TemporaryDirectory()
        self.log = Path(self.folder.name, "log")
        self.log.touch()
        Path(self.folder.name, "password").write_text(self.database.info.password)
        self.judge = Judge(self.database, open_catalog(), "lake", self.name)
        self.command = [program, f"--from={server}/{self.name}", "--password-file=password", "--publication=lake"]
        self.command += [f"--to={self.judge.catalog.uri}", "--epoch-interval=100ms"]
        self.command += [f"--commit-every={self.dice.choice(['0', '700ms', '2s'])}"]
        self.is_by_schema = self.dice.random() < 0.3
        self.job: subprocess.Popen[bytes] | None = None
        self.last_id = 0

    def note(self, text: str) -> None:
        """Adds a line to the log of the mirror."""
        with self.log.open("a") as log:
            print(f"-- {text}", file=log)

    def run(self, statements: str) -> None:
        """Many statements do not fit the tables as they are by now, and the server refuses them."""
        try:
            self.database.execute(statements)
            self.note(" ".join(statements.split()))
        except (psycopg.DataError, psycopg.IntegrityError, psycopg.ProgrammingError, psycopg.OperationalError):
            self.database.execute("ROLLBACK")

    def start(self, *options: str) -> None:
        """Starts the mirror, unless it runs."""
        if not self.job:
            self.note(f"start {' '.join(options)}")
            with self.log.open("a") as log:
                self.job = subprocess.Popen([*self.command, *options], cwd=self.folder.name, stderr=log)

    def kill(self) -> None:
        """The mirror must have been running until now."""
        if self.job:
            job, self.job = self.job, None
            assert job.poll() is None, "the mirror has stopped"
            job.kill()
            job.wait()
            self.note("kill")

    def columns(self, table: str) -> dict[str, str]:
        """The expressions that fill the columns beside `id`, `part` and `large`."""
        query = """SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute
            WHERE attrelid = to_regclass(%s) AND attname = ANY (%s)"""
        rows = self.database.execute(query, [table, NAMES]).fetchall()
        long_names = {"integer": "int", "integer[]": "int[]", "character varying(30)": "varchar(30)"}
        long_names |= {"timestamp without time zone": "timestamp", "timestamp with time zone": "timestamptz"}
        return {f'"{name}"': TYPES[long_names.get(kind, kind)] for name, kind in rows}

    def insertion(self, table: str, count: int) -> str:
        """Adds rows, a few of which have a value that updates leave out (TOAST)."""
        columns, first = self.columns(table), self.last_id + 1
        self.last_id += count
        return f"""INSERT INTO {table} ({", ".join(["id", "part", "large", *columns])})
            SELECT {", ".join(["n", "n % 7", "CASE n % 50 WHEN 0 THEN repeat(n::text, 2500) END", *columns.values()])}
            FROM generate_series({first}, {self.last_id}) n"""

    def publishing(self, table: str) -> str:
        """The statement that a new table needs, if it needs one."""
        return "" if self.is_by_schema else f"ALTER PUBLICATION lake ADD TABLE {table}"

    def create(self, table: str) -> None:
        """Adds a table with rows. One in four is so large that a kill can hit its copy."""
        key, is_split = self.dice.choice(KEYS), self.dice.random() < 0.25
        columns = [f'"{name}" {self.dice.choice(list(TYPES))}' for name in self.dice.sample(NAMES, 2)]
        columns += [f"PRIMARY KEY ({key})"] if key else []
        statements = f"CREATE TABLE {table} (id int NOT NULL, part int NOT NULL, large text, {', '.join(columns)})"
        members = [table]
        if is_split:
            members += [f"p{self.dice.getrandbits(32)}" for _ in range(2)]
            statements += " PARTITION BY HASH (id)"
            for rest, member in enumerate(members[1:]):
                statements += f"; CREATE TABLE {member} PARTITION OF {table}"
                statements += f" FOR VALUES WITH (MODULUS 2, REMAINDER {rest})"
        if not key or self.dice.random() < 0.3:
            statements += "".join(f"; ALTER TABLE {member} REPLICA IDENTITY FULL" for member in members)
        self.run(f"{statements}; ALTER TABLE {table} ALTER large SET STORAGE EXTERNAL")
        self.run(self.insertion(table, self.dice.choice([0, 40, 300, 12_000 if key else 600])))
        self.run(self.publishing(table))

    def write(self, table: str) -> None:
        """Changes some rows."""
        some = f"id::int % 23 = {self.dice.randrange(23)}"
        number = f"(SELECT id::int + {self.dice.randrange(99)} n) v"
        sets = [f"{name} = (SELECT {value} FROM {number})" for name, value in self.columns(table).items()]
        match self.dice.randrange(7):
            case 0 | 1:
                self.run(self.insertion(table, self.dice.randrange(1, 60)))
            case 2 | 3 if sets:
                self.run(f"UPDATE {table} SET {self.dice.choice(sets)} WHERE {some}")
            case 4:
                self.run(f"DELETE FROM {table} WHERE {some}")
            case 5:
                self.run(f"UPDATE {table} SET id = -id::int WHERE {some}")
            case _:
                self.run(f"UPDATE {table} SET part = part + 1 WHERE id::int % 50 = 0")

    def migration(self, table: str) -> str:
        """Statements that change columns, keys or tables."""
        one, other = (f'"{name}"' for name in self.dice.sample(NAMES, 2))
        kind, key = self.dice.choice(list(TYPES)), self.dice.choice(KEYS)
        value = f"({TYPES[kind]})::{kind}"
        alter, new = f"ALTER TABLE {table}", f"t{self.dice.getrandbits(32)}"
        constant = self.database.execute(f"SELECT quote_literal({value}) FROM (SELECT 7 n) v").fetchone()[0]
        query = "SELECT quote_ident(conname) FROM pg_constraint WHERE conrelid = to_regclass(%s) AND contype = 'p'"
        rekey = [f"DROP CONSTRAINT {name}" for (name,) in self.database.execute(query, [table])]
        rekey += [f"ADD PRIMARY KEY ({key})" if key else "REPLICA IDENTITY FULL"]
        query = """SELECT inhrelid::regclass::text, pg_get_expr(relpartbound, oid) FROM pg_inherits
            JOIN pg_class ON oid = inhrelid WHERE inhparent = to_regclass(%s)"""
        partition, bound = self.database.execute(query, [table]).fetchone() or [table, "DEFAULT"]
        (label,) = self.database.execute("SELECT enum_first(NULL::mood)::text").fetchone()
        return self.dice.choice(
            [
                *[f"{alter} ADD {one} {kind}"] * 2,
                f"{alter} ADD {one} {kind} DEFAULT {constant}",
                f"{alter} DROP {one}",
                f"{alter} DROP {one}; {alter} ADD {one} {kind}",
                f"{alter} RENAME {one} TO {other}",
                f"{alter} RENAME {one} TO x; {alter} RENAME {other} TO {one}; {alter} RENAME x TO {other}",
                f"{alter} ALTER {one} DROP DEFAULT, ALTER {one} TYPE {kind} USING {constant}",
                *[f"{alter} ALTER {one} TYPE {it}" for it in ("bigint", "numeric(22,2)", "double precision", "text")],
                f"{alter} ALTER id TYPE {self.dice.choice(['int', 'bigint', 'text'])} USING id::int",
                f"{alter} {', '.join(rekey)}",
                f"TRUNCATE {table}; {self.insertion(table, 9)}",
                f"TRUNCATE {partition}",
                f"VACUUM FULL {table}",
                f"DROP TABLE {table}",
                f"{alter} RENAME TO {self.dice.choice(TABLES)}",
                f"""CREATE TABLE {new} (LIKE {table} INCLUDING ALL); ALTER TABLE {new} REPLICA IDENTITY FULL;
                    {self.publishing(new)}; INSERT INTO {new} SELECT * FROM {table} WHERE id::int % 5 > 0;
                    DROP TABLE {table}; ALTER TABLE {new} RENAME TO {table}""",
                f"""ALTER PUBLICATION lake DROP TABLE {table}; DELETE FROM {table} WHERE id::int % 9 = 0;
                    ALTER PUBLICATION lake ADD TABLE {table}""",
                f"""{alter} SET SCHEMA away; DELETE FROM away.{table} WHERE id::int % 7 = 0;
                    ALTER TABLE away.{table} SET SCHEMA public""",
                f"""{alter} DETACH PARTITION {partition}; ALTER TABLE {partition} SET SCHEMA away;
                    DELETE FROM away.{partition} WHERE id::int % 3 = 0; ALTER TABLE away.{partition} SET SCHEMA public;
                    {alter} ATTACH PARTITION {partition} {bound}""",
                *[f"ALTER TYPE mood RENAME VALUE '{label}' TO '{new}'"] * 2,
            ]
        )

    def drop_slots(self) -> None:
        """Waits until the server has noticed that the mirror is gone."""
        own = "FROM pg_replication_slots WHERE database = current_database()"
        while self.database.execute(f"SELECT count(*) {own}").fetchone()[0]:
            self.run(f"SELECT pg_drop_replication_slot(slot_name) {own} AND NOT active")
            time.sleep(0.05)

    def await_line(self, text: str, seconds: float) -> None:
        """Waits for a short time until the mirror next says this."""
        end, before = time.monotonic() + seconds, self.log.read_text().count(text)
        while time.monotonic() < end and self.log.read_text().count(text) == before:
            time.sleep(0.02)

    def act(self) -> None:
        """One action of any kind."""
        table, choice = self.dice.choice(TABLES), self.dice.randrange(40)
        if not self.database.execute("SELECT to_regclass(%s)", [table]).fetchone()[0]:
            self.create(table)
        elif choice < 12:
            self.write(table)
        elif choice < 28:
            self.write(table)
            self.run(self.migration(table))
            self.write(table)
        elif choice < 32:
            self.start()
            time.sleep(self.dice.random() * 2)
        elif choice < 37:
            self.start()
            self.await_line(self.dice.choice(["copying into", "again"]), 2)
            time.sleep(self.dice.random() * 0.5)
            self.kill()
        elif choice == 37:
            self.kill()
            self.drop_slots()
        elif choice == 38:
            own = "application_name = 'gear' AND datname = current_database()"
            self.run(f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE {own}")
        else:
            self.check()
            self.kill()
            self.command += [] if "--replace-rows" in self.command else ["--replace-rows"]
            self.start("--fresh")
            self.await_line("copied", 20)

    def check(self) -> None:
        """Each copy has to become equal."""
        self.start()
        differences = self.judge.await_equal(WAIT_SECONDS, lambda: self.job.poll() is None)
        assert not differences, "\n".join(differences)

    def play(self) -> str | None:
        """Returns the log and the fault, if there is one."""
        try:
            scope = "FOR TABLES IN SCHEMA public" if self.is_by_schema else "FOR TABLE anchor"
            self.run("CREATE SCHEMA away; CREATE TYPE mood AS ENUM ('ok'); CREATE TYPE nest AS (n int, moods mood[])")
            self.run("CREATE TABLE anchor (id int PRIMARY KEY); INSERT INTO anchor VALUES (1)")
            self.run(f"CREATE PUBLICATION lake {scope} WITH (publish_via_partition_root)")
            for table in TABLES[:2]:
                self.create(table)
            self.start()
            for _ in range(self.dice.randrange(20, 50)):
                self.act()
            self.check()
            self.kill()
        except AssertionError as error:
            return f"{self.log.read_text()}\n{self.name}: {error}"
        finally:
            if self.job:
                self.job.kill()
                self.job.wait()
            self.drop_slots()
            self.database.close()
            self.folder.cleanup()
        with connect(f"{self.server}/postgres") as first:
            first.execute(f"DROP DATABASE {self.name} WITH (FORCE)")
        return None
