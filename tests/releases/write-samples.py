#!/usr/bin/env python3
"""write-samples.py NODE ETCDCTL DIRECTORY SAMPLE...: lets a released raftery-node write samples of its data.

The samples are cluster, tombstones, imported, recovered, users, moved, sealed, idle, packed, quotas, exported, repaired,
backup-restored and backup-gap. exported needs 0.12.0 or later, the package pymongo, and the path of mongod in RAFTERY_MONGOD.
Several need etcd beside ETCDCTL, or raftery beside NODE. imported and recovered need version 0.5.0 or later, users 0.6.0, moved
and the backups 0.7.0, idle 0.9.0, packed 0.10.0, quotas 0.11.0, and sealed and repaired 0.13.0. cluster lasts until the ledger
has filled its first block. See README.md.
"""
import base64
import hashlib
import importlib
import json
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

NODE, ETCDCTL, OUTPUT = sys.argv[1], sys.argv[2], Path(sys.argv[3])
RAFTERY = Path(NODE).with_name("raftery")
SEGMENT_BYTES = 1 << 20
# It takes at least 8 KiB of a segment, also where it is packed.
FILLER = base64.b64encode(hashlib.shake_128().digest(6144)).decode() + "x" * 4096
# The leases must outlast any test.
YEAR_S = 365 * 24 * 3600
# More than the 256 batches after which the ledger moves a block into the store.
LEDGER_BATCHES = 270
# e2a9e84 has no such flag: its segments have 64 MiB. It has no leases either.
IS_FIRST_RELEASE = b"--segment-bytes" not in subprocess.check_output([NODE, "--help"])
AS_ROOT = "--user=root:root-password"
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Member:
    """Peer URLs are part of the data, so they use addresses and ports that no other test uses."""

    def __init__(self, root, name, host):
        self.name, self.data = name, root / name
        self.peer_url, self.url = f"http://{host}:11480", f"http://{host}:11479"
        self.metrics_url = f"http://{host}:11481"
        self.process = None
        self.login: list[str] = []

    def start(self, members, *more):
        flags = {
            "name": self.name,
            "data-dir": self.data,
            "segment-bytes": SEGMENT_BYTES,
            "listen-client-urls": self.url,
            "advertise-client-urls": self.url,
            "listen-metrics-urls": self.metrics_url,
            "listen-peer-urls": self.peer_url,
            "initial-advertise-peer-urls": self.peer_url,
            "initial-cluster": ",".join(f"{it.name}={it.peer_url}" for it in members),
            "initial-cluster-token": "e2e",
        }
        if IS_FIRST_RELEASE:
            del flags["segment-bytes"]
        arguments = [f"--{flag}={value}" for flag, value in flags.items()]
        self.process = subprocess.Popen([NODE, *arguments, *more], stderr=subprocess.DEVNULL)

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def stop(self) -> None:
        assert self.process
        self.process.terminate()
        self.process.wait()

    def http(self, path):
        with HTTP.open(self.metrics_url + path, timeout=20) as answer:
            return json.load(answer)

    def ctl(self, *arguments, lines=""):
        command = [ETCDCTL, f"--endpoints={self.url}", "--command-timeout=20s", "--write-out=json", *arguments]
        output = subprocess.check_output([*command, *self.login], input=lines.encode())
        return output if arguments[0] in ("auth", "compaction", "snapshot") else json.loads(output)

    def attempt(self, arguments: list[str], refusal: str | None) -> dict[str, object]:
        """Checks that a command succeeds, or fails with this message. Returns both for expected.json."""
        command = [ETCDCTL, f"--endpoints={self.url}", *arguments]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        if (result.returncode == 0) != (refusal is None) or (refusal or "") not in result.stderr:
            sys.exit(f"{arguments}: expected {refusal or 'success'}, but found: {result.stderr or 'success'}")
        return {"arguments": arguments, "refusal": refusal}

    def wait_until_ready(self):
        for _ in range(300):
            try:
                return self.http("/health")
            except OSError:
                time.sleep(0.1)
        sys.exit(f"member {self.name} isn't healthy after 30 s")

    def put(self, pairs, lease="0"):
        """Writes one revision for each 100 pairs. Returns the last revision."""
        puts = [f'put "{key}" "{value}" --lease={lease}\n' for key, value in pairs]
        for at in range(0, len(puts), 100):
            answer = self.ctl("txn", lines="\n" + "".join(puts[at : at + 100]) + "\n\n")
        return answer["header"]["revision"]

    def delete(self, prefix):
        self.ctl("del", prefix, "--prefix")

    def compact(self):
        revision = self.put([("compacted", "before this revision")])
        self.ctl("compaction", str(revision))
        return revision

    def grant(self, years):
        """Tests compare the hours that are left, so the time to live ends in the middle of an hour."""
        return f"{self.ctl('lease', 'grant', str(years * YEAR_S + 1800))['ID']:x}"


