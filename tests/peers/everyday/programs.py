"""Builds or installs each program when it is first needed, and returns how to start it."""

import os
import shutil
import sys
from functools import cache
from pathlib import Path

from processes import CACHE, PEERS, output_of

DUCKDB_VERSION = "2.0.1"
HERE = PEERS / "everyday"


def built(package: Path, name: str, *options: str) -> Path:
    """Builds the package in a folder with `--release`, and returns its program of this name."""
    target = Path(os.environ.get("CARGO_TARGET_DIR", CACHE / "target")).resolve()
    manifest = package / "Cargo.toml"
    output_of(
        ["cargo", "build", "--quiet", "--release", "--manifest-path", manifest, *options],
        # An empty value also overrides the flags in Cargo's configuration.
        {"CARGO_TARGET_DIR": str(target), "CARGO_ENCODED_RUSTFLAGS": ""},
    )
    return target / "release" / name


@cache
def plain() -> Path:
    """The plain program, which also makes the input and checks the answers."""
    return built(HERE / "plain", "everyday-plain", "--locked")


def profile() -> str:
    """The profiles that `gear-node new` writes."""
    manifest = (PEERS / "../../node/new/src/template/Cargo.toml.in").read_text()
    return manifest[manifest.index("[profile.release]") :]


@cache
def gear(name: str, has_servers: bool = False) -> Path:
    """A job with the profile that `gear-node new` writes, and the libraries that Gear is tested with."""
    shutil.copy(PEERS / "../../Cargo.lock", HERE / "job")
    config = CACHE / "profile.toml"
    CACHE.mkdir(parents=True, exist_ok=True)
    config.write_text(profile())
    features = "servers" if has_servers else ""
    program = built(HERE / "job", name, "--bin", name, "--config", str(config), "--features", features)
    # The build with the other features has the same name.
    return Path(shutil.copy(program, CACHE / f"{name}{features}"))


@cache
def duckdb() -> list[str | Path]:
    """The script for DuckDB, in a virtual environment of its own."""
    folder = CACHE / f"duckdb-{DUCKDB_VERSION}"
    python = folder / "bin/python"
    if not (folder / "ready").exists():
        output_of([sys.executable, "-m", "venv", "--clear", folder])
        output_of([python, "-m", "pip", "install", "--quiet", f"duckdb=={DUCKDB_VERSION}"])
        (folder / "ready").touch()
    return [python, HERE / "duck.py"]


@cache
def java() -> list[str]:
    """The JVM with Flink, Kafka's clients, and the classes of `flink/everyday`."""
    return output_of([PEERS / "flink/everyday/build"]).splitlines()
