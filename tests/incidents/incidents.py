"""The incidents. Each injects its fault into `trial.victim`, and states what the status and the ledger must say."""

import time
from dataclasses import dataclass

import mongodb
from hosts import PEER_PORT
from machine import wait_for
from trial import LIMIT

LOSS = 0.2
HOUR = 3600
RESTART_PERIOD = 5
# A member that has announced its stop pays nothing for so many seconds.
PLANNED_ABSENCE = 60
TRANSFER_LIMIT = 30


@dataclass(frozen=True)
class Incident:
    inject: object
    roles: tuple
    equipment: tuple


INCIDENTS = {}


def incident(*equipment, roles=("leader", "follower")):
    def register(inject):
        INCIDENTS[inject.__name__.replace("_", "-")] = Incident(inject, roles, equipment)
        return inject

    return register


def expect_fault(trial, reason, member, **options):
    trial.blame(member)
    trial.expect(reason, member, **options)


# The longest incidents come first, so that a run does not end with waiting for them.
@incident()
def long_planned_stop(trial):
    trial.expect("planned_stop", trial.victim)
    trial.victim.stop()
    trial.watch()
    time.sleep(PLANNED_ABSENCE - trial.now())
    expect_fault(trial, "unreachable", trial.victim)
    trial.watch(fully=False)


@incident("mongodb", roles=("leader",))
def rollout(trial):
    """The leader restarts first. After the rollout a member crashes, and one query must tell these apart."""
    for member in [trial.victim, *trial.followers]:
        restart_gracefully(trial, member)
        trial.sleep(2)
    expect_no_warning(trial)
    if penalties := mongodb.aggregate([{"$match": {"kind": "penalty"}}, {"$group": {"_id": "$reason"}}]):
        trial.problems.append(f"MongoDB has penalties: {', '.join(sorted(it['_id'] for it in penalties))}")
    trial.blame(trial.other)
    trial.other.kill()
    trial.other.start()
    query = [
        {"$match": {"reason": {"$in": ["planned_restart", "restarted"]}}},
        {"$group": {"_id": "$reason", "members": {"$push": "$member"}}},
    ]
    expected = {"planned_restart": sorted(it.id for it in trial.members), "restarted": [trial.other.id]}
    deadline = trial.now() + LIMIT
    while (found := {it["_id"]: sorted(it["members"]) for it in mongodb.aggregate(query)}) != expected:
        if trial.now() > deadline:
            trial.problems.append(f"MongoDB has these restarts: { {reason: len(ids) for reason, ids in found.items()} }")
            return
        time.sleep(1)


@incident()
def planned_restart(trial):
    restart_gracefully(trial, trial.victim)
    expect_no_warning(trial)


def restart_gracefully(trial, member):
    trial.expect("planned_restart", member)
    member.stop()
    trial.sleep(2)
    member.start()
    member.wait_until_ready()


def expect_no_warning(trial):
    trial.watch()
    trial.problems += [f"a warning remains: {title}" for title in trial.warnings()]


@incident(roles=("leader",))
def short_freeze(trial):
    depose(trial, "paused", lambda it: it.freeze(), 0.7, lambda it: it.resume())


@incident("slowfs", roles=("leader",))
def short_disk_hang(trial):
    depose(trial, "disk_stalled", lambda it: it.set_disk("freeze"), 0.9, lambda it: it.set_disk("heal"))


def depose(trial, reason, begin, seconds, end):
    """A short fault causes an election only after the timers have adapted. A leader that survives it gets another one."""
    for _ in range(5):
        wait_for("the timers to adapt", lambda: all(it.election_timeout() < 0.6 for it in trial.members if not it.leads()))
        trial.cast("leader")
        trial.expectations.clear()
        expect_fault(trial, reason, trial.victim)
        begin(trial.victim)
        time.sleep(seconds)
        end(trial.victim)
        time.sleep(1)
        if not trial.victim.leads():
            return trial.watch()
    raise AssertionError("the leader has survived five faults")


@incident()
def killed(trial):
    expect_fault(trial, "unreachable", trial.victim)
    trial.victim.kill()


