"""The cases of `run`, which describes them."""

import os
import random
import shutil
import sys
import time
import traceback
from collections import Counter
from collections.abc import Callable
from pathlib import Path

from machine import PROGRAMS, ROOM, Disk, Node, Program, Wrong, disks, expect, files_in, gear, system, wait_for

CUTS = 6
DAMAGES: dict[str, Callable[[bytes], bytes]] = {
    "a flipped bit in the middle": lambda content: flipped(content, len(content) // 2),
    "a flipped bit at the end": lambda content: flipped(content, len(content) - 2),
    "a lost half": lambda content: content[: len(content) // 2],
    "no content": lambda content: b"",
}


def flipped(content: bytes, at: int) -> bytes:
    return content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :]


class Log:
    """A file of numbered lines, which a program writes without syncs."""

    def __init__(self, path: Path) -> None:
        self.path, self.lines = path, 0
        path.touch()

    def write(self, lines: int) -> None:
        with self.path.open("a") as file:
            file.writelines(f"{number}\n" for number in range(self.lines, self.lines + lines))
        self.lines += lines


class Output:
    """The folder of a sink, and what its reader has taken away."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.taken = folder, Counter[int]()

    def visible(self) -> list[Path]:
        return sorted(self.folder.glob("part-*"))

    def numbers(self) -> Counter[int]:
        return self.taken + Counter(int(line) for path in self.visible() for line in path.read_text().split())

    def take(self) -> None:
        self.taken = self.numbers()
        for path in self.visible():
            path.unlink()

    def has_last_of(self, log: Log) -> bool:
        return log.lines - 1 in self.numbers()

    def expect_all_of(self, log: Log) -> None:
        written, found = Counter(range(log.lines)), self.numbers()
        expect(found == written, f"{(written - found).total()} lines are lost, and {(found - written).total()} doubled")


def copy_arguments(log: Log, output: Output) -> list[str | Path]:
    return ["--follow", log.path, "--out", output.folder, "--epoch-interval", "100ms"]


def copy_job(log: Log, state: Path, output: Output, tasks: int | None = None) -> Program:
    parallelism = str(tasks or random.randint(1, 3))
    return Program("job_released", *copy_arguments(log, output), "--state", state, "--parallelism", parallelism)


def catch_up(program: Program, log: Log, output: Output) -> None:
    log.write(50)
    program.run_until(lambda: output.has_last_of(log), "the last line is visible")


def write_for_a_while(log: Log) -> None:
    for _ in range(random.randint(0, 30)):
        log.write(20)
        time.sleep(0.05)


def case_job() -> None:
    for disk in disks():
        log, output = Log(ROOM / f"{disk.kind}.log"), Output(disk.path / "out")
        for cut in range(CUTS):
            job = copy_job(log, disk.path / "state", output)
            if cut % 3 != 2:
                catch_up(job, log, output)
            write_for_a_while(log)
            seen = output.numbers()
            disk.cut_power(job)
            # A file is visible an instant before its name is durable. Then the next start shows it again.
            lost = seen - output.numbers()
            expect(not lost or files_in(output.folder / ".staged"), f"{lost.total()} visible lines are gone")
            if cut % 2:
                output.take()
                disk.sync()
        job = copy_job(log, disk.path / "state", output)
        catch_up(job, log, output)
        job.stop()
        output.expect_all_of(log)
        expect(len(files_in(output.folder / ".staged")) <= 3, "killed processes have left staged files")


def case_log() -> None:
    for disk in disks():
        log, output = Log(disk.path / "app.log"), Output(ROOM / f"{disk.kind}.out")
        log.write(5_000)
        for written_before_start in (0, 30, 500):
            disk.sync()
            job = copy_job(log, ROOM / f"{disk.kind}.state", output)
            catch_up(job, log, output)
            length = log.path.stat().st_size
            disk.cut_power(job)
            assert log.path.stat().st_size < length, "the kernel has written the log too soon"
            log.write(written_before_start)
            job = copy_job(log, ROOM / f"{disk.kind}.state", output)
            catch_up(job, log, output)
            job.stop()
            output.expect_all_of(log)


def case_mount() -> None:
    disk, log = Disk("ext4"), Log(ROOM / "app.log")
    output = Output(disk.path / "out")
    job = copy_job(log, ROOM / "state", output, tasks=1)
    catch_up(job, log, output)
    job.stop()
    disk.unmount()
    # The new tasks have never seen the disk.
    job = copy_job(log, ROOM / "state", output, tasks=3)
    expect(job.status() == 1 and "mount" in job.said(), job.said())
    expect(not files_in(disk.path), "the job has written below the mount point")
    disk.mount()
    job = copy_job(log, ROOM / "state", output)
    catch_up(job, log, output)
    job.stop()
    output.expect_all_of(log)


def case_commands() -> None:
    (ROOM / "text").write_bytes(b"a word\n\xff\n")
    for disk in disks():
        tokens = ["--file", disk.path / "secrets/tokens.json"]
        for name in ("kept", "revoked"):
            gear("token", "create", "--role", "viewer", "--name", name, *tokens)
        disk.sync()
        gear("token", "revoke", "revoked", *tokens)
        disk.cut_power()
        listed = gear("token", "list", *tokens)
        expect("kept" in listed and "revoked" not in listed, f"the tokens are: {listed}")

        folder, room = disk.path / "new", ROOM / f"{disk.kind}.job"
        count = [ROOM / "text", "--state", room / "state", "--out", room / "out"]
        for command in (
            ["node_program", "cert", "init-ca", "--dir", folder / "certificates"],
            ["job_word_count", *count, "--quarantine", folder / "quarantine"],
        ):
            Program(*command).status()
            written = {path: path.read_bytes() for path in files_in(command[-1])}
            assert written, f"{command[0]} has written nothing"
            disk.cut_power()
            expect(all(path.exists() and path.read_bytes() == it for path, it in written.items()), f"{command[-1]} is lost")


def submit(log: Log, output: Output) -> None:
    arguments = copy_arguments(log, output)
    gear("submit", "--name", "copy", "--executors", "1", PROGRAMS / "job_released", "--", *arguments)


def case_node() -> None:
    for disk in disks():
        data, log, output = disk.path / "data", Log(ROOM / f"{disk.kind}.log"), Output(disk.path / "out")
        for files in range(1, 6):
            shutil.rmtree(data, ignore_errors=True)
            disk.sync()
            node = Node(data)
            deadline = time.monotonic() + 1
            while len(files_in(data)) < files and time.monotonic() < deadline:
                pass
            disk.cut_power(node)
            node = Node(data)
            node.wait_until_ready()
            expect("damaged" not in node.said(), node.said())
            node.kill()

        node = Node(data)
        node.wait_until_ready()
        submit(log, output)
        for _ in range(2):
            catch_up(node, log, output)
            write_for_a_while(log)
            disk.cut_power(node)
            node = Node(data)
            node.wait_until_ready()
            expect(node.state_of("copy"), "the node has forgotten its app")
        catch_up(node, log, output)
        gear("kill", "copy")
        disk.cut_power(node)
        node = Node(data)
        node.wait_until_ready()
        expect(node.state_of("copy") == "killed", f"the killed app is {node.state_of('copy')}")
        node.kill()
        output.expect_all_of(log)


def damage_each_file(folder: Path, is_stored: Callable[[Path], bool], trial: Callable[[Path], str]) -> None:
    """Damages one file at a time. `trial` says how Gear has dealt with that, or raises `Wrong`."""
    saved, endings = shutil.copytree(folder, ROOM / "saved"), Counter[str]()
    for path in [path for path in files_in(folder) if path.stat().st_size > 1 and is_stored(path)]:
        for how, damage in DAMAGES.items():
            shutil.rmtree(folder)
            shutil.copytree(saved, folder)
            path.write_bytes(damage(path.read_bytes()))
            try:
                endings[trial(path)] += 1
            except Wrong as wrong:
                raise Wrong(f"{path} with {how}: {wrong}") from None
    assert endings["refused"], "no damage has mattered"
    print(dict(endings))


def names_damage(program: Program, path: Path) -> bool:
    said = program.said()
    return any(it in said for it in ("damaged", "does not vote", path.name)) and "panicked" not in said


def case_job_damage() -> None:
    folder = ROOM / "job"

    def start(out: Path) -> Program:
        options = ["--events", "3000", "--rate", "1500", "--epoch-interval", "150ms", "--parallelism", "1"]
        return Program("job_released", *options, "--out", out / "out", "--state", out / "state")

    def lines(out: Path) -> Counter[tuple[str, str]]:
        visible = [path for path in files_in(out / "out") if ".staged" not in path.parts]
        return Counter((path.parent.name, line) for path in visible for line in path.read_text().splitlines())

    start(ROOM / "calm").output()
    job = start(folder)
    job.run_until(lambda: any(int(it.name) > 10 for it in (folder / "state/log").glob("[0-9]" * 10)), "ten epochs")
    job.kill()

    def trial(path: Path) -> str:
        job = start(folder)
        if job.status() != 0:
            expect(names_damage(job, path), job.said())
            return "refused"
        expect(lines(folder) == lines(ROOM / "calm"), "the job has finished with other output")
        return "recovered"

    damage_each_file(folder, lambda path: "state" in path.parts or ".staged" in path.parts, trial)


def case_node_damage() -> None:
    data, log, output = ROOM / "data", Log(ROOM / "app.log"), Output(ROOM / "out")
    node = Node(data)
    node.wait_until_ready()
    submit(log, output)
    catch_up(node, log, output)
    gear("kill", "copy")
    node.kill()

    def trial(path: Path) -> str:
        node = Node(data)
        wait_for(lambda: node.has_ended() or names_damage(node, path) or node.state_of("copy"), "an answer of the node")
        is_refused = names_damage(node, path)
        expect(is_refused or node.state_of("copy") == "killed", f"the app is not killed any more: {node.said()}")
        node.kill()
        return "refused" if is_refused else "recovered"

    # Logs are for people. The case of a job has damaged the files of a checkpoint store.
    damage_each_file(data, lambda path: not {"logs", "checkpoints"} & set(path.parts), trial)


if __name__ == "__main__":
    try:
        system("mount", "-t", "tmpfs", "room", ROOM)
        system("mount", "-t", "tmpfs", "shared-memory", "/dev/shm")
        system("ip", "link", "set", "lo", "up")
        os.environ.update(HOME=str(ROOM), TMPDIR=str(ROOM))
        os.chdir(ROOM)
        globals()["case_" + sys.argv[1].replace("-", "_")]()
    except Wrong as wrong:
        print(f"wrong: {wrong}")
        sys.exit(1)
    except Exception:
        traceback.print_exc()
        sys.exit(2)