def pack(name: str, root: Path, members: list[Member], commands: list[list[str]], **more: object) -> None:
    """Records the first member's answers and `more`, kills all members and packs their directories."""
    expected = {
        "members": [{"name": it.name, "peer_url": it.peer_url} for it in members],
        "answers": [{"arguments": it, "output": members[0].ctl(*it)} for it in commands],
        "ledger": members[0].http("/ledger?from=0&limit=1000")["rows"],
        **more,
    }
    for member in members:
        member.kill()
    (root / "expected.json").write_text(json.dumps(expected))

    def without_owner(file):
        file.uid, file.gid, file.uname, file.gname = 0, 0, "", ""
        return file

    # Mode x fails if the sample exists.
    with tarfile.open(OUTPUT / f"{name}.tar.gz", "x:gz") as archive:
        for path in sorted(root.iterdir()):
            archive.add(path, path.name, filter=without_owner)


def cluster(root, members):
    start(members)
    first = members[0]
    old, shared, revoked, unused = (first.grant(years) for years in (1, 2, 3, 4))
    for step in range(4):
        first.put([(f"lasting/{step}/{key}", f"value {step} {key}") for key in range(20)])
        first.put([(f"filler/{step}/{key}", FILLER) for key in range(100)])
    first.put([("leased/old", "from before the compaction")], lease=old)
    first.delete("filler/")
    compacted = first.compact()
    first.put([("lasting/0/0", "changed"), (r"binary/\x00\xfe", r"\x00\xff")])
    first.delete("lasting/1/")
    first.put([("lasting/1/0", "created again")])
    first.put([("leased/a", "a"), ("leased/b", "b")], lease=shared)
    first.put([("leased/revoked", "gone")], lease=revoked)
    first.ctl("lease", "revoke", revoked)
    while len(first.http("/ledger?from=0&limit=1000")["rows"]) < LEDGER_BATCHES:
        time.sleep(1)
    # The last member misses the last writes.
    members[2].kill()
    time.sleep(3)
    late = first.grant(5)
    first.put([("leased/late", "late")], lease=late)
    last = first.put([("lasting/0/0", "changed again")])
    commands = [["get", "", "--from-key", f"--rev={revision}"] for revision in range(compacted, last + 1)]
    commands += [["lease", "timetolive", lease, "--keys"] for lease in (old, shared, revoked, unused, late)]
    commands += [["endpoint", "hashkv", f"--rev={last}"], ["lease", "list"], ["member", "list"]]
    pack("cluster", root, members, commands)


def tombstones(root, members):
    start(members)
    only = members[0]
    # These keep the oldest segment alive.
    only.put([(f"lasting/{key}", f"{key:04}" * 1024) for key in range(200)])
    for step in range(12):
        only.put([(f"passing/{'n' * 1000}/{step}/{key}", "v") for key in range(1000)])
        only.delete("passing/")
        only.compact()
        time.sleep(2)
    last = only.put([("last", "v")])
    time.sleep(5)
    pack("tombstones", root, members, [["get", "", "--from-key"], ["endpoint", "hashkv", f"--rev={last}"]])


