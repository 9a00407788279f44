#!/usr/bin/env python3
"""mongodb.py PROGRAMS MONGOD: writes mongodb.json and mongodb-*.parquet with the programs of e2a9e84.

PROGRAMS is the directory with that release's raftery-node and raftery. Needs the package pymongo.
"""
import json
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

import pymongo
from bson import json_util

PROGRAMS, MONGOD, OUTPUT = Path(sys.argv[1]), sys.argv[2], Path(__file__).parent
HOSTS = {f"m{number}": f"127.0.49.{number}" for number in (1, 2, 3)}
URI = "mongodb://127.0.49.1:11582/raftery?directConnection=true"
COLLECTIONS = ["rewards", "intervals", "scorings"]
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def ledger(name, batches=0):
    """Returns the first page of a member's ledger, as soon as that many batches are exported."""
    for _ in range(1200):
        time.sleep(0.1)
        try:
            page = json.load(HTTP.open(f"http://{HOSTS[name]}:11581/ledger?from=0&limit=1000"))
        except OSError:
            continue
        if len(page["rows"]) >= batches and page["exported_index"] == page["last_index"]:
            return page
    sys.exit(f"{name} has not exported {batches} batches")


def start_member(root, name):
    client, peer, metrics = (f"http://{HOSTS[name]}:{port}" for port in (11579, 11580, 11581))
    flags = {
        "name": name,
        "data-dir": root / name,
        "listen-client-urls": client,
        "advertise-client-urls": client,
        "listen-peer-urls": peer,
        "initial-advertise-peer-urls": peer,
        "listen-metrics-urls": metrics,
        "initial-cluster": ",".join(f"{other}=http://{host}:11580" for other, host in HOSTS.items()),
        "adaptive-timers": "false",
        "ledger-mongodb-uri-file": root / "uri",
        "ledger-retention": "720h",
        "log-level": "error",
    }
    return subprocess.Popen([PROGRAMS / "raftery-node", *(f"--{flag}={value}" for flag, value in flags.items())])


def record(root, processes):
    (root / "uri").write_text(URI)
    flags = ["--bind_ip=127.0.49.1", "--port=11582", "--nounixsocket", "--dbpath", tempfile.mkdtemp(dir=root)]
    processes["mongod"] = subprocess.Popen([MONGOD, *flags], stdout=subprocess.DEVNULL)
    database = pymongo.MongoClient(URI, serverSelectionTimeoutMS=120_000).raftery
    database.command("ping")
    for name in HOSTS:
        processes[name] = start_member(root, name)
    page = ledger("m1", 3)
    names = {member["id"]: member["name"] for member in page["members"]}
    intervals = sorted(page["rows"][-1]["intervals"], key=lambda interval: interval["is_leader"])
    first, second, leader = (names[interval["member"]] for interval in intervals)
    # The first follower earns penalties. Without the second one, the ledger stands still.
    processes[first].send_signal(signal.SIGKILL)
    ledger(leader, len(page["rows"]) + 3)
    processes[second].send_signal(signal.SIGKILL)
    time.sleep(3)

    def raftery(words):
        variables = {"RAFTERY_ENDPOINT": f"http://{HOSTS[leader]}:11581", "RAFTERY_LEDGER_MONGODB_URI_FILE": root / "uri"}
        return subprocess.check_output([PROGRAMS / "raftery", "ledger", *words.split()], env=variables)

    def extended(cursor):
        return json.loads(json_util.dumps(list(cursor), json_options=json_util.CANONICAL_JSON_OPTIONS))

    page = ledger(leader)
    last = page["last_index"]
    commands = ["verify -o json", "scores", "scores -o json", "tail", "tail -n 1 -o json", "tail -n 1 -o yaml"]
    commands += [f"why {first} -o json", f"why {first} -o yaml"]
    for table in COLLECTIONS[:2]:
        commands += [f"export --format {kind} --table {table} --from {last}" for kind in ("csv", "jsonl")]
        (OUTPUT / f"mongodb-{table}.parquet").write_bytes(raftery(f"export --format parquet --table {table}"))
    return {
        "documents": {name: extended(database[name].find().sort("_id")) for name in COLLECTIONS},
        "indexes": {name: extended(database[name].list_indexes()) for name in COLLECTIONS},
        "ledger": page,
        "outputs": {words: raftery(words).decode() for words in commands},
    }


def main():
    if (OUTPUT / "mongodb.json").exists():
        sys.exit("mongodb.json exists, and samples are never written again")
    processes = {}
    with tempfile.TemporaryDirectory() as root:
        try:
            sample = record(Path(root), processes)
        finally:
            for process in processes.values():
                process.kill()
                process.wait()
    (OUTPUT / "mongodb.json").write_text(json.dumps(sample, separators=(",", ":")) + "\n")


main()
