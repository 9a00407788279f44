"""Writes to a cluster, follows its status and its ledger, and compares them with what an incident expects."""

import base64
import json
import os
import re
import threading
import time
from dataclasses import dataclass, field

from machine import wait_for

LIMIT = 15
WARM_UP, WARM_UP_MAX = 10, 40
WRITES_PER_SECOND = 5

# The words with which a finding must state each cause.
CAUSES = {
    "unreachable": r"unreachable",
    "paused": r"paused",
    "disk_stalled": r"disk stalled",
    "slow_disk": r"slow disk",
    "disk_full": r"disk full",
    "packet_loss": r"packet loss",
    "link_down": r"link down",
    "link_lossy": r"lossy link",
    "crash_loop": r"crash loop",
    "planned_stop": r"announced its stop",
    "planned_restart": r"planned restart",
    "cpu_starved": r"cpu starv",
    "wrong_clock": r"wrong clock",
    "certificate_refused": r"certificate refused",
    "peer_port_blocked": r"peer port blocked",
    "far_behind": r"behind",
}


@dataclass(frozen=True)
class Finding:
    is_warning: bool
    title: str
    text: str
    cause: str | None = None

    def names(self, members, reason):
        """The title must have just these members. The cause may follow in the first sentence, but advice doesn't count."""
        statement = f"{self.title}. {self.text.split('. ')[0]}"
        has_members = set(re.findall(r"node-\d+", self.title)) == {it.name for it in members}
        return has_members and self.cause in (None, reason) and re.search(CAUSES[reason], statement, re.IGNORECASE)


@dataclass(frozen=True)
class Verdict:
    seen: float
    index: int
    term: int
    member: str
    points: int
    reason: str
    details: dict


@dataclass
class Expectation:
    reason: str
    members: tuple
    since: float
    until: float
    # The seconds after which each has named the members and the cause, and the title of that finding.
    status: float | None = None
    ledger: float | None = None
    title: str = ""