@contextmanager
def filled_etcd(directory: Path, name: str = "etcd", host: str = "127.0.48.8") -> Iterator[tuple[Member, list[str]]]:
    """Runs an etcd that has a compaction, history and leases. Yields it with the leases."""
    etcd = Member(directory, name, host)
    flags = [f"--data-dir={etcd.data}", f"--listen-peer-urls={etcd.peer_url}", f"--listen-metrics-urls={etcd.metrics_url}"]
    flags += [f"--listen-client-urls={etcd.url}", f"--advertise-client-urls={etcd.url}"]
    flags += [f"--name={name}", f"--initial-advertise-peer-urls={etcd.peer_url}", f"--initial-cluster={name}={etcd.peer_url}"]
    etcd.process = subprocess.Popen([Path(ETCDCTL).with_name("etcd"), *flags], stderr=subprocess.DEVNULL)
    try:
        etcd.wait_until_ready()
        leases = [etcd.grant(years) for years in (1, 2)]
        etcd.put([(f"lasting/{key}", f"from etcd {key}") for key in range(20)])
        etcd.put([("leased/old", "from before the compaction")], lease=leases[0])
        etcd.compact()
        etcd.put([("lasting/0", "changed"), (r"binary/\x00\xfe", r"\x00\xff")])
        etcd.delete("lasting/1")
        yield etcd, leases
    finally:
        etcd.kill()


def import_and_write(members: list[Member]) -> list[str]:
    """Founds a cluster with a snapshot of etcd, and writes to it. Returns the leases."""
    with tempfile.TemporaryDirectory() as directory:
        with filled_etcd(Path(directory)) as (etcd, leases):
            etcd.ctl("snapshot", "save", f"{directory}/etcd.db")
        start(members, f"--import-file={directory}/etcd.db")
    leases.append(members[0].grant(3))
    members[0].put([("leased/new", "after the import")], lease=leases[-1])
    members[0].put([("lasting/1", "created again")])
    return leases


def questions(member: Member, leases: list[str]) -> list[list[str]]:
    """Returns the commands that read all history and all leases. Waits until the store has written them."""
    last = member.put([("lasting/0", "last")])
    compacted = member.ctl("endpoint", "hashkv")[0]["HashKV"]["compact_revision"]
    time.sleep(6)
    commands = [["get", "", "--from-key", f"--rev={revision}"] for revision in range(compacted, last + 1)]
    commands += [["lease", "timetolive", lease, "--keys"] for lease in leases]
    return [*commands, ["endpoint", "hashkv", f"--rev={last}"], ["lease", "list"]]


def imported(root: Path, members: list[Member]) -> None:
    """The steps of the import follow the last checkpoint."""
    leases = import_and_write(members)
    pack("imported", root, members, [*questions(members[0], leases), ["member", "list"]])


def quotas(root: Path, members: list[Member]) -> None:
    """The checkpoint has an import and the quota of one prefix. The quota of a second prefix follows it."""
    leases, only = import_and_write(members), members[0]

    def fill(prefix: str) -> None:
        only.put([(f"{prefix}/1", "fits")])
        subprocess.run([RAFTERY, "quota", "set", prefix, f"--prefix={prefix}/", "--keys=1", f"--endpoints={only.url}"], check=True)

    fill("early")
    # A full segment causes a checkpoint.
    for step in range(3):
        only.put([(f"filler/{step}/{key}", FILLER) for key in range(50)])
    only.delete("filler/")
    only.compact()
    time.sleep(5)
    fill("late")
    attempts = [only.attempt(["put", f"{prefix}/2", "refused"], "database space exceeded") for prefix in ("early", "late")]
    pack("quotas", root, members, questions(only, leases), attempts=attempts)


