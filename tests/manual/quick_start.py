"""Types the commands of the quick start into a playground, and checks the option --mongodb. quick-start.sh starts this.

In the page, `<!-- test: output -->` marks a block with the output of the last command before it. A command is a block
of `sh`, or the words "type `COMMAND`".
"""

import atexit
import contextlib
import os
import re
import shutil
import socket
import subprocess
import sys
import time
from pathlib import Path
from urllib.parse import urlsplit

from machine import Machine, wait_for

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs/guides/quick-start.md"
RAFTERY = Path(os.environ["PROGRAMS"], "raftery").resolve()
STEP = re.compile(r"(?P<before>.*?<!-- test: output -->\n```\w+\n)(?P<shown>.*?\n)(?=```)", re.DOTALL)
COMMAND = re.compile(r"```sh\n(.*?)\n```|[Tt]ype `(.*?)`", re.DOTALL)
PASSWORD = "hunter2"


class Terminal:
    def __init__(self, machine, name, command, variables=None):
        self.log, self.directory, self.seen = machine.work / f"{name}.log", machine.work / name, 0
        self.directory.mkdir()
        variables = os.environ | {"TMPDIR": str(self.directory)} | (variables or {})
        with self.log.open("w") as log:
            self.process = subprocess.Popen(command, cwd=machine.work, env=variables, stdin=subprocess.PIPE, stdout=log, stderr=log)
        machine.processes[name] = self.process
        atexit.register(self.quit)

    def quit(self):
        """After a failure, only make is killed. The playground that it has started still reads its input."""
        with contextlib.suppress(OSError, ValueError):
            os.write(self.process.stdin.fileno(), b"quit\n")

    def type(self, line):
        self.seen = len(self.log.read_text())
        self.process.stdin.write(f"{line}\n".encode())
        self.process.stdin.flush()

    def output(self):
        """Returns all that it has printed since the last command."""
        return self.log.read_text()[self.seen :]

    def prints(self, pattern):
        def find():
            has_exited = self.process.poll() is not None
            found = re.search(pattern, self.output(), re.MULTILINE)
            assert found or not has_exited, f"the playground has exited without printing {pattern}"
            return found

        return wait_for(pattern, find)

    def answer(self, command):
        """Returns the answer to a command, without the news that have arrived meanwhile."""
        # The error for the second line marks the end.
        self.type(f"{command}\nend")
        end = self.prints('There is no command "end"').start()
        answer = self.output()[:end]
        return re.sub(r"(?m)^\d\d:\d\d:\d\d  .*\n", "", answer)

    def is_gone(self):
        """Returns true if no process uses its directory."""
        return not any(bytes(self.directory) in command_line(it) for it in Path("/proc").glob("[0-9]*/cmdline"))


def command_line(file):
    try:
        return file.read_bytes()
    except OSError:
        return b""


def prepare_checkout(work):
    """Lets `make run` use the prebuilt programs. Its other steps are the real ones."""
    shutil.copy(ROOT / "Makefile", work)
    shutil.copytree(ROOT / "hack", work / "hack")
    scripts = {"hack/preflight.sh": "", "hack/build.sh": f"echo '{work}'", "raftery-playground": f"exec '{RAFTERY}' playground \"$@\""}
    for name, code in scripts.items():
        (work / name).write_text(f"#!/bin/sh\n{code}\n")
        (work / name).chmod(0o755)


def generalise(text, slow):
    """Returns the lines without what differs between two runs: which member is slow, IDs, times and other numbers."""
    for pattern, replacement in [
        (slow or "SLOW", "SLOW"),
        (r"node-\d", "OTHER"),
        (r"\S*/raftery-playground-\w+", "DIRECTORY"),
        (r"\b[0-9a-f]{16,}\b", "ID"),
        (r'DateTime\(".*"\)', "TIME"),
        (r"\d+", "N"),
        # Their order is arbitrary, and a busy machine adds some.
        (r'"reasons": \[.*"slow_disk".*\]', "REASONS"),
        # The state of the slow member changes while the fault lasts.
        (r"(SLOW +Follower) .*? (-N)", r"\1 STATE \2"),
        (r" +", " "),
    ]:
        text = re.sub(pattern, replacement, text)
    return [line.strip() for line in text.splitlines() if line.strip()]