@dataclass
class Trial:
    machine: object
    members: list
    value: str = "dg=="
    # Only these members may lose points, each from the given time on.
    faulty: dict = field(default_factory=dict)
    expectations: list = field(default_factory=list)
    problems: list = field(default_factory=list)
    statuses: list = field(default_factory=list)
    batches: dict = field(default_factory=dict)
    began: float = 0
    first_index: int = 0

    def begin(self, role):
        """Lets the healthy cluster work for a while, and assigns the roles. `other` is always a follower."""
        self.writers = self.members
        self.repeat(1 / WRITES_PER_SECOND, self.write)
        for member in self.members:
            self.repeat(1, lambda member=member: self.read_ledger(member))
        time.sleep(WARM_UP)
        deadline = time.monotonic() + WARM_UP_MAX
        while warnings := self.warnings():
            assert time.monotonic() < deadline, f"the status warns before the incident: {warnings}"
            time.sleep(1)
        self.cast(role)
        self.repeat(1, self.follow_status)

    def cast(self, role):
        leader = wait_for("a leader", self.leader)
        self.followers = [it for it in self.members if it is not leader]
        self.victim, self.other = leader if role == "leader" else self.followers[0], self.followers[1]
        self.read_ledger(leader)
        self.role, self.began, self.first_index = role, time.monotonic(), max(self.batches) + 1

    def now(self):
        return time.monotonic() - self.began

    def leader(self):
        return next((it for it in self.members if it.leads()), None)

    def repeat(self, period, action):
        def run():
            try:
                while True:
                    due = time.monotonic() + period
                    action()
                    time.sleep(max(0, due - time.monotonic()))
            except Exception as error:
                self.problems.append(f"the benchmark failed: {error!r}")
                raise

        threading.Thread(target=run, daemon=True).start()

    def use_values_of(self, size):
        self.value = base64.b64encode(os.urandom(size)).decode()

    def write(self):
        """Like etcd's clients, the writer stays with a member until a request fails there."""
        if not self.writers[0].request("/v3/kv/put", {"key": "aw==", "value": self.value}):
            self.writers = [*self.writers[1:], self.writers[0]]

    def read_ledger(self, member):
        page = member.request(f"/ledger?from={max(self.batches, default=0) + 1}")
        for batch in json.loads(page)["rows"] if page else []:
            self.batches.setdefault(batch["index"], (time.monotonic(), batch))

    def verdicts(self):
        found = []
        for index, (seen, batch) in sorted(self.batches.copy().items()):
            for it in batch["verdicts"] if index >= self.first_index else []:
                fields = it["member"], it["points"], it["reason"], it["details"] or {}
                found.append(Verdict(seen - self.began, index, batch["term"], *fields))
        return found

    def read_status(self):
        done = self.machine.attempt("raftery", "status", "-o", "json", "--endpoint", ",".join(it.url for it in self.members))
        if not done.stdout:
            return [Finding(True, "The command failed", done.stderr)]
        status = json.loads(done.stdout)
        found = [it for it in [status["writes"], *status["findings"]] if it["level"] != "good"]
        return [Finding(it["level"] != "plain", it["title"], it["text"], it.get("cause")) for it in found]

    def follow_status(self):
        if any(it.status is None for it in self.expectations):
            findings = self.read_status()
            self.statuses.append((self.now(), findings))

    def warnings(self):
        return [it.title for it in self.read_status() if it.is_warning]

    def blame(self, member):
        self.faulty.setdefault(member.id, self.now())

    def expect(self, reason, *members, limit=LIMIT):
        """From now on, the status and the ledger have `limit` seconds to name these members and this reason."""
        self.expectations.append(Expectation(reason, members, self.now(), self.now() + limit))

    def watch(self, fully=True):
        """Waits until the time of all expectations is over, or without `fully` only until they are met."""
        while self.now() < max(it.until for it in self.expectations) and (fully or self.missing()):
            self.sleep(0.25)

    def sleep(self, seconds):
        time.sleep(seconds)
        verdicts = self.verdicts()
        for it in self.expectations:
            is_planned = it.reason.startswith("planned_")
            for seen, findings in self.statuses:
                for finding in findings if it.status is None and it.since <= seen <= it.until else []:
                    if finding.is_warning != is_planned and finding.names(it.members, it.reason):
                        it.status, it.title = seen - it.since, it.title or finding.title
            ids = {member.id for member in it.members}
            waiting = set(ids)
            for verdict in verdicts:
                # The verdict on a link must name its other end.
                ends = {verdict.member, verdict.details.get("peer", verdict.member)}
                if waiting and verdict.reason == it.reason and ends == ids and it.since <= verdict.seen <= it.until:
                    waiting.discard(verdict.member)
                    it.ledger = None if waiting else verdict.seen - it.since

    def missing(self):
        pairs = [(it, source) for it in self.expectations for source in ("status", "ledger")]
        return [f"the {source} lacks {it.reason}" for it, source in pairs if getattr(it, source) is None]

    def result(self):
        names = {it.id: it.name for it in self.members}
        unfair = [it for it in self.verdicts() if it.points < 0 and it.seen < self.faulty.get(it.member, float("inf"))]
        problems = self.missing() + self.problems
        for member in sorted({it.member for it in unfair}):
            own = [it for it in unfair if it.member == member]
            reasons = ", ".join(sorted({it.reason for it in own}))
            problems.append(f"{names[member]} is not at fault, but lost {-sum(it.points for it in own)} points ({reasons})")
        rows = [{"reason": it.reason, "status": it.status, "ledger": it.ledger, "title": it.title} for it in self.expectations]
        return {"rows": rows, "problems": list(dict.fromkeys(problems)), "report": "\n".join(self.report(names))}

    def report(self, names):
        yield f"The {self.role} is {self.victim.name}, and the other follower is {self.other.name}."
        for it in self.expectations:
            yield f"{it.since:5.1f} s  expected: {it.reason} of {' and '.join(member.name for member in it.members)}"
        yield "\nVerdicts:"
        windows = {}
        for it in self.verdicts():
            details = json.dumps(it.details, separators=(",", "=")).replace('"', "") if it.points <= 0 and it.details else ""
            text = f"{names[it.member]} {it.points:+} {it.reason.replace('acknowledged_in_time', 'ok')}{details}"
            windows.setdefault((it.index, f"{it.seen:5.1f} s  term {it.term}"), []).append(text)
        yield from (f"{when}  {' | '.join(sorted(texts))}" for (_, when), texts in windows.items())
        yield "\nStatus:"
        shown = set()
        for seen, findings in self.statuses:
            yield f"{seen:5.1f} s  {' | '.join(it.title for it in findings) or 'no findings'}"
            for it in findings:
                if it.text and it.title not in shown:
                    shown.add(it.title)
                    yield f"         {'Problem' if it.is_warning else 'Note'}: {it.title}. {it.text}"
