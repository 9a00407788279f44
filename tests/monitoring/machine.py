"""Processes, ports and certificates on loopback, which all end with the test."""

import contextlib
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

HOST = "127.0.0.1"


def wait_for(what, attempt, seconds=120):
    """Returns the first true result of `attempt`. A refused connection counts as false."""
    deadline, last = time.monotonic() + seconds, None
    while time.monotonic() < deadline:
        try:
            if last := attempt():
                return last
        except OSError as error:
            last = error
        time.sleep(0.25)
    raise AssertionError(f"waited {seconds} s for {what}; the last result was {last!r}")


class Machine:
    def __init__(self):
        self.work = Path(tempfile.mkdtemp(prefix="raftery-test-"))
        # No proxy, kubeconfig or setting of etcd reaches the programs.
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(self.work)}
        self.processes = {}
        self.sockets = []

    def __enter__(self):
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
        return self

    def __exit__(self, failure, *_):
        if failure:
            for log in sorted(self.work.glob("*.log")):
                lines = log.read_text(errors="replace").splitlines()[-8:]
                print(f"--- {log.name}", *(line[:300] for line in lines), sep="\n", file=sys.stderr)
        for name in list(self.processes):
            self.stop(name)
        shutil.rmtree(self.work)

    def address(self):
        """Reserves a port. Linux gives it to no other socket, but a server with SO_REUSEADDR may listen on it."""
        reserved = socket.socket()
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind((HOST, 0))
        self.sockets.append(reserved)
        return f"{HOST}:{reserved.getsockname()[1]}"

    def start(self, name, *command, variables=None):
        with (self.work / f"{name}.log").open("a") as log:
            self.processes[name] = subprocess.Popen(
                command, cwd=self.work, env=self.environment | (variables or {}), stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def stop(self, name, how=signal.SIGKILL):
        process = self.processes.pop(name)
        process.send_signal(how)
        process.wait()

    @contextlib.contextmanager
    def frozen(self, name):
        self.processes[name].send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.processes[name].send_signal(signal.SIGCONT)

    def attempt(self, *command, stdin=""):
        return subprocess.run(
            command, cwd=self.work, env=self.environment, input=stdin, capture_output=True, text=True, timeout=120, check=False
        )

    def run(self, *command, stdin=""):
        done = self.attempt(*command, stdin=stdin)
        assert done.returncode == 0, f"{command}: {done.stderr}"
        return done.stdout

    def certify(self, name, subject, hosts=None):
        """Writes NAME.crt and NAME.key. The name `ca` is that of the CA, which signs the others."""
        command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "30"]
        command += ["-subj", subject, "-keyout", f"{name}.key", "-out", f"{name}.crt"]
        if name != "ca":
            command += ["-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "basicConstraints=critical,CA:FALSE"]
        if hosts:
            command += ["-addext", f"subjectAltName={hosts}"]
        self.run(*command)