def recovered(root: Path, members: list[Member]) -> None:
    """The checkpoint has the import and one ended lineage. The end of a second lineage follows it."""
    leases = import_and_write(members)
    for member in members:
        member.kill()
    survivor = members[0]
    for lost in members[1:]:
        shutil.rmtree(lost.data)
    start([survivor], "--force-new-cluster", "--bump-revision=1000000000")
    # A full segment causes a checkpoint.
    for step in range(3):
        survivor.put([(f"filler/{step}/{key}", FILLER) for key in range(50)])
    survivor.delete("filler/")
    time.sleep(10)
    survivor.kill()
    start([survivor], "--force-new-cluster", "--bump-revision=1000")
    survivor.put([("lasting/2", "after the recovery")])
    survivor.delete("lasting/3")
    commands = questions(survivor, leases)
    survivor.ctl("snapshot", "save", str(root / "saved.db"))
    pack("recovered", root, [survivor], commands)


def moved(root: Path, members: list[Member]) -> None:
    """The checkpoint has a move that is under way. The end of the move follows it."""
    with tempfile.TemporaryDirectory() as directory, filled_etcd(Path(directory)) as (etcd, leases):
        # A full segment causes a checkpoint.
        for step in range(3):
            etcd.put([(f"filler/{step}/{key}", FILLER) for key in range(50)])
        etcd.delete("filler/")
        for member in members:
            member.start(members, "--wait-for-import")
        time.sleep(8)
        assert etcd.process
        ends = [f"--from={etcd.url}", f"--to={','.join(it.url for it in members)}"]
        switch = f"--switch=sleep 3; kill -KILL {etcd.process.pid}"
        subprocess.run([RAFTERY, "move", *ends, switch], check=True, stdin=subprocess.DEVNULL)
    leases.append(members[0].grant(3))
    members[0].put([("leased/new", "after the move")], lease=leases[-1])
    pack("moved", root, members, [*questions(members[0], leases), ["member", "list"]])


def sealed(root: Path, members: list[Member]) -> None:
    """The mover is killed after it has stopped etcd. The answers are those of etcd, because the target serves no clients."""
    with tempfile.TemporaryDirectory() as directory, filled_etcd(Path(directory)) as (etcd, _):
        reading = ["get", "", "--from-key"]
        answers = [{"arguments": reading, "output": etcd.ctl(*reading)}]
        for member in members:
            member.start(members, "--wait-for-import")
        time.sleep(8)
        assert etcd.process
        ends = [f"--from={etcd.url}", f"--to={','.join(it.url for it in members)}"]
        switch = f"--switch=kill -KILL {etcd.process.pid} $PPID"
        assert subprocess.run([RAFTERY, "move", *ends, switch], check=False, stdin=subprocess.DEVNULL).returncode == -9
    pack("sealed", root, members, [], answers=answers)


def repaired(root: Path, members: list[Member]) -> None:
    """The first member fetches a damaged value from its peers. The last one restarts, and then stops, gracefully."""
    leases, first, last = import_and_write(members), members[0], members[2]

    def wait_for_verdict(reason: str) -> None:
        while reason not in json.dumps(first.http("/ledger?from=0&limit=1000")["rows"]):
            first.put([("awake", "")])
            time.sleep(1)

    # The members must first agree on a cluster version that repairs.
    time.sleep(5)
    first.put([("damaged", "an intact value")])
    time.sleep(6)
    (segment,) = (it for it in first.data.glob("store/*/*.log") if b"an intact value" in it.read_bytes())
    with segment.open("r+b") as file:
        file.seek(file.read().index(b"an intact value"))
        file.write(b"a damaged")
    first.ctl("get", "damaged")
    wait_for_verdict("values_repaired")
    while not (first.data / "damage-history").exists():
        time.sleep(1)
    last.stop()
    wait_for_verdict("planned_stop")
    last.start(members)
    wait_for_verdict("planned_restart")
    last.stop()
    first.compact()
    pack("repaired", root, members, questions(first, leases))


