"""Compares the tables of a publication with their copies: psycopg reads one side, pyiceberg the other."""

import os
import re
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass

import psycopg
from psycopg import sql
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.exceptions import NoSuchNamespaceError
from pyiceberg.table import Table

TYPES = {
    "boolean": "boolean",
    "smallint": "int",
    "integer": "int",
    "bigint": "long",
    "real": "float",
    "double precision": "double",
    "date": "date",
    "timestamp without time zone": "timestamp",
    "timestamp with time zone": "timestamptz",
    "uuid": "uuid",
    "bytea": "binary",
}
TABLES = """SELECT schemaname, tablename, c.oid, attnames FROM pg_publication_tables
    JOIN pg_namespace n ON nspname = schemaname JOIN pg_class c ON relnamespace = n.oid AND relname = tablename
    WHERE pubname = %s"""
# A key counts if its changes can be followed.
COLUMNS = """SELECT attname, format_type(coalesce(nullif(typbasetype, 0), atttypid), greatest(typtypmod, atttypmod)),
      EXISTS (SELECT FROM pg_index JOIN pg_class c ON c.oid = indrelid WHERE indrelid = attrelid AND indisprimary
        AND indimmediate AND relreplident <> 'n' AND attnum = ANY (indkey))
    FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
    WHERE attrelid = %s AND attname = ANY (%s) AND attgenerated = '' ORDER BY attnum"""


def open_catalog() -> RestCatalog:
    """The catalog of `tests/services`."""
    settings = {
        "s3.endpoint": os.environ.get("AWS_ENDPOINT_URL") or os.environ["S3_ENDPOINT"],
        "s3.region": "us-east-1",
        "s3.resolve-region": "false",
        "s3.access-key-id": "gear",
        "s3.secret-access-key": "known-to-every-test",
    }
    return RestCatalog("test", uri=os.environ["CATALOG_URL"], **settings)


def connect(url: str) -> psycopg.Connection:
    """A session whose texts are those that the manual promises."""
    return psycopg.connect(url, autocommit=True, options="-c TimeZone=UTC -c client_min_messages=error")


@dataclass
class Column:
    """What the manual says that a column becomes."""

    name: str
    kind: str
    is_key: bool
    expression: sql.Composable


def expected_column(name: str, type_name: str, is_key: bool) -> Column:
    """Maps one column."""
    is_list = type_name.endswith("[]")
    element = type_name.removesuffix("[]")
    digits = re.fullmatch(r"numeric\((\d+),(\d+)\)", element)
    kind = TYPES.get(re.sub(r"\(\d\)", "", element), "string")
    if digits and int(digits[2]) <= int(digits[1]) <= 38:
        kind = f"decimal({digits[1]}, {digits[2]})"
    if is_key and (is_list or kind in ("float", "double")):
        kind, is_list = "string", False
    form = "{0}"
    if kind == "string":
        form = "{0}::text[]" if is_list else "CASE WHEN num_nulls({0}) = 0 THEN format('%s', {0}) END"
    elif kind == "float":
        form = "{0}::float8[]" if is_list else "{0}::float8"
    return Column(name, f"list<{kind}>" if is_list else kind, is_key, sql.SQL(form).format(sql.Identifier(name)))


def plain(value: object) -> object:
    """A value that can be counted. `NaN` equals itself then, and a time has no class for its zone."""
    if isinstance(value, list):
        return tuple(map(plain, value))
    return value if value is None or isinstance(value, str | bytes) else str(value)


def escaped(name: str) -> str:
    """The name of a table or a namespace in Iceberg."""
    return re.sub(r"[^a-z0-9_]", lambda sign: f"_x{ord(sign[0]):x}", name.lower())


def quoted(name: str) -> str:
    """A part of a name in the mirror's messages and properties."""
    return name if re.fullmatch(r"[a-z0-9_]+", name) else '"' + name.replace('"', '""') + '"'


@dataclass
class Judge:
    """One mirror."""

    database: psycopg.Connection
    catalog: RestCatalog
    publication: str
    prefix: str

    def copy_of(self, schema: str, name: str) -> Table | None:
        """The table with the expected name, which may have a suffix."""
        namespace = escaped(f"{self.prefix}_{schema}")
        try:
            names = [it for it in self.catalog.list_tables(namespace) if it[-1].startswith(escaped(name))]
        except NoSuchNamespaceError:
            return None
        names = [it for it in names if re.fullmatch(r"(_[0-9a-f]{8})?", it[-1].removeprefix(escaped(name)))]
        tables = (self.catalog.load_table(it) for it in names)
        source = f"{quoted(schema)}.{quoted(name)}"
        return next((it for it in tables if it.properties.get("gear.mirror.table") == source), None)

    def difference(self, schema: str, name: str, oid: int, sent: list[str]) -> str | None:
        """The first way in which a copy differs."""
        copy = self.copy_of(schema, name)
        state = copy.properties.get("gear.mirror.state") if copy else "missing"
        if not copy or state != "current":
            return f"it is {state}"
        columns = [expected_column(*row) for row in self.database.execute(COLUMNS, [oid, sent])]
        fields, key = copy.schema().fields, copy.schema().identifier_field_ids
        found = [(it.name, str(it.field_type), it.required, it.field_id in key) for it in fields]
        wanted = [(it.name.lower(), it.kind, it.is_key, it.is_key) for it in columns]
        if found != wanted:
            return f"it has the columns {found}, not {wanted}"
        query = sql.SQL("SELECT {} FROM {}").format(
            sql.SQL(", ").join(it.expression for it in columns), sql.Identifier(schema, name)
        )
        rows = Counter(plain(list(row)) for row in self.database.execute(query))
        copied = Counter(plain(list(row.values())) for row in copy.scan().to_arrow().to_pylist())
        if rows != copied:
            lacking, extra = rows - copied, copied - rows
            examples = f"{list(lacking)[:2]} and {list(extra)[:2]}"
            return f"it lacks {lacking.total()} rows and has {extra.total()} others, such as {examples:.900}"
        return None

    def await_equal(self, seconds: float, goes_on: Callable[[], bool] = lambda: True) -> list[str]:
        """Waits until each table has been equal. Returns the differences if that does not happen."""
        end = time.monotonic() + seconds
        tables = self.database.execute(TABLES, [self.publication]).fetchall()
        while True:
            found = [(table, what) for table in tables if (what := self.difference(*table))]
            if not found or time.monotonic() > end or not goes_on():
                return [f"{table[0]}.{table[1]}: {what}" for table, what in found]
            tables = [table for table, _ in found]
            time.sleep(0.3)
