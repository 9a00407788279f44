"""Members, consoles and playgrounds on loopback."""

import base64
import re
import subprocess

from browser import HTTP, post
from machine import wait_for

MARKUP = "<img src=x onerror=alert(1)><script>alert(2)</script>"


class Cluster:
    def __init__(self, machine, size, *flags, prefix="node"):
        self.machine, self.flags = machine, flags
        self.urls = {f"{prefix}-{number}": f"http://{machine.address()}" for number in range(1, size + 1)}
        self.peers = {name: f"http://{machine.address()}" for name in self.urls}
        self.url = self.urls[f"{prefix}-1"]
        self.start()

    def start(self):
        initial = ",".join(f"{name}={url}" for name, url in self.peers.items())
        for name, url in self.urls.items():
            flags = [f"--name={name}", f"--data-dir={name}", f"--initial-cluster={initial}", "--bcrypt-cost=4"]
            flags += [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
            flags += [f"--listen-peer-urls={self.peers[name]}", f"--initial-advertise-peer-urls={self.peers[name]}"]
            self.machine.start(name, "raftery-node", *flags, *self.flags)
        for url in self.urls.values():
            wait_for(url, lambda url=url: HTTP.open(f"{url}/readyz", timeout=10).close() or True)

    def put(self, key, value):
        post(f"{self.url}/v3/kv/put", {"key": base64.b64encode(key).decode(), "value": base64.b64encode(value).decode()})

    def claim(self, name, lease):
        """Requests a lease and joins the queue of a lock, over connections that end at once."""
        post(f"{self.url}/v3/lease/grant", {"ID": lease, "TTL": 600})
        post(f"{self.url}/v3/kv/put", {"key": base64.b64encode(b"%s/%x" % (name, lease)).decode(), "lease": lease})

    def ctl(self, *arguments):
        return self.machine.run("etcdctl", f"--endpoints={self.url}", "--command-timeout=60s", *arguments)

    def console(self, *flags, name="console"):
        """Returns the address that it prints."""
        self.machine.start(name, "raftery", "console", f"--endpoint={self.url}", *flags)
        return printed(self.machine, name, r"http://127\S+")


class Playground:
    def __init__(self, machine, *flags):
        self.machine, self.directory = machine, machine.work / "temporary"
        self.directory.mkdir()
        with (machine.work / "playground.log").open("w") as log:
            variables = machine.environment | {"TMPDIR": str(self.directory)}
            self.process = subprocess.Popen(
                ["raftery", "playground", *flags], env=variables, stdin=subprocess.PIPE, stdout=log, stderr=log
            )
        machine.processes["playground"] = self.process
        self.url = self.prints(r"Console: +(\S+)")
        self.endpoints = self.prints(r"ETCDCTL_ENDPOINTS=(\S+)")
        self.leader = self.prints(r"(node-\d) leads")

    def prints(self, pattern):
        return printed(self.machine, "playground", pattern)

    def type(self, line):
        self.process.stdin.write(f"{line}\n".encode())
        self.process.stdin.flush()


def printed(machine, name, pattern):
    """Waits for a pattern in the output of a process, and returns its last match."""
    return wait_for(f"{pattern} from {name}", lambda: re.findall(pattern, (machine.work / f"{name}.log").read_text()))[-1]


def ask(console, question, **parameters):
    answer = post(f"{console}api", {"ask": question, **parameters})
    return answer.get("answer", answer)
