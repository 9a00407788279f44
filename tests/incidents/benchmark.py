"""Injects incidents into real clusters, and prints what `raftery status` and the ledger said, and how soon.

A case is right if both name the member and the cause in time, and no other member loses points. The exit code is 1 if a
case is wrong.
"""

import argparse
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from fnmatch import fnmatch
from pathlib import Path

import hosts
import mongodb
from incidents import INCIDENTS
from machine import Machine
from trial import Trial

CASE_SECONDS_MAX = 600
# Clusters that start at the same moment would starve each other.
START_PERIOD = 1.5


def run_inside(name, role, size):
    """Runs one case as process 1 of new namespaces, and prints its result as JSON."""
    # All files are below this mount, so they end with the namespaces.
    tempfile.tempdir = "/run"
    subprocess.run(["mount", "-t", "tmpfs", "none", tempfile.tempdir], check=True)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    machine, incident = Machine(), INCIDENTS[name]
    try:
        hosts.create_switch(machine)
        flags = [mongodb.start(machine)] if "mongodb" in incident.equipment else []
        trial = Trial(machine, hosts.start_cluster(machine, size, incident.equipment, flags))
        trial.begin(role)
        incident.inject(trial)
        trial.watch()
        result = trial.result()
    except (AssertionError, OSError) as error:
        result = {"rows": [], "problems": [f"the benchmark failed: {error}"], "report": traceback.format_exc()}
    logs = sorted(machine.work.glob("node-*.log"))
    result["logs"] = "".join(f"--- {log.name}\n{log.read_text(errors='replace')}" for log in logs)
    print(json.dumps(result), flush=True)
    os._exit(0)


def run_case(case, size):
    user = [] if os.geteuid() == 0 else ["--map-root-user"]
    command = ["setpriv", "--pdeathsig=KILL", "timeout", "--foreground", "--signal=KILL", str(CASE_SECONDS_MAX)]
    command += ["setpriv", "--pdeathsig=KILL", "unshare", *user, "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    command += [sys.executable, "-B", __file__, "--inside", f"--sizes={size}", case]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        return {"rows": [], "problems": [f"the benchmark exited with code {done.returncode}"], "report": done.stderr, "logs": ""}
    return json.loads(done.stdout)


def print_row(case, size, ledger, status, outcome):
    print(f"{case:31} {size:<7} {ledger:27} {status:54} {outcome}".rstrip(), flush=True)


def print_result(case, size, result):
    def cell(seconds, text):
        return "   -" if seconds is None else f"{seconds:4.1f} s {text}"

    outcome = f"WRONG: {'; '.join(result['problems'])}" if result["problems"] else "right"
    cells = [(cell(it["ledger"], it["reason"]), cell(it["status"], it["title"])) for it in result["rows"]] or [("", "")]
    print_row(case, size, *cells[0], outcome)
    for more in cells[1:]:
        print_row("", "", *more, "")


def print_figures(results):
    print(f"figure: {sum(not it['problems'] for it in results)} of {len(results)} cases are right")
    for source in ("status", "ledger"):
        named = sum(bool(it["rows"]) and all(row[source] is not None for row in it["rows"]) for it in results)
        times = sorted(row[source] for it in results for row in it["rows"] if row[source] is not None)
        speed = f", after {times[len(times) // 2]:.1f} s at the median and {times[-1]:.1f} s at most" if times else ""
        print(f"figure: the {source} named the member and the cause in {named}{speed}")


def main():
    cases = [f"{name}/{role}" for name, incident in INCIDENTS.items() for role in incident.roles]
    parser = argparse.ArgumentParser(prog="tests/incidents/run.sh", description=__doc__, epilog=f"Cases: {' '.join(cases)}")
    parser.add_argument("cases", nargs="*", default=["*"], help="such as killed, killed/leader or 'clock*' (default: all)")
    parser.add_argument("--sizes", default="3,5", help="the numbers of members (default: %(default)s)")
    parser.add_argument("--runs", type=int, default=1, help="how often each case runs (default: %(default)s)")
    parser.add_argument("--jobs", type=int, default=3 * os.cpu_count(), help="cases at a time (default: three for each core)")
    parser.add_argument("--reports", type=Path, help="the directory for each case's verdicts, findings and logs")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.inside:
        run_inside(*args.cases[0].split("/"), int(args.sizes))

    def selected(pattern):
        found = [it for it in cases if fnmatch(it, pattern) or fnmatch(it, f"{pattern}/*")]
        return found or parser.error(f"no case matches {pattern}")

    chosen = {case for pattern in args.cases for case in selected(pattern)}
    cases, sizes = [it for it in cases if it in chosen], args.sizes.split(",")
    plan = [(case, size, run) for run in range(1, args.runs + 1) for case in cases for size in sizes]
    args.reports.mkdir(parents=True, exist_ok=True)
    # The cases end with this process.
    signal.signal(signal.SIGINT, signal.SIG_DFL)

    def run(number):
        case, size, repetition = plan[number]
        time.sleep(number * START_PERIOD if number < args.jobs else 0)
        result = run_case(case, size)
        path = args.reports / f"{case.replace('/', '-')}-{size}-{repetition}"
        head = [f"tests/incidents/run.sh --sizes={size} {case}", *(f"WRONG: {it}" for it in result["problems"])]
        path.with_suffix(".txt").write_text("\n".join([*head, result["report"], ""]))
        path.with_suffix(".log").write_text(result["logs"])
        return result

    print_row("CASE", "MEMBERS", "LEDGER", "STATUS", "RESULT")
    results = []
    with ThreadPoolExecutor(args.jobs) as pool:
        for (case, size, _), result in zip(plan, pool.map(run, range(len(plan))), strict=True):
            print_result(case, size, result)
            results.append(result)
    print_figures(results)
    print(f"The verdicts, findings and logs of each case are in {args.reports}")
    sys.exit(any(it["problems"] for it in results))


if __name__ == "__main__":
    main()