def users(root: Path, members: list[Member]) -> None:
    """The checkpoint has users and roles. Changes of them, and writes with a login, follow it."""
    start(members, "--bcrypt-cost=4")
    first = members[0]
    # The members must first agree on a cluster version that has users.
    time.sleep(5)

    def add(name: str, role: str) -> None:
        first.ctl("user", "add", f"{name}:{name}-password")
        first.ctl("user", "grant-role", name, role)

    def login(name: str) -> str:
        return f"--user={name}:{name}-password"

    for role in ("root", "reading", "writing"):
        first.ctl("role", "add", role)
    first.ctl("role", "grant-permission", "reading", "read", "app/", "--prefix")
    first.ctl("role", "grant-permission", "reading", "read", "revoked")
    first.ctl("role", "grant-permission", "writing", "readwrite", "app/", "--prefix")
    first.ctl("role", "grant-permission", "writing", "write", "range/b", "range/d")
    add("root", "root")
    add("writer", "writing")
    for name in ("reader", "changed", "deleted", "demoted"):
        add(name, "reading")
    first.ctl("user", "add", "certified", "--no-password")
    first.ctl("auth", "enable")
    first.login = [AS_ROOT]
    leases = [first.grant(1)]
    first.put([("leased/old", "from before the checkpoint")], lease=leases[0])
    # A full segment causes a checkpoint.
    for step in range(3):
        first.put([(f"filler/{step}/{key}", FILLER) for key in range(50)])
    first.delete("filler/")
    first.compact()
    time.sleep(10)
    first.ctl("user", "passwd", "changed", "--interactive=false", lines="another-password\n")
    first.ctl("user", "delete", "deleted")
    first.ctl("role", "revoke-permission", "reading", "revoked")
    # The last member misses the last writes, so a later build has to execute their entries.
    members[2].kill()
    time.sleep(3)
    first.ctl("user", "revoke-role", "demoted", "reading")
    first.ctl("role", "add", "late")
    first.ctl("role", "grant-permission", "late", "read", "x", "--from-key")
    add("late", "late")
    first.login = [login("writer")]
    leases.append(first.grant(2))
    first.put([("app/leased", "from writer")], lease=leases[1])
    first.ctl("put", "app/lasting", "from writer")
    first.login = [AS_ROOT]

    # No attempt changes a key, so tests can repeat them. Deleting a missing key needs the right to write.
    denied, failed = "permission denied", "authentication failed"
    attempts = [
        (["get", "app/lasting"], "user name is empty"),
        (["--user=root:wrong", "get", "app/lasting"], failed),
        ([login("reader"), "get", "app/", "--prefix"], None),
        ([login("reader"), "put", "app/lasting", "from reader"], denied),
        ([login("reader"), "get", "revoked"], denied),
        ([login("reader"), "user", "list"], denied),
        ([login("writer"), "get", "app/lasting"], None),
        ([login("writer"), "del", "app/missing"], None),
        ([login("writer"), "del", "range/b"], None),
        ([login("writer"), "del", "range/d"], denied),
        ([login("writer"), "get", "range/b"], denied),
        ([login("changed"), "get", "app/lasting"], failed),
        (["--user=changed:another-password", "get", "app/lasting"], None),
        ([login("deleted"), "get", "app/lasting"], failed),
        ([login("demoted"), "get", "app/lasting"], denied),
        ([login("late"), "get", "z"], None),
        ([login("late"), "get", "app/lasting"], denied),
        ([login("certified"), "get", "app/lasting"], "password was given for no password user"),
    ]
    recorded = [first.attempt(*it) for it in attempts]
    commands = [*questions(first, leases), ["user", "list"], ["role", "list"]]
    commands += [["user", "get", name] for name in first.ctl("user", "list")["users"]]
    commands += [["role", "get", name] for name in first.ctl("role", "list")["roles"]]
    first.ctl("snapshot", "save", str(root / "saved.db"))
    pack("users", root, members, commands, login=AS_ROOT, attempts=recorded)