@incident()
def frozen(trial):
    expect_fault(trial, "unreachable", trial.victim)
    trial.victim.freeze()
    if trial.role == "leader":
        trial.watch(fully=False)
        trial.expect("paused", trial.victim)
        trial.victim.resume()


@incident("slowfs")
def slow_disk(trial):
    expect_fault(trial, "slow_disk", trial.victim)
    trial.victim.set_disk("delay 150")


@incident()
def full_disk(trial):
    """Filling takes seconds, so the incident begins with the last eighth of the volume."""
    trial.victim.fill_disk(leave=64 << 20)
    expect_fault(trial, "disk_full", trial.victim)
    trial.victim.fill_disk()


@incident()
def packet_loss(trial):
    lose_packets(trial, trial.victim)
    trial.watch()
    while trial.role == "leader" and trial.leader() in (trial.victim, None):
        if trial.now() > TRANSFER_LIMIT:
            trial.problems.append(f"leadership has not moved in {TRANSFER_LIMIT} s")
            return
        time.sleep(0.5)


def lose_packets(trial, member):
    expect_fault(trial, "packet_loss", member)
    for peer in trial.members:
        if peer is not member:
            member.drop(peer, LOSS)
            peer.drop(member, LOSS)


@incident()
def one_way_link(trial):
    trial.expect("link_down", trial.victim, trial.other)
    trial.other.drop(trial.victim)


@incident()
def cut_link(trial):
    one_way_link(trial)
    trial.victim.drop(trial.other)


@incident()
def lossy_link(trial):
    trial.expect("link_lossy", trial.victim, trial.other)
    trial.victim.drop(trial.other, LOSS)
    trial.other.drop(trial.victim, LOSS)


@incident()
def blocked_peer_port(trial):
    expect_fault(trial, "peer_port_blocked", trial.victim)
    trial.victim.firewall("-p", "tcp", "--dport", str(PEER_PORT))


@incident()
def crash_loop(trial):
    restart_three_times(trial, trial.victim.kill)


@incident()
def graceful_loop(trial):
    restart_three_times(trial, trial.victim.stop)


def restart_three_times(trial, end):
    """The loop must be named before the fourth restart is due."""
    expect_fault(trial, "crash_loop", trial.victim, limit=HOUR)
    for _ in range(3):
        end()
        trial.victim.start()
        trial.sleep(RESTART_PERIOD)
    trial.expectations[-1].until = trial.now()


@incident()
def cpu_starvation(trial):
    """The process runs for 10 ms of every 100, as in a cgroup whose other processes use up the quota."""

    def throttle():
        trial.victim.freeze()
        time.sleep(0.09)
        trial.victim.resume()
        time.sleep(0.01)

    expect_fault(trial, "cpu_starved", trial.victim)
    trial.repeat(0, throttle)


@incident("clock")
def clock_ahead(trial):
    trial.expect("wrong_clock", trial.victim)
    trial.victim.shift_clock(HOUR)


@incident("clock")
def clock_behind(trial):
    trial.expect("wrong_clock", trial.victim)
    trial.victim.shift_clock(-HOUR)


@incident("tls")
def wrong_certificate(trial):
    """The member is restarted gracefully, with a certificate from a CA that no member trusts."""
    trial.blame(trial.victim)
    trial.victim.stop()
    trial.machine.certify("ca", "/CN=another-ca")
    trial.victim.certify()
    trial.expect("certificate_refused", trial.victim)
    trial.victim.start()


@incident(roles=("follower",))
def lagging(trial):
    """The clients write 2.6 Mbit/s, of which the follower can receive 1."""
    expect_fault(trial, "far_behind", trial.victim)
    trial.writers = [trial.other]
    trial.use_values_of(64 << 10)
    trial.victim.limit_bandwidth("1mbit")


@incident("slowfs")
def slow_disk_and_killed(trial):
    slow_disk(trial)
    expect_fault(trial, "unreachable", trial.other)
    trial.other.kill()


@incident("clock")
def clock_and_packet_loss(trial):
    clock_ahead(trial)
    lose_packets(trial, trial.other)