class Reader:
    """Each command returns its output, or None until that shows what the page describes."""

    def __init__(self, machine):
        self.machine, self.terminal, self.slow = machine, None, None

    def run(self, command):
        if not self.terminal:
            prepare_checkout(self.machine.work)
            self.terminal = Terminal(self.machine, "first", ["bash", "-c", f"exec {command}"], {"MAKEFLAGS": "--no-print-directory"})
        if command.startswith("make run"):
            self.terminal.prints(r"node-\d leads")
            start = self.terminal.output()
            return start[start.index("Starting") : start.index("\nType a command")]
        return {"slow": self.slow_down, "status": self.status, "query": self.query}[command]()

    def slow_down(self):
        if not self.slow:
            self.terminal.type("slow")
            self.slow = self.terminal.prints(r"Each fsync on (node-\d)")[1]
        self.terminal.prints(rf"{self.slow} is penalised: -\d+ slow_disk")
        self.terminal.prints(rf"(?!{self.slow})node-\d leads.*\n")
        return self.terminal.output()

    def status(self):
        table = self.terminal.answer("status")
        # For a moment after the transfer, the new leader has neither heard from the slow member nor judged itself.
        is_settled = "Partitioned" not in table and re.search(r"(?m) Leader .* led *$", table)
        return table if is_settled and re.search(rf"(?m)^{self.slow} +Follower .* -\d+ +\d+ +-\d+ slow_", table) else None

    def query(self):
        answer = self.terminal.answer("query")
        members = re.findall(r'(?m)^\{ "name": "(.*?)", "points": -\d+, "reasons": (.*)', answer)
        return answer if members and members[0][0] == self.slow and "slow_disk" in members[0][1] else None


def follow_page(machine, writes):
    reader, commands = Reader(machine), []

    def step(match):
        command = "".join(COMMAND.findall(match["before"])[-1])
        commands.append(command)
        deadline, lacking = time.monotonic() + 60, "what the page describes"
        while time.monotonic() < deadline:
            if output := reader.run(command):
                # A busy machine causes further lines, and the slow member can be in any row.
                printed = generalise(output, reader.slow)
                lacking = [line for line in generalise(match["shown"], reader.slow and shown_slow) if line not in printed]
                if writes or not lacking:
                    return match["before"] + output.replace(str(reader.terminal.directory), "/tmp")
            time.sleep(0.5)
        raise AssertionError(f"`{command}` does not print {lacking}, but:\n{reader.terminal.output()}\nIf that is right, use --write.")

    page = PAGE.read_text()
    shown_slow = "".join(re.findall(r"Each fsync on (node-\d)", page))
    page = STEP.sub(step, page)
    assert len(commands) <= 4 and commands[-1] == "query", commands
    if writes:
        PAGE.write_text(page)
    return reader.terminal


def check_own_server(machine, uri, lineage):
    """The database has the penalties of another cluster, with this lineage."""
    second = Terminal(machine, "second", [RAFTERY, "playground", "--no-load", f"--mongodb={uri}?appName={PASSWORD}"], {"RAFTERY_MONGOD": "/missing"})
    second.prints(r"node-\d leads")
    [file] = second.directory.glob("*/mongodb-uri")
    assert file.stat().st_mode & 0o077 == 0
    second.type("kill 1")
    answer = wait_for("its penalty", lambda: re.search(r'"name": "node-1".*"unreachable"', second.answer("query"))).string
    names = re.findall(r'(?m)^\{ "name": "(.*?)"', answer)
    assert lineage not in answer and len(set(names)) == len(names), answer
    second.type("quit")
    assert second.process.wait(60) == 0
    assert PASSWORD not in second.log.read_text()


def check_errors(machine, uri):
    address = urlsplit(uri).netloc
    cases = [
        ("--mongodb", {"RAFTERY_MONGOD": "/missing"}, "cannot start the MongoDB server /missing"),
        ("--mongodb", {"RAFTERY_MONGOD": shutil.which("false")}, "mongod has exited"),
        ("--mongodb", {"RAFTERY_MONGOD": "", "PATH": "/missing"}, "needs the server mongod"),
        (f"--mongodb=http://user:{PASSWORD}@{address}", {}, "invalid MongoDB URI"),
        (f"--mongodb=mongodb://user:{PASSWORD}@{address}", {}, "denied access"),
        (f"--mongodb=mongodb://user:{PASSWORD}@{machine.address()}", {}, "cannot reach MongoDB at 127.0.0.1"),
    ]
    terminals = [Terminal(machine, f"error-{at}", [RAFTERY, "playground", case[0]], case[1]) for at, case in enumerate(cases)]
    for terminal, (_, _, expected) in zip(terminals, cases, strict=True):
        assert terminal.process.wait(60) == 1
        assert expected in terminal.output() and PASSWORD not in terminal.output(), terminal.output()
        assert not any(terminal.directory.iterdir())


def check_kill(machine):
    killed = Terminal(machine, "killed", [RAFTERY, "playground", "--no-load", "--mongodb"])
    killed.prints("^MongoDB:")
    assert not killed.is_gone()
    machine.stop("killed")
    wait_for("the end of mongod and the members", killed.is_gone, 30)


def main():
    assert sys.argv[1:] in ([], ["--write"]), "usage: quick-start.sh [--write]"
    with Machine() as machine:
        first = follow_page(machine, writes=bool(sys.argv[1:]))
        uri = re.search(r"MongoDB: +(\S+)", first.log.read_text())[1]
        check_errors(machine, uri)
        check_own_server(machine, uri, re.search(r'"lineage": "(\w+)"', first.log.read_text())[1])
        first.type("quit")
        assert first.process.wait(60) == 0
        assert first.is_gone() and not any(first.directory.iterdir())
        with socket.socket() as probe:
            assert probe.connect_ex(("127.0.0.1", urlsplit(uri).port)) != 0
        check_kill(machine)
    print("the quick start works as printed")


main()