def idle(root: Path, members: list[Member]) -> None:
    """Leases have lived through idle times, in which the leader writes rarely, before and after the checkpoint."""
    leases = import_and_write(members)
    first = members[0]
    time.sleep(25)
    # A full segment causes a checkpoint.
    for step in range(3):
        first.put([(f"filler/{step}/{key}", FILLER) for key in range(50)])
    first.delete("filler/")
    first.compact()
    time.sleep(25)
    with HTTP.open(f"{first.metrics_url}/metrics") as page:
        version = next(int(line.split()[1]) for line in page if line.startswith(b"raftery_cluster_version "))
    assert version >= 6
    # The last member misses the last writes.
    members[2].kill()
    time.sleep(3)
    leases.append(first.grant(4))
    first.put([("leased/late", "late")], lease=leases[-1])
    commands = questions(first, leases)
    first.ctl("snapshot", "save", str(root / "saved.db"))
    pack("idle", root, members, commands)


def packed(root: Path, members: list[Member]) -> None:
    """Packed values are in a rewritten segment, in segments with outlines, and in the open one."""
    leases = import_and_write(members)
    first = members[0]
    # The members must first agree on a cluster version that packs.
    time.sleep(5)

    def fill_segments(name: str) -> None:
        for step in range(6):
            first.put([(f"packed/{name}/{step}", f"{name} {step} " * 2000)])
            first.put([(f"filler/{key}", FILLER) for key in range(50)])

    fill_segments("rewritten")
    first.delete("filler/")
    first.compact()
    time.sleep(15)
    fill_segments("sealed")
    first.delete("filler/")
    time.sleep(15)
    # The last member misses the last writes.
    members[2].kill()
    time.sleep(3)
    first.put([("leased/late", "late " * 3000)], lease=leases[-1])
    # The hash covers the filler, which would take megabytes in each answer.
    commands = [["get", "l", *it[2:]] if it[0] == "get" else it for it in questions(first, leases)]
    assert any(first.data.glob("store/*/*.outline"))
    first.ctl("snapshot", "save", str(root / "saved.db"))
    pack("packed", root, members, commands)


def exported(root: Path, members: list[Member]) -> None:
    """A member takes over etcd's directory. Three others join, and one of them leaves. MongoDB has the ledger."""
    pymongo, bson = importlib.import_module("pymongo"), importlib.import_module("bson.json_util")
    first, uri = members[0], "mongodb://127.0.48.33:11482/raftery?directConnection=true"
    with filled_etcd(root, first.name, "127.0.48.33") as (etcd, leases):
        assert etcd.process
        etcd.process.terminate()
        etcd.process.wait()
    with tempfile.TemporaryDirectory() as directory:
        flags = ["--bind_ip=127.0.48.33", "--port=11482", "--nounixsocket", "--dbpath", tempfile.mkdtemp(dir=directory)]
        with subprocess.Popen([os.environ["RAFTERY_MONGOD"], *flags], stdout=subprocess.DEVNULL) as mongod:
            try:
                database = pymongo.MongoClient(uri, serverSelectionTimeoutMS=120_000).raftery
                database.command("ping")
                Path(directory, "uri").write_text(uri)
                export = [f"--ledger-mongodb-uri-file={directory}/uri"]
                start([first], *export)
                for count, member in enumerate(members[1:], 2):
                    added = first.ctl("member", "add", member.name, f"--peer-urls={member.peer_url}")
                    member.start(members[:count], "--initial-cluster-state=existing", *export)
                    member.wait_until_ready()
                    time.sleep(6)
                first.ctl("member", "remove", f"{added['member']['ID']:x}")
                commands = [*questions(first, leases), ["member", "list"]]
                while not database.members.find_one({"left_at": {"$exists": True}}):
                    time.sleep(1)
                stored = {
                    name: {"documents": list(database[name].find()), "indexes": list(database[name].list_indexes())}
                    for name in sorted(database.list_collection_names())
                }
                (root / "mongodb.json").write_text(bson.dumps(stored, json_options=bson.CANONICAL_JSON_OPTIONS))
                members[3].kill()
                shutil.rmtree(members[3].data)
                # etcd's log takes 128 MB.
                shutil.rmtree(first.data / "member.imported/wal")
                pack("exported", root, members[:3], commands)
            finally:
                mongod.kill()


