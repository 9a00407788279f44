"""Members with default settings, each with its own network namespace, volume and clock.

The caller must have its own network, processes and /run. Everything here ends with these namespaces.
"""

import contextlib
import json
import os
import shutil
import signal
import struct
import subprocess
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from machine import wait_for

SUBNET = "192.0.2"
CLIENT_PORT, PEER_PORT = 2379, 2380


class Member:
    def __init__(self, machine, number):
        self.machine, self.name, self.address = machine, f"node-{number}", f"{SUBNET}.{number}"
        self.url = f"http://{self.address}:{CLIENT_PORT}"
        self.enter = ["nsenter", f"--net=/run/netns/{self.name}"]
        self.volume = machine.work / self.name
        self.flags, self.variables = [f"--data-dir={self.volume}/data"], {}
        self.id = self.slowfs = None
        self.volume.mkdir()
        machine.run("mount", "-t", "tmpfs", "-o", "size=512m", "none", self.volume)
        outside = f"""netns add {self.name}
            link add {self.name} type veth peer name eth0 netns {self.name}
            link set {self.name} master switch up"""
        machine.run("ip", "-batch", "-", stdin=outside)
        machine.run(*self.enter, "ip", "-batch", "-", stdin=f"address add {self.address}/24 dev eth0\nlink set eth0 up")

    def use_slowfs(self):
        mountpoint = self.machine.work / f"{self.name}.disk"
        mountpoint.mkdir()
        command = ["slowfs", self.volume, mountpoint]
        self.slowfs = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert self.slowfs.stdout.readline().startswith("ready"), "slowfs has not started"
        self.flags[0] = f"--data-dir={mountpoint}/data"

    def use_clock(self, library):
        offset = self.machine.work / f"{self.name}.clock"
        offset.write_bytes(bytes(8))
        self.variables = {"LD_PRELOAD": str(library), "CLOCK_OFFSET_FILE": str(offset)}

    def start(self):
        self.machine.start(self.name, *self.enter, "raftery-node", f"--name={self.name}", *self.flags, variables=self.variables)

    def stop(self):
        self.machine.stop(self.name, signal.SIGTERM)

    def kill(self):
        self.machine.stop(self.name)

    def freeze(self):
        self.machine.processes[self.name].send_signal(signal.SIGSTOP)

    def resume(self):
        self.machine.processes[self.name].send_signal(signal.SIGCONT)

    def set_disk(self, command):
        print(command, file=self.slowfs.stdin, flush=True)
        assert self.slowfs.stdout.readline().startswith("ok"), f"slowfs has refused {command}"

    def fill_disk(self, leave=0):
        """Another program's file takes the free space, except for `leave` bytes."""
        with (self.volume / "other").open("ab") as file, contextlib.suppress(OSError):
            while (excess := shutil.disk_usage(self.volume).free - leave) > 0:
                os.posix_fallocate(file.fileno(), file.seek(0, os.SEEK_END), min(excess, 1 << 20))

    def shift_clock(self, seconds):
        with open(self.variables["CLOCK_OFFSET_FILE"], "r+b") as file:
            file.write(struct.pack("q", seconds))

    def drop(self, sender, share=1):
        """Drops this share of the packets that arrive from another member."""
        self.firewall("-s", sender.address, "-m", "statistic", "--mode", "random", "--probability", str(share))

    def firewall(self, *match):
        self.machine.run(*self.enter, "iptables", "-A", "INPUT", *match, "-j", "DROP")

    def limit_bandwidth(self, rate):
        """Limits what the member receives."""
        self.machine.run("tc", "qdisc", "add", "dev", self.name, "root", "tbf", "rate", rate, "burst", "16k", "latency", "20ms")

    def certify(self):
        """Takes a certificate from the machine's present CA."""
        self.machine.certify(self.name, f"/CN={self.name}", f"IP:{self.address}")

    def request(self, path, body=None, timeout=1):
        """Returns the body of a successful response, or else None."""
        connection = HTTPConnection(self.address, CLIENT_PORT, timeout=timeout)
        try:
            connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body))
            response = connection.getresponse()
            return response.read().decode() if response.status == 200 else None
        except (OSError, HTTPException):
            return None
        finally:
            connection.close()

    def status(self):
        return json.loads(self.request("/v3/maintenance/status", {}) or "{}")

    def leads(self):
        status = self.status()
        return bool(status) and status.get("leader") == status["header"]["member_id"]

    def wait_until_ready(self):
        wait_for(f"{self.name} to be ready", lambda: self.request("/readyz"), 60)

    def election_timeout(self):
        lines = wait_for("the metrics", lambda: self.request("/metrics")).splitlines()
        return next(float(it.split()[1]) for it in lines if it.startswith("raftery_election_timeout_seconds "))


def create_switch(machine):
    switch = f"link add switch type bridge\naddress add {SUBNET}.254/24 dev switch\nlink set switch up"
    machine.run("ip", "-batch", "-", stdin=switch)


def start_cluster(machine, size, equipment, flags):
    """`equipment` may contain "slowfs", "clock" and "tls". All members get it, so that they differ only in their faults."""
    members = [Member(machine, number) for number in range(1, size + 1)]
    if "clock" in equipment:
        machine.run("cc", "-shared", "-fPIC", "-o", "clock.so", Path(__file__).with_name("clock.c"), "-ldl")
    if "tls" in equipment:
        machine.certify("ca", "/CN=ca")
        (machine.work / "trusted.crt").write_bytes((machine.work / "ca.crt").read_bytes())
    peers = {it: f"{'https' if 'tls' in equipment else 'http'}://{it.address}:{PEER_PORT}" for it in members}
    initial = ",".join(f"{member.name}={url}" for member, url in peers.items())
    for member, peer in peers.items():
        member.flags += [f"--initial-cluster={initial}", f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
        member.flags += [f"--listen-client-urls={member.url}", f"--advertise-client-urls={member.url}", *flags]
        if "slowfs" in equipment:
            member.use_slowfs()
        if "clock" in equipment:
            member.use_clock(machine.work / "clock.so")
        if "tls" in equipment:
            member.certify()
            member.flags += [f"--peer-cert-file={member.name}.crt", f"--peer-key-file={member.name}.key"]
            member.flags += ["--peer-trusted-ca-file=trusted.crt"]
    for member in members:
        member.start()
    for member in members:
        member.wait_until_ready()
        member.id = f"{int(wait_for('a status', member.status)['header']['member_id']):016x}"
    return members