def backup_command(root: Path, verb: str, *more: str) -> list[str]:
    return [str(RAFTERY), "backup", verb, str(root / "objects"), *more]


def moments_now(member: Member) -> list[dict[str, object]]:
    """Returns the options of a restore that must give the member's present keys, leases and users."""

    def text(encoded: str) -> str:
        return repr(base64.b64decode(encoded))[2:-1]

    answer = member.ctl("get", "", "--from-key")
    numbers = ("create_revision", "mod_revision", "version", "lease")
    keys = {text(it["key"]): {"value": text(it["value"]), **{n: it.get(n, 0) for n in numbers}} for it in answer["kvs"]}
    leases = [it["id"] for it in member.ctl("lease", "list")["leases"]]
    state = {
        "keys": keys,
        "leases": {it: member.ctl("lease", "timetolive", f"{it:x}")["granted-ttl"] for it in leases},
        "users": {it: member.ctl("user", "get", it)["roles"] for it in member.ctl("user", "list")["users"]},
    }
    revision = answer["header"]["revision"]
    options = [f"--revision={revision}", f"--time={datetime.now(UTC).isoformat()}"]
    return [{"option": it, "revision": revision, "state": state} for it in options]


def back_up(root: Path, member: Member, name: str) -> list[dict[str, object]]:
    """Writes one history, with a verified base and two rounds of changes. Returns its moments."""
    # The member must first raise the cluster version to one that has users.
    time.sleep(3)
    member.ctl("role", "add", name)
    member.ctl("user", "add", f"{name}:{name}-password")
    member.ctl("user", "grant-role", name, name)
    member.put([(f"{name}/{key}", "in the base") for key in range(10)], lease=member.grant(1))
    moments = []
    with subprocess.Popen(backup_command(root, "run", f"--endpoint={member.url}", "--interval=1s")) as process:
        try:
            time.sleep(10)
            for step in range(3):
                if step > 0:
                    member.put([("changed", f"{name} {step}"), (r"binary/\x00\xfe", r"\x00\xff")])
                    member.put([(f"leased/{name}/{step}", "v")], lease=member.grant(1 + step))
                    member.delete(f"{name}/{step}")
                subprocess.run(backup_command(root, "wait"), check=True)
                moments += moments_now(member)
                subprocess.run(backup_command(root, "wait"), check=True)
        finally:
            process.terminate()
    return moments


def pack_backup(name: str, root: Path, member: Member, moments: list[dict[str, object]]) -> None:
    subprocess.run(backup_command(root, "verify"), check=True)
    listed = json.loads(subprocess.check_output(backup_command(root, "list", "--output=json")))
    histories = [it["id"] for it in listed["histories"]]
    pack(name, root, [member], [], histories=histories, moments=[*moments, {**moments[-1], "option": None}])


def backup_restored(root: Path, members: list[Member]) -> None:
    """A cluster is lost. Another one is restored from its backup, and writes the second history."""
    restored, lost = members
    start([lost])
    moments = back_up(root, lost, "first")
    lost.kill()
    shutil.rmtree(lost.data)
    restored.start([restored], "--wait-for-import")
    time.sleep(5)
    subprocess.run(backup_command(root, "restore", f"--endpoint={restored.url}"), check=True)
    pack_backup("backup-restored", root, restored, moments + back_up(root, restored, "second"))


def backup_gap(root: Path, members: list[Member]) -> None:
    """A cluster compacts while its backup is away, which then begins the second history."""
    start(members)
    only = members[0]
    moments = back_up(root, only, "first")
    only.put([("missed", "in the gap")])
    only.delete("first/5")
    only.compact()
    pack_backup("backup-gap", root, only, moments + back_up(root, only, "second"))


def first_release(root, members):
    start(members)
    first = members[0]

    def segments():
        return sorted(path.name for path in first.data.glob("store/*/*.log"))

    def add_and_remove(port):
        added = first.ctl("member", "add", "passing", "--learner", f"--peer-urls=http://127.0.48.8:{port}")
        first.ctl("member", "remove", f"{added['member']['ID']:x}")

    for step in range(4):
        first.put([(f"lasting/{step}/{key}", f"value {step} {key}") for key in range(20)])
    time.sleep(6)
    add_and_remove(1)
    # The filler ends soon after the second segment begins, so that the first is rewritten and both are small.
    while len(segments()) < 2:
        first.put([(f"filler/{key}", "x" * 32768) for key in range(8)])
    first.delete("filler/")
    compacted = first.compact()
    while segments()[0].endswith("-0000000000000000.log"):
        time.sleep(1)
    first.put([("lasting/0/0", "changed"), (r"binary/\x00\xfe", r"\x00\xff")])
    first.delete("lasting/1/")
    add_and_remove(2)
    while len(first.http("/ledger?from=0&limit=1000")["rows"]) < LEDGER_BATCHES:
        time.sleep(1)
    # The last member misses the last writes.
    members[2].kill()
    time.sleep(3)
    first.put([("lasting/1/0", "created again")])
    first.ctl("txn", lines='value("lasting/0/0") = "changed"\n\nput compared equal\ndel lasting/2/0\n\nput compared no\n\n')
    first.ctl("put", "lasting/3/0", "--ignore-value")
    first.ctl("compaction", str(compacted + 1))
    last = first.put([("lasting/0/0", "changed again")])
    commands = [["get", "", "--from-key", f"--rev={revision}"] for revision in range(compacted + 1, last + 1)]
    pack("cluster", root, members, [*commands, ["member", "list"]])


def start(members: list[Member], *more: str) -> None:
    for member in members:
        member.start(members, *more)
    for member in members:
        member.wait_until_ready()


def write(sample, hosts):
    with tempfile.TemporaryDirectory() as root:
        members = [Member(Path(root), f"m{number}", host) for number, host in enumerate(hosts, 1)]
        try:
            sample(Path(root), members)
        finally:
            for member in members:
                member.kill()


SAMPLES = {
    "cluster": (first_release, (5, 6, 7)) if IS_FIRST_RELEASE else (cluster, (1, 2, 3)),
    "tombstones": (tombstones, (4,)),
    "imported": (imported, (11, 12, 13)),
    "recovered": (recovered, (14, 15, 16)),
    "users": (users, (17, 18, 19)),
    "moved": (moved, (20, 21, 22)),
    "idle": (idle, (23, 24, 25)),
    "packed": (packed, (29, 30, 31)),
    "quotas": (quotas, (32,)),
    "exported": (exported, (33, 34, 35, 36)),
    "sealed": (sealed, (37, 38, 39)),
    "repaired": (repaired, (40, 41, 42)),
    "backup-restored": (backup_restored, (26, 27)),
    "backup-gap": (backup_gap, (28,)),
}
if not sys.argv[4:] or not set(sys.argv[4:]) <= SAMPLES.keys():
    sys.exit(__doc__)
for name in sys.argv[4:]:
    sample, numbers = SAMPLES[name]
    write(sample, [f"127.0.48.{number}" for number in numbers])
